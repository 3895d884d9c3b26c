// The consumers of compat-tests/storage/gaps: client LIBRARY, with the environment that gaps/clients.py describes.

package main

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"

	"github.com/Shopify/sarama"
	"github.com/segmentio/kafka-go"
	_ "github.com/segmentio/kafka-go/gzip"
)

const fetchBytes = 64 << 10

// follow never returns if OTTLA_POSITIONS is set.
func follow() {
	positions := strings.Fields(os.Getenv("OTTLA_POSITIONS"))
	if len(positions) == 0 {
		return
	}
	read := map[string]func([]string, string, int64){"kafka-go": followWithKafkaGo, "sarama": followWithSarama}
	for _, position := range positions {
		topic, offset, _ := strings.Cut(position, ":")
		from, err := strconv.ParseInt(offset, 10, 64)
		check(err)
		go read[os.Args[1]]([]string{os.Getenv("OTTLA_BOOTSTRAP")}, topic, from)
	}
	select {}
}

func followWithSarama(brokers []string, topic string, from int64) {
	config := sarama.NewConfig()
	config.Consumer.IsolationLevel = sarama.ReadCommitted
	config.Consumer.Fetch.Default = fetchBytes
	consumer, err := sarama.NewConsumer(brokers, config)
	check(err)
	partition, err := consumer.ConsumePartition(topic, 0, from)
	check(err)
	for message := range partition.Messages() {
		fmt.Println(topic, message.Offset)
	}
}

func followWithKafkaGo(brokers []string, topic string, from int64) {
	reader := kafka.NewReader(kafka.ReaderConfig{Brokers: brokers, Topic: topic, MinBytes: 1, MaxBytes: fetchBytes})
	check(reader.SetOffset(from))
	for {
		message, err := reader.ReadMessage(context.Background())
		check(err)
		fmt.Println(topic, message.Offset)
	}
}
