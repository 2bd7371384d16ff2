package soak

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

const (
	// linger and recordsPerPartitionSwitch imitate the Java producer's defaults. That producer
	// waits up to 5 ms to fill a batch, and moves to another partition after 16 KiB of records.
	linger                    = 5 * time.Millisecond
	recordsPerPartitionSwitch = 16

	pacingInterval       = time.Millisecond
	transactionWriteTime = 100 * time.Millisecond
	transactionsPerAbort = 10
)

// producer is one of several Kafka clients that write to a topic. Each writes the same fraction of
// the topic's records.
type producer struct {
	workload *workload
	topic    *topic
	client   *kgo.Client
	index    int // position among the topic's producers

	sentRecords int64
	// nextSequences holds the sequence number of the next record value, by partition. Records of
	// aborted transactions do not advance it.
	nextSequences []uint64
}

func (w *workload) createProducers(ctx context.Context) error {
	for _, t := range []*topic{&w.eventsTopic, &w.stateTopic, &w.ordersTopic} {
		for i := range t.producerCount {
			opts := []kgo.Opt{
				kgo.DefaultProduceTopic(t.name),
				kgo.RecordPartitioner(kgo.ManualPartitioner()),
				kgo.ProducerLinger(linger),
				kgo.ProducerBatchCompression(kgo.NoCompression()),
				kgo.StopProducerOnDataLossDetected(),
			}

			if t == &w.ordersTopic {
				opts = append(opts, kgo.TransactionalID(fmt.Sprint("soak-", i)))
			}

			client, err := w.connect(opts...)
			if err != nil {
				return err
			}

			err = harness.Retry(ctx, func() error {
				_, _, err := client.ProducerID(ctx)
				return err
			})
			if err != nil {
				return fmt.Errorf("starting a producer for topic %s: %w", t.name, err)
			}

			w.producers = append(w.producers, &producer{
				workload:      w,
				topic:         t,
				client:        client,
				index:         i,
				nextSequences: make([]uint64, t.partitionCount),
			})
		}
	}
	return nil
}

// run produces until the workload stops, and returns with no record or transaction in progress.
func (p *producer) run(ctx context.Context) error {
	if p.topic != &p.workload.ordersTopic {
		return p.produceFor(ctx, p.workload.duration+setupAndVerifyTimeMax, false)
	}

	for n := 1; !p.workload.stopping.Load(); n++ {
		if err := p.runTransaction(ctx, n%transactionsPerAbort == 0); err != nil {
			return fmt.Errorf("transaction %d of producer %d: %w", n, p.index, err)
		}
	}
	return nil
}

func (p *producer) runTransaction(ctx context.Context, abort bool) error {
	if err := p.client.BeginTransaction(); err != nil {
		return err
	}

	sentBefore := p.sentRecords
	// Flush the records even if the transaction will abort, so that the servers must hide aborted
	// records from read_committed consumers.
	if err := p.produceFor(ctx, transactionWriteTime, abort); err != nil {
		return err
	}
	if !abort {
		return p.client.EndTransaction(ctx, kgo.TryCommit)
	}

	p.topic.abortedCount.Add(p.sentRecords - sentBefore)
	return p.client.EndTransaction(ctx, kgo.TryAbort)
}

// produceFor sends records at the workload's rate for duration d, or until the workload stops. It
// then waits for their acknowledgments.
func (p *producer) produceFor(ctx context.Context, d time.Duration, aborted bool) error {
	share := p.topic.recordFraction / float64(p.topic.producerCount)
	for end := time.Now().Add(d); time.Now().Before(end) && !p.workload.stopping.Load(); {
		for due := int64(
			p.workload.recordCountDueByNow() * share); p.sentRecords < due && ctx.Err() == nil; p.sentRecords++ {
			p.send(ctx, p.nextRecord(aborted), float64(p.sentRecords+1)/share)
		}
		if err := harness.Sleep(ctx, pacingInterval); err != nil {
			return err
		}
	}
	return p.client.Flush(ctx)
}

func (p *producer) nextRecord(aborted bool) *kgo.Record {
	if p.topic == &p.workload.stateTopic {
		return p.workload.keyedRecords.nextRecord(p.topic.partitionCount)
	}

	partition := p.sentRecords / recordsPerPartitionSwitch % int64(p.topic.partitionCount)
	value := payload{producer: uint8(p.index), aborted: aborted, sequence: p.nextSequences[partition]}.encode()
	if !aborted {
		p.nextSequences[partition]++
	}
	return &kgo.Record{Partition: int32(partition), Value: value}
}

// send produces a record and measures its latency. dueAt is the record's position in the workload's
// fixed-rate schedule: the record is due dueAt/rate seconds after the start. The latency counts
// from that due time, so it includes any time for which this producer was blocked.
func (p *producer) send(ctx context.Context, record *kgo.Record, dueAt float64) {
	w := p.workload
	latencies := &p.workload.latencies
	if p.topic == &w.ordersTopic {
		latencies = &w.transactionalLatencies
	}

	p.client.Produce(ctx, record, func(r *kgo.Record, err error) {
		if err != nil {
			w.fail(fmt.Errorf("producing to partition %d of topic %s: %w", r.Partition, p.topic.name, err))
			return
		}
		p.topic.acknowledgedCount.Add(1)
		if w.recordsPerSecond > 0 {
			latencies.record(time.Since(w.start) - time.Duration(dueAt/w.recordsPerSecond*float64(time.Second)))
		}
	})
}
