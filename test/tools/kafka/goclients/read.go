package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/IBM/sarama"
	kafkago "github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kgo"
)

// fetchWait is how long a broker may hold a fetch request. It is short because some clients wait
// for their last fetch when they close.
const fetchWait = 100 * time.Millisecond

// readers maps the name of each Kafka client library to a function that uses that library to print
// the records of partition 0 in [start, end).
var readers = map[string]func(seeds []string, topic string, start, end int64) error{
	"franz-go": readWithFranzGo, "sarama": readWithSarama, "kafka-go": readWithKafkaGo,
}

func printRecord(offset int64, key, value []byte) { fmt.Printf("%d %s %s\n", offset, key, value) }

// readWithFranzGo prints the records of partition 0 in [start, end), using franz-go. It also checks
// that compaction has kept each batch's compression codec. The tests of the other clients rely on
// that to cover every codec.
func readWithFranzGo(seeds []string, topic string, start, end int64) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(seeds...), kgo.ConsumeResetOffset(kgo.NoResetOffset()),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().At(start)}}))
	if err != nil {
		return err
	}
	defer client.Close()

	for next := start; next < end; {
		fetches := client.PollFetches(context.Background())
		if err := fetches.Err(); err != nil {
			return err
		}

		for _, r := range fetches.Records() {
			if codec := codecNames[r.Attrs.CompressionType()]; !strings.HasPrefix(string(r.Value), codec) {
				return fmt.Errorf("record %d is in a batch with the wrong codec, %s", r.Offset, codec)
			}
			printRecord(r.Offset, r.Key, r.Value)
			next = r.Offset + 1
		}
	}

	return nil
}

func readWithSarama(seeds []string, topic string, start, end int64) error {
	config := sarama.NewConfig()
	config.Consumer.Return.Errors = true
	config.Consumer.MaxWaitTime = fetchWait
	consumer, err := sarama.NewConsumer(seeds, config)
	if err != nil {
		return err
	}
	defer consumer.Close()

	partition, err := consumer.ConsumePartition(topic, 0, start)
	if err != nil {
		return err
	}

	for next := start; next < end; {
		select {
		case m := <-partition.Messages():
			printRecord(m.Offset, m.Key, m.Value)
			next = m.Offset + 1
		case err := <-partition.Errors():
			return err
		}
	}

	return partition.Close()
}

func readWithKafkaGo(seeds []string, topic string, start, end int64) error {
	reader := kafkago.NewReader(kafkago.ReaderConfig{
		Brokers:               seeds,
		Topic:                 topic,
		MaxWait:               fetchWait,
		OffsetOutOfRangeError: true,
	})

	if err := reader.SetOffset(start); err != nil {
		return err
	}

	for next := start; next < end; {
		m, err := reader.FetchMessage(context.Background())
		if err != nil {
			return err
		}
		printRecord(m.Offset, m.Key, m.Value)
		next = m.Offset + 1
	}

	return reader.Close()
}
