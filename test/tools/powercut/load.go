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
	topic                = "powercut"
	partitions           = 12
	replicationFactor    = 3
	valueBytes           = 100
	inFlightRecordsMax   = 1000
	retryDelay           = 200 * time.Millisecond
	recordsMax           = 20_000_000 // limit for one power cut
	sentinelRecordNumber = 1<<64 - 1  // record number that marks the end of a partition
)

// recordCounts counts the acknowledged, lost and duplicated records of a run.
type recordCounts struct{ acknowledged, lost, duplicated int }

// producerLoad produces numbered records and tracks which were acknowledged.
type producerLoad struct {
	client       *kgo.Client
	acknowledged []atomic.Bool // indexed by record number
	err          error
}

// createTopicAndProducer creates the topic and waits until every partition accepts records.
func createTopicAndProducer(ctx context.Context, addrs []string) (*producerLoad, error) {
	cl, err := connect(addrs, kgo.MaxBufferedRecords(inFlightRecordsMax))
	if err != nil {
		return nil, err
	}

	for err = createTopic(ctx, cl); err != nil; err = createTopic(ctx, cl) {
		select {
		case <-ctx.Done():
			cl.Close()
			return nil, errors.Join(err, ctx.Err())
		case <-time.After(retryDelay):
		}
	}

	return &producerLoad{client: cl, acknowledged: make([]atomic.Bool, recordsMax)},
		produceToEveryPartition(ctx, cl, recordsMax)
}

func connect(addrs []string, more ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(append(more, kgo.SeedBrokers(addrs...), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.RequiredAcks(kgo.AllISRAcks()), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.UnknownTopicRetries(-1))...)
}

func createTopic(ctx context.Context, cl *kgo.Client) error {
	t := kmsg.NewCreateTopicsRequestTopic()
	t.Topic = topic
	t.NumPartitions = partitions
	t.ReplicationFactor = replicationFactor

	req := kmsg.NewPtrCreateTopicsRequest()
	req.TimeoutMillis = 10_000
	req.Topics = append(req.Topics, t)
	resp, err := req.RequestWith(ctx, cl)
	if err != nil {
		return err
	}
	if err := kerr.ErrorForCode(resp.Topics[0].ErrorCode); !errors.Is(err, kerr.TopicAlreadyExists) {
		return err
	}
	return nil
}

// produceToEveryPartition writes one record with the given number to every partition.
func produceToEveryPartition(ctx context.Context, cl *kgo.Client, number uint64) error {
	var all []*kgo.Record
	for p := range partitions {
		all = append(all, newRecord(p, number))
	}
	return cl.ProduceSync(ctx, all...).FirstErr()
}

func newRecord(partition int, number uint64) *kgo.Record {
	value := make([]byte, valueBytes)
	binary.BigEndian.PutUint64(value, number)
	return &kgo.Record{Topic: topic, Partition: int32(partition), Value: value}
}

// produceUntilPowerCut produces records for the given time. It then calls cut, which kills the
// servers, while records are still in flight.
func (l *producerLoad) produceUntilPowerCut(ctx context.Context, loadDuration time.Duration, cut func() error) {
	ctx, cancel := context.WithCancel(ctx)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for n := uint64(0); ctx.Err() == nil && n < recordsMax; n++ {
			l.client.Produce(ctx, newRecord(int(n/64%partitions), n), func(_ *kgo.Record, err error) {
				l.acknowledged[n].Store(err == nil)
			})
		}
	}()

	select {
	case <-time.After(loadDuration):
	case <-ctx.Done():
	}

	l.err = cut()
	cancel()
	<-ended
	l.client.Close() // completes all pending callbacks
}

// verifyProducedRecords reads the topic back and counts the acknowledged, lost and duplicated records.
// To know where to stop, it first writes a sentinel record to every partition.
func (l *producerLoad) verifyProducedRecords(ctx context.Context, addrs []string) (got recordCounts, err error) {
	cl, err := connect(addrs, kgo.ConsumeTopics(topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	if err != nil {
		return got, err
	}
	defer cl.Close()

	if err := produceToEveryPartition(ctx, cl, sentinelRecordNumber); err != nil {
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
			case n == sentinelRecordNumber:
				left--
			case n < recordsMax:
				if seen[n] {
					got.duplicated++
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
