package main

import (
	"context"
	"log"
	"os"
	"strconv"
	"time"

	"github.com/IBM/sarama"
)

func init() {
	sarama.Logger = log.New(os.Stderr, "", log.Lmicroseconds)
}

type saramaProducer struct {
	name   string
	client sarama.AsyncProducer
}

func newSaramaProducer(seeds []string, name string, timeout time.Duration) (producer, error) {
	config := sarama.NewConfig()
	config.ClientID = name
	config.Producer.Partitioner = sarama.NewManualPartitioner
	config.Producer.Return.Successes = true

	// sarama accepts idempotence only with these two settings.
	config.Net.MaxOpenRequests = 1
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Producer.Idempotent = true

	if timeout > 0 {
		config.Producer.Transaction.ID = name
		config.Producer.Transaction.Timeout = timeout
	}

	client, err := sarama.NewAsyncProducer(seeds, config)
	if err != nil {
		return nil, err
	}

	go func() {
		for {
			select {
			case message := <-client.Successes():
				message.Metadata.(func(error))(nil)
			case failure := <-client.Errors():
				failure.Msg.Metadata.(func(error))(failure.Err)
			}
		}
	}()
	return saramaProducer{name, client}, nil
}

func (p saramaProducer) begin() error { return p.client.BeginTxn() }

func (p saramaProducer) send(number int, done func(error)) {
	p.client.Input() <- &sarama.ProducerMessage{
		Topic:     p.name,
		Partition: int32(number % partitions),
		Value:     sarama.StringEncoder(strconv.Itoa(number)),
		Metadata:  done,
	}
}

func (p saramaProducer) sendOffset(offset int64) error {
	offsets := map[string][]*sarama.PartitionOffsetMetadata{inputTopic: {{Offset: offset, LeaderEpoch: -1}}}
	return p.client.AddOffsetsToTxn(offsets, p.name)
}

func (p saramaProducer) commit() error {
	return p.retriableUnless(sarama.ProducerTxnFlagFatalError|sarama.ProducerTxnFlagAbortableError,
		p.client.CommitTxn())
}

func (p saramaProducer) abort() error {
	return p.retriableUnless(sarama.ProducerTxnFlagFatalError|sarama.ProducerTxnFlagReady, p.client.AbortTxn())
}

// retriableUnless marks err as retriable unless the producer's status has one of the given flags.
func (p saramaProducer) retriableUnless(flags sarama.ProducerTxnStatusFlag, err error) error {
	if err != nil && p.client.TxnStatus()&flags == 0 {
		return retriableError{err}
	}
	return err
}

func startSaramaConsumer(seeds []string, name, rack string) error {
	config := sarama.NewConfig()
	config.ClientID = name
	config.RackID = rack
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	config.Consumer.Return.Errors = true

	group, err := sarama.NewConsumerGroup(seeds, name, config)
	if err != nil {
		return err
	}

	go func() {
		for err := range group.Errors() {
			report(name, "warning", err)
		}
	}()

	// Consume returns at each rebalance, and the application must call it again.
	go func() {
		for {
			err := group.Consume(context.Background(), []string{inputTopic}, saramaHandler{name})
			if err != nil {
				report(name, "warning", err)
				time.Sleep(errorPause)
			}
		}
	}()
	return nil
}

type saramaHandler struct{ name string }

func (saramaHandler) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (saramaHandler) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (h saramaHandler) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for message := range claim.Messages() {
		report(h.name, "record", string(message.Value))
		session.MarkMessage(message, "")
	}
	return nil
}
