package main

import (
	"context"
	"encoding/binary"
	"errors"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	topic      = "powercut"
	partitions = 12
	replicas   = 3
	valueBytes = 100
	inFlight   = 1000
	again      = 200 * time.Millisecond
	recordsMax = 20_000_000 // per run
	endMark    = 1<<64 - 1  // record number that marks the end of a partition
)

// outcome counts the acknowledged, lost and duplicated records of a run.
type outcome struct{ acknowledged, lost, doubled int }

// load produces numbered records and tracks which were acknowledged.
type load struct {
	client       *kgo.Client
	acknowledged []atomic.Bool // indexed by record number
	err          error
}

// begin creates the topic and waits until every partition accepts records.
func begin(ctx context.Context, addrs []string) (*load, error) {
	cl, err := connect(addrs, kgo.MaxBufferedRecords(inFlight))
	if err != nil {
		return nil, err
	}
	for err = create(ctx, cl); err != nil; err = create(ctx, cl) {
		select {
		case <-ctx.Done():
			cl.Close()
			return nil, errors.Join(err, ctx.Err())
		case <-time.After(again):
		}
	}
	return &load{client: cl, acknowledged: make([]atomic.Bool, recordsMax)}, mark(ctx, cl, recordsMax)
}

func connect(addrs []string, more ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(append(more, kgo.SeedBrokers(addrs...), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.RequiredAcks(kgo.AllISRAcks()), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.UnknownTopicRetries(-1))...)
}

func create(ctx context.Context, cl *kgo.Client) error {
	t := kmsg.NewCreateTopicsRequestTopic()
	t.Topic, t.NumPartitions, t.ReplicationFactor = topic, partitions, replicas
	req := kmsg.NewPtrCreateTopicsRequest()
	req.TimeoutMillis, req.Topics = 10_000, append(req.Topics, t)
	resp, err := req.RequestWith(ctx, cl)
	if err != nil {
		return err
	}
	if err := kerr.ErrorForCode(resp.Topics[0].ErrorCode); !errors.Is(err, kerr.TopicAlreadyExists) {
		return err
	}
	return nil
}

// mark writes one record with the given number to every partition.
func mark(ctx context.Context, cl *kgo.Client, number uint64) error {
	var all []*kgo.Record
	for p := range partitions {
		all = append(all, record(p, number))
	}
	return cl.ProduceSync(ctx, all...).FirstErr()
}

func record(partition int, number uint64) *kgo.Record {
	value := make([]byte, valueBytes)
	binary.BigEndian.PutUint64(value, number)
	return &kgo.Record{Topic: topic, Partition: int32(partition), Value: value}
}

// run produces records for the given time, then calls cut to kill the servers while still
// producing.
func (l *load) run(ctx context.Context, after time.Duration, cut func() error) {
	ctx, cancel := context.WithCancel(ctx)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for n := uint64(0); ctx.Err() == nil && n < recordsMax; n++ {
			l.client.Produce(ctx, record(int(n/64%partitions), n), func(_ *kgo.Record, err error) { l.acknowledged[n].Store(err == nil) })
		}
	}()
	select {
	case <-time.After(after):
	case <-ctx.Done():
	}
	l.err = cut()
	cancel()
	<-ended
	l.client.Close() // completes all pending callbacks
}

// verify writes an end marker to every partition and reads all records up to it.
func (l *load) verify(ctx context.Context, addrs []string) (got outcome, err error) {
	cl, err := connect(addrs, kgo.ConsumeTopics(topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	if err != nil {
		return got, err
	}
	defer cl.Close()
	if err := mark(ctx, cl, endMark); err != nil {
		return got, err
	}
	seen := make([]bool, recordsMax)
	for left := partitions; left > 0; {
		fetches := cl.PollFetches(ctx)
		if ctx.Err() != nil {
			return got, ctx.Err()
		}
		fetches.EachRecord(func(r *kgo.Record) {
			switch n := binary.BigEndian.Uint64(r.Value); {
			case n == endMark:
				left--
			case n < recordsMax:
				if seen[n] {
					got.doubled++
				}
				seen[n] = true
			}
		})
	}
	for n := range seen {
		if l.acknowledged[n].Load() {
			got.acknowledged++
			if !seen[n] {
				got.lost++
			}
		}
	}
	return got, nil
}
