// The consumer of compat-tests/storage/gaps. OTTLA_SARAMA_VERSION is the Kafka version that it assumes.

package main

import (
	"os"

	"github.com/IBM/sarama"

	"ottla/compat/harness"
)

func follow(topic string, from int64, deliver func(int64)) (err error) {
	c := settings()
	if version := os.Getenv("OTTLA_SARAMA_VERSION"); version != "" {
		if c.Version, err = sarama.ParseKafkaVersion(version); err != nil {
			return err
		}
	}
	c.Consumer.IsolationLevel = sarama.ReadCommitted
	c.Consumer.Fetch.Default = harness.FetchBytes
	c.Consumer.Return.Errors = true
	consumer, err := sarama.NewConsumer(brokers(), c)
	if err != nil {
		return err
	}
	partition, err := consumer.ConsumePartition(topic, 0, from)
	if err != nil {
		return err
	}
	for {
		select {
		case message := <-partition.Messages():
			deliver(message.Offset)
		case err := <-partition.Errors():
			return err
		}
	}
}
