package main

import (
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"time"

	"github.com/IBM/sarama"
)

const transactionPartitions = 2

// saramaTransactions uses the sarama client to run the sequence of transactions that
// test/kafka/transactions.go describes. It logs to standard error.
type saramaTransactions struct {
	seeds  []string
	topic  string // also the transactional ID and the consumer group
	config *sarama.Config
}

func transactWithSarama(seeds []string, topic string) error {
	sarama.Logger = log.New(os.Stderr, "", log.Lmicroseconds)
	c := sarama.NewConfig()
	c.Version = sarama.V3_6_0_0
	c.Net.MaxOpenRequests = 1
	c.Producer.Idempotent = true
	c.Producer.RequiredAcks = sarama.WaitForAll
	c.Producer.Return.Successes = true
	c.Producer.Partitioner = sarama.NewManualPartitioner
	c.Producer.Transaction.ID = topic
	c.Producer.Transaction.Timeout = 5 * time.Minute
	c.Consumer.IsolationLevel = sarama.ReadCommitted
	c.Consumer.Fetch.Default = 1
	c.Consumer.MaxWaitTime = fetchWait
	c.Consumer.Return.Errors = true

	s := saramaTransactions{seeds, topic, c}
	if err := s.produce(); err != nil {
		return err
	}

	client, err := sarama.NewClient(seeds, c)
	if err != nil {
		return err
	}
	defer client.Close()

	for partition := range int32(transactionPartitions) {
		if err := s.printRecords(client, partition); err != nil {
			return err
		}
	}
	return s.printOffset(client)
}

func (s saramaTransactions) produce() error {
	first, err := sarama.NewSyncProducer(s.seeds, s.config)
	if err != nil {
		return err
	}
	defer first.Close()

	commitAfterEndOfInput := func() error {
		_, err := io.ReadAll(os.Stdin)
		return errors.Join(err, first.CommitTxn())
	}

	if err := errors.Join(s.run(first, "committed", 1, first.CommitTxn), s.run(first, "aborted", 0, first.AbortTxn),
		s.run(first, "across restart", 0, commitAfterEndOfInput),
		s.run(first, "after restart", 2, first.CommitTxn)); err != nil {
		return err
	}

	return s.run(first, "fenced", 0, func() error {
		second, err := sarama.NewSyncProducer(s.seeds, s.config)
		if err != nil {
			return err
		}
		defer second.Close()

		if err := first.CommitTxn(); !errors.Is(err, sarama.ErrProducerFenced) {
			return fmt.Errorf("the commit of a fenced producer returned: %v", err)
		}

		fmt.Println("commit rejected")
		return errors.Join(s.run(second, "last", 0, second.CommitTxn), s.run(second, "aborted", 4, second.AbortTxn))
	})
}

// run runs one transaction. It writes value to each partition. If offset is not 0, it also commits
// that offset for the consumer group within the transaction. It then calls end, which commits or
// aborts.
func (s saramaTransactions) run(p sarama.SyncProducer, value string, offset int64, end func() error) error {
	err := p.BeginTxn()
	for partition := int32(0); partition < transactionPartitions && err == nil; partition++ {
		_, _, err = p.SendMessage(&sarama.ProducerMessage{
			Topic:     s.topic,
			Partition: partition,
			Value:     sarama.StringEncoder(value),
		})
	}

	if err == nil && offset != 0 {
		err = p.AddOffsetsToTxn(map[string][]*sarama.PartitionOffsetMetadata{s.topic: {{Offset: offset}}}, s.topic)
	}
	if err == nil {
		err = end()
	}
	if err != nil {
		return fmt.Errorf("transaction %q: %w", value, err)
	}
	return nil
}

func (s saramaTransactions) printRecords(client sarama.Client, partition int32) error {
	consumer, err := sarama.NewConsumerFromClient(client)
	if err != nil {
		return err
	}

	records, err := consumer.ConsumePartition(s.topic, partition, 0)
	if err != nil {
		return err
	}

	for {
		select {
		case m := <-records.Messages():
			fmt.Printf("%s\n", m.Value)
			if string(m.Value) == "last" {
				return records.Close()
			}
		case err := <-records.Errors():
			return err
		}
	}
}

func (s saramaTransactions) printOffset(client sarama.Client) error {
	admin, err := sarama.NewClusterAdminFromClient(client)
	if err != nil {
		return err
	}

	offsets, err := admin.ListConsumerGroupOffsets(s.topic, map[string][]int32{s.topic: {0}})
	if err != nil {
		return err
	}

	committed := offsets.GetBlock(s.topic, 0)
	if committed == nil {
		return fmt.Errorf("the OffsetFetch response lacks the partition: %+v", offsets)
	}

	fmt.Println("offset", committed.Offset)
	return nil
}
