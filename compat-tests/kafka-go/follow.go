// The consumer of compat-tests/storage/gaps.

package main

import (
	"context"
	"os"

	"github.com/segmentio/kafka-go"

	"ottla/compat/harness"
)

func follow(topic string, from int64, deliver func(int64)) error {
	reader := kafka.NewReader(kafka.ReaderConfig{
		Brokers: []string{os.Getenv("OTTLA_BOOTSTRAP")}, Topic: topic, MaxBytes: harness.FetchBytes,
	})
	if err := reader.SetOffset(from); err != nil {
		return err
	}
	for {
		message, err := reader.ReadMessage(context.Background())
		if err != nil {
			return err
		}
		deliver(message.Offset)
	}
}
