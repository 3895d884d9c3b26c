// One step of an old Go client, with the library's defaults: client LIBRARY CLIENT_ID BOOTSTRAP STEP TOPIC.
//
// The steps: create the topic; write ten records to it; read ten records in the group CLIENT_ID, and commit.
package main

import (
	"context"
	"log"
	"os"

	"github.com/Shopify/sarama"
	"github.com/segmentio/kafka-go"
)

const records = 10

type task struct{ clientID, bootstrap, step, topic string }

func main() {
	follow()
	t := task{os.Args[2], os.Args[3], os.Args[4], os.Args[5]}
	config := sarama.NewConfig()
	switch os.Args[1] {
	case "kafka-go":
		t.withKafkaGo()
	case "sarama-for-0.10":
		config.Version = sarama.V0_10_2_0
		t.withSarama(config)
	default:
		t.withSarama(config)
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func (t task) withSarama(config *sarama.Config) {
	config.ClientID = t.clientID
	config.Producer.Return.Successes = true
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	brokers := []string{t.bootstrap}
	switch t.step {
	case "create":
		admin, err := sarama.NewClusterAdmin(brokers, config)
		check(err)
		check(admin.CreateTopic(t.topic, &sarama.TopicDetail{NumPartitions: 1, ReplicationFactor: 1}, false))
		// For an older version sarama itself refuses this.
		if config.Version.IsAtLeast(sarama.V0_11_0_0) {
			_, err = admin.ListTopics()
			check(err)
		}
	case "write":
		producer, err := sarama.NewSyncProducer(brokers, config)
		check(err)
		for range records {
			_, _, err = producer.SendMessage(&sarama.ProducerMessage{Topic: t.topic, Value: sarama.StringEncoder("v")})
			check(err)
		}
	case "read":
		group, err := sarama.NewConsumerGroup(brokers, t.clientID, config)
		check(err)
		check(group.Consume(context.Background(), []string{t.topic}, member{}))
	}
}

// member reads the records, and so ends its session, which commits.
type member struct{}

func (member) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (member) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (member) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for range records {
		message, open := <-claim.Messages()
		if !open {
			log.Fatal("the session has ended early")
		}
		session.MarkMessage(message, "")
	}
	return nil
}

func (t task) withKafkaGo() {
	dialer, brokers, ctx := &kafka.Dialer{ClientID: t.clientID}, []string{t.bootstrap}, context.Background()
	switch t.step {
	case "create":
		connection, err := dialer.Dial("tcp", t.bootstrap)
		check(err)
		check(connection.CreateTopics(kafka.TopicConfig{Topic: t.topic, NumPartitions: 1, ReplicationFactor: 1}))
	case "write":
		writer := kafka.NewWriter(kafka.WriterConfig{Brokers: brokers, Topic: t.topic, Dialer: dialer})
		check(writer.WriteMessages(ctx, make([]kafka.Message, records)...))
	case "read":
		reader := kafka.NewReader(kafka.ReaderConfig{Brokers: brokers, Topic: t.topic, GroupID: t.clientID, Dialer: dialer})
		for range records {
			_, err := reader.ReadMessage(ctx)
			check(err)
		}
	}
}
