package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	recoverLoadRate         = 5000 // records per second, over all partitions
	recoverConsumerGroup    = "ledger"
	recoverCommitInterval   = 500 * time.Millisecond
	postRecoveryRecordValue = "after" // value of the records written after the recovery
)

// recoveryWorkload produces records whose value is their offset, and tracks the acknowledged end
// offset of each partition. A consumer group reads and commits them, and keeps running through the
// disk loss and the recovery.
type recoveryWorkload struct {
	producer, consumer *kgo.Client
	endOffsets         []atomic.Int64 // acknowledged end offset, by partition
	ackedRecords       atomic.Int64
	// consumerResumed[p] is set once the consumer has read the first record that was written to
	// partition p after the recovery.
	consumerResumed   []atomic.Bool
	cancel            context.CancelFunc
	producerWaitGroup sync.WaitGroup
	mu                sync.Mutex
	loadErr           error
}

func newRecoveryWorkload(brokers []string, partitions int) (*recoveryWorkload, error) {
	l := &recoveryWorkload{
		endOffsets:      make([]atomic.Int64, partitions),
		consumerResumed: make([]atomic.Bool, partitions),
	}
	var err, errConsumer error
	l.producer, err = kgo.NewClient(kgo.SeedBrokers(brokers...), kgo.DefaultProduceTopic(recoverTopic),
		kgo.RecordPartitioner(kgo.ManualPartitioner()))
	l.consumer, errConsumer = kgo.NewClient(kgo.SeedBrokers(brokers...), kgo.ConsumeTopics(recoverTopic),
		kgo.ConsumerGroup(recoverConsumerGroup),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.AutoCommitInterval(recoverCommitInterval))
	return l, errors.Join(err, errConsumer)
}

// start starts the producer, which runs until stop, and the consumer, which runs until ctx is done.
func (l *recoveryWorkload) start(ctx context.Context) {
	go l.consume(ctx)
	ctx, l.cancel = context.WithCancel(ctx)
	l.producerWaitGroup.Go(func() { l.produce(ctx) })
}

func (l *recoveryWorkload) consume(ctx context.Context) {
	for ctx.Err() == nil {
		// Ignore fetch errors: a permanent error shows up as missing records.
		l.consumer.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
			if string(r.Value) == postRecoveryRecordValue {
				l.consumerResumed[r.Partition].Store(true)
			}
		})
	}
}

// waitConsumerResumed waits until the consumer has read, in every partition, the marker record that
// was written after the recovery.
func (l *recoveryWorkload) waitConsumerResumed(ctx context.Context) error {
	return waitUntil(ctx, "the existing consumer resumes in every partition", func() (bool, error) {
		return len(l.partitionsNotResumed()) == 0, nil
	})
}

func (l *recoveryWorkload) partitionsNotResumed() (partitions []int) {
	for p := range l.consumerResumed {
		if !l.consumerResumed[p].Load() {
			partitions = append(partitions, p)
		}
	}
	return partitions
}

func (l *recoveryWorkload) produce(ctx context.Context) {
	tick := time.NewTicker(time.Second / 100)
	defer tick.Stop()

	written := make([]int64, len(l.endOffsets))
	for p := 0; ; {
		for range recoverLoadRate / 100 {
			p = (p + 1) % len(written)
			l.producer.Produce(ctx, &kgo.Record{Partition: int32(p), Value: fmt.Append(nil, written[p])}, l.onProduced)
			written[p]++
		}

		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

func (l *recoveryWorkload) onProduced(r *kgo.Record, err error) {
	if err != nil { // The record was not acknowledged, which is expected during the outage.
		return
	}

	if string(r.Value) != fmt.Sprint(r.Offset) {
		l.mu.Lock()
		l.loadErr = errors.Join(l.loadErr,
			fmt.Errorf("record %s of partition %d is at offset %d", r.Value, r.Partition, r.Offset))
		l.mu.Unlock()
	}

	l.endOffsets[r.Partition].Store(r.Offset + 1)
	l.ackedRecords.Add(1)
}

// stop stops the producer. It closes the client in the background, because Close retries for a
// while when no broker is up.
func (l *recoveryWorkload) stop() {
	l.cancel()
	l.producerWaitGroup.Wait()
	go l.producer.Close()
}

func (l *recoveryWorkload) err() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.loadErr
}

// appendPostRecoveryRecords appends a record with the value postRecoveryRecordValue to every
// partition. That record marks the end of the records that survived the recovery.
func (l *recoveryWorkload) appendPostRecoveryRecords(ctx context.Context, broker string) error {
	cl, err := newKafkaClient(broker, kgo.DefaultProduceTopic(recoverTopic),
		kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		return err
	}
	defer cl.Close()

	var records []*kgo.Record
	for p := range l.endOffsets {
		records = append(records, &kgo.Record{Partition: int32(p), Value: []byte(postRecoveryRecordValue)})
	}
	return cl.ProduceSync(ctx, records...).FirstErr()
}

// readSurvivingEndOffsets reads all partitions and returns, for each one, the end offset of the
// records that survived the recovery. Call appendPostRecoveryRecords first: its marker record shows
// where the surviving records of a partition end.
func (l *recoveryWorkload) readSurvivingEndOffsets(ctx context.Context, broker string) (kept []int64, err error) {
	offsets := map[int32]kgo.Offset{}
	for p := range l.endOffsets {
		offsets[int32(p)] = kgo.NewOffset().AtStart()
	}

	cl, err := newKafkaClient(broker, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{recoverTopic: offsets}))
	if err != nil {
		return nil, err
	}
	defer cl.Close()

	kept = make([]int64, len(l.endOffsets))
	ended := 0
	for ended < len(kept) {
		fetches := cl.PollFetches(ctx)
		if err := errors.Join(ctx.Err(), fetches.Err0()); err != nil {
			return nil, fmt.Errorf("reading all partitions, of which %d are read: %w", ended, err)
		}

		fetches.EachRecord(func(r *kgo.Record) {
			switch p := r.Partition; {
			case string(r.Value) == postRecoveryRecordValue:
				ended++
			case string(r.Value) == fmt.Sprint(r.Offset) && kept[p] == r.Offset:
				kept[p]++
			default:
				err = errors.Join(err,
					fmt.Errorf("partition %d has %q at offset %d, after %d records", p, r.Value, r.Offset, kept[p]))
			}
		})

		if err != nil {
			return nil, err
		}
	}

	return kept, nil
}
