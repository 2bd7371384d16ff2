package main

import (
	"context"
	"errors"
	"os"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

type franzProducer struct {
	client *kgo.Client
	// commitErr is the error of a commit after which franz-go does not allow an abort.
	commitErr error
}

func newFranzClient(seeds []string, name string, options ...kgo.Opt) (*kgo.Client, error) {
	logger := kgo.BasicLogger(os.Stderr, kgo.LogLevelInfo, func() string {
		return time.Now().Format("15:04:05.000 ") + name + " "
	})
	return kgo.NewClient(append(options, kgo.SeedBrokers(seeds...), kgo.ClientID(name), kgo.WithLogger(logger))...)
}

func newFranzProducer(seeds []string, name string, timeout time.Duration) (producer, error) {
	options := []kgo.Opt{kgo.DefaultProduceTopic(name), kgo.RecordPartitioner(kgo.ManualPartitioner())}
	if timeout > 0 {
		options = append(options, kgo.TransactionalID(name), kgo.TransactionTimeout(timeout))
	}

	client, err := newFranzClient(seeds, name, options...)
	return &franzProducer{client: client}, err
}

func (p *franzProducer) begin() error {
	p.commitErr = nil
	return p.client.BeginTransaction()
}

func (p *franzProducer) send(number int, done func(error)) {
	record := &kgo.Record{Partition: int32(number % partitions), Value: []byte(strconv.Itoa(number))}
	p.client.Produce(context.Background(), record, func(_ *kgo.Record, err error) {
		if !errors.Is(err, kerr.UnknownTopicID) {
			done(err)
			return
		}

		// franz-go resumes on a recreated topic only after a purge, which must not block a
		// callback.
		go func() {
			p.client.PurgeTopicsFromClient(record.Topic)
			done(err)
		}()
	})
}

func (p *franzProducer) sendOffset(int64) error {
	return errors.New("franz-go commits offsets in a transaction only for a member of a consumer group")
}

func (p *franzProducer) commit() error {
	err := p.end(kgo.TryCommit)
	if !errors.Is(err, kerr.OperationNotAttempted) && !errors.Is(err, kerr.TransactionAbortable) {
		p.commitErr = err
	}
	return err
}

func (p *franzProducer) abort() error {
	if p.commitErr != nil {
		return p.commitErr
	}
	return p.end(kgo.TryAbort)
}

func (p *franzProducer) end(how kgo.TransactionEndTry) error {
	err := p.client.EndTransaction(context.Background(), how)
	if errors.Is(err, kerr.UnknownServerError) {
		return retriableError{err}
	}
	return err
}

func startFranzConsumer(seeds []string, name, rack string) error {
	return startFranzPolling(seeds, name, kgo.ConsumerGroup(name), kgo.Rack(rack),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
}

func startFranzShareConsumer(seeds []string, name string) error {
	return startFranzPolling(seeds, name, kgo.ShareGroup(name))
}

func startFranzPolling(seeds []string, name string, options ...kgo.Opt) error {
	client, err := newFranzClient(seeds, name, append(options, kgo.ConsumeTopics(inputTopic))...)
	if err != nil {
		return err
	}

	go func() {
		for {
			fetches := client.PollFetches(context.Background())
			fetches.EachRecord(func(r *kgo.Record) { report(name, "record", string(r.Value)) })
			fetches.EachError(func(_ string, _ int32, err error) { report(name, "warning", err) })

			if errors.Is(fetches.Err(), kerr.UnknownTopicID) {
				client.PurgeTopicsFromClient(inputTopic)
				client.AddConsumeTopics(inputTopic)
			}
		}
	}()
	return nil
}
