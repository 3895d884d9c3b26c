// The producer of compat-tests/queues.

package main

import (
	"bufio"
	"context"
	"os"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

// produceDelayed writes each line "VALUE DUE_MS" of standard input to the topic "later".
func produceDelayed() error {
	client, err := newClient(kgo.RecordPartitioner(kgo.StickyKeyPartitioner(nil)))
	if err != nil {
		return err
	}
	defer client.Close()
	var records []*kgo.Record
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		value, due, _ := strings.Cut(lines.Text(), " ")
		header := kgo.RecordHeader{Key: "ottla.deliver.at", Value: []byte(due)}
		records = append(records, &kgo.Record{
			Topic: "later", Key: []byte(value), Value: []byte(value), Headers: []kgo.RecordHeader{header},
		})
	}
	return client.ProduceSync(context.Background(), records...).FirstErr()
}
