package main

import (
	"fmt"
	"os"

	"github.com/confluentinc/confluent-kafka-go/v2/kafka"
)

func main() {
	if len(os.Args) != 4 {
		fmt.Fprintln(os.Stderr, "usage: follow SEEDS TOPIC RACK")
		os.Exit(2)
	}
	fmt.Fprintln(os.Stderr, "follow:", follow(os.Args[1], os.Args[2], os.Args[3]))
	os.Exit(1)
}

func follow(seeds, topic, rack string) error {
	c, err := kafka.NewConsumer(&kafka.ConfigMap{
		"bootstrap.servers":  seeds,
		"client.rack":        rack,
		"auto.offset.reset":  "error",
		"group.id":           "follow",
		"enable.auto.commit": false,
	})
	if err != nil {
		return err
	}
	if err := c.Assign([]kafka.TopicPartition{{Topic: &topic, Partition: 0, Offset: 0}}); err != nil {
		return err
	}

	for {
		switch e := c.Poll(500).(type) {
		case *kafka.Message:
			if e.TopicPartition.Error != nil {
				return e.TopicPartition.Error
			}
			fmt.Println(int64(e.TopicPartition.Offset), string(e.Key))
		case kafka.Error:
			if e.Code() != kafka.ErrTransport {
				// Fail on any error except a transport error. librdkafka reports each lost
				// connection as one, but reconnects by itself.
				return e
			}
		}
	}
}
