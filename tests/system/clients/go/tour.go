// The tour of sarama.
package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/IBM/sarama"
)

const each = 200

var codecs = []sarama.CompressionCodec{
	sarama.CompressionNone, sarama.CompressionGZIP, sarama.CompressionSnappy,
	sarama.CompressionLZ4, sarama.CompressionZSTD,
}

func must(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func check(right bool, what string) {
	if !right {
		must(fmt.Errorf("wrong: %s", what))
	}
}

func config() *sarama.Config {
	config := sarama.NewConfig()
	config.Version = sarama.V3_7_0_0
	config.Producer.Return.Successes = true
	config.Producer.RequiredAcks = sarama.WaitForAll
	if os.Getenv("LOGIN") != "" {
		secure(config)
	}
	return config
}

func produce(brokers []string, topic string, codec sarama.CompressionCodec, idempotent bool) {
	config := config()
	config.Producer.Compression = codec
	if idempotent {
		config.Producer.Idempotent = true
		config.Net.MaxOpenRequests = 1
	}
	producer, err := sarama.NewSyncProducer(brokers, config)
	must(err)
	messages := make([]*sarama.ProducerMessage, each)
	for number := range messages {
		messages[number] = &sarama.ProducerMessage{
			Topic: topic,
			Key:   sarama.StringEncoder(fmt.Sprint(number)),
			Value: sarama.StringEncoder(fmt.Sprintf("%v-%v-%d", codec, idempotent, number)),
			Headers: []sarama.RecordHeader{
				{Key: []byte("h"), Value: []byte("1")}, {Key: []byte("h"), Value: []byte("2")},
			},
		}
	}
	must(producer.SendMessages(messages))
	must(producer.Close())
}

// read returns so many records of a partition.
func read(consumer sarama.Consumer, topic string, partition int32, from int64, count int64) []*sarama.ConsumerMessage {
	reader, err := consumer.ConsumePartition(topic, partition, from)
	must(err)
	var records []*sarama.ConsumerMessage
	for int64(len(records)) < count {
		select {
		case record := <-reader.Messages():
			records = append(records, record)
		case <-time.After(20 * time.Second):
			must(fmt.Errorf("%d of %d records of partition %d", len(records), count, partition))
		}
	}
	must(reader.Close())
	return records
}

func tour(brokers []string, topic string) {
	admin, err := sarama.NewClusterAdmin(brokers, config())
	must(err)
	must(admin.CreateTopic(topic, &sarama.TopicDetail{NumPartitions: 3, ReplicationFactor: 3}, false))
	// The client asks any broker, and each learns of the topic at its own time, as in Kafka.
	for deadline := time.Now().Add(20 * time.Second); ; {
		topics, err := admin.ListTopics()
		must(err)
		if listed, ok := topics[topic]; ok {
			check(listed.NumPartitions == 3, "partitions")
			break
		}
		check(time.Now().Before(deadline), "the topic is not listed")
		time.Sleep(10 * time.Millisecond)
	}

	for _, codec := range codecs {
		for _, idempotent := range []bool{false, true} {
			produce(brokers, topic, codec, idempotent)
		}
	}
	client, err := sarama.NewClient(brokers, config())
	must(err)
	consumer, err := sarama.NewConsumerFromClient(client)
	must(err)
	values := map[string]bool{}
	for partition := range int32(3) {
		end, err := client.GetOffset(topic, partition, sarama.OffsetNewest)
		must(err)
		records := read(consumer, topic, partition, sarama.OffsetOldest, end)
		for _, record := range records {
			values[string(record.Value)] = true
			check(len(record.Headers) == 2, "headers")
		}
		last := records[len(records)-1].Timestamp.UnixMilli()
		found, err := client.GetOffset(topic, partition, last)
		must(err)
		check(found > 0 && found < end, "offset by time")
		check(read(consumer, topic, partition, end-5, 5)[0].Offset == end-5, "offset")
	}
	check(len(values) == each*len(codecs)*2, fmt.Sprintf("%d values", len(values)))
	must(consumer.Close())
	must(admin.DeleteTopic(topic))
	must(admin.Close())
}

// reader prints what a member of a group reads.
type reader struct{}

func (reader) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (reader) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (reader) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for {
		select {
		case record, open := <-claim.Messages():
			if !open {
				return nil
			}
			fmt.Println(string(record.Value))
			session.MarkMessage(record, "")
		case <-session.Context().Done():
			return nil
		}
	}
}

func member(brokers []string, topic, name string) {
	config := config()
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	config.Consumer.Group.Heartbeat.Interval = 500 * time.Millisecond
	group, err := sarama.NewConsumerGroup(brokers, name, config)
	must(err)
	running, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	for running.Err() == nil {
		if err := group.Consume(running, []string{topic}, reader{}); err != nil {
			fmt.Fprintln(os.Stderr, err)
			time.Sleep(100 * time.Millisecond)
		}
	}
	must(group.Close())
}

func main() {
	brokers := strings.Split(os.Args[2], ",")
	if os.Args[1] == "member" {
		member(brokers, os.Args[3], os.Args[4])
		return
	}
	if os.Args[1] == "login" {
		login(brokers, os.Args[3])
		return
	}
	tour(brokers, os.Args[3])
}
