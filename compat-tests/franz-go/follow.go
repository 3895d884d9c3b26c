// The consumer of compat-tests/storage/gaps.

package main

import (
	"context"

	"github.com/twmb/franz-go/pkg/kgo"

	"ottla/compat/harness"
)

func follow(topic string, from int64, deliver func(int64)) error {
	client, err := newClient(
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().At(from)}}),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.FetchMaxPartitionBytes(harness.FetchBytes),
	)
	for err == nil {
		fetches := client.PollFetches(context.Background())
		fetches.EachRecord(func(record *kgo.Record) { deliver(record.Offset) })
		err = fetches.Err()
	}
	return err
}
