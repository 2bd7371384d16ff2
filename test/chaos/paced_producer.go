package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	pacedRecordBytes = 1024
	pacedLinger      = 5 * time.Millisecond // the default of the Java client
)

// pacedProducer is an idempotent Kafka producer that sends numbered records at a fixed rate. Record
// n goes to partition n modulo the number of partitions. Latency counts from the time at which a
// record was due, so a stall also counts against the records that it delays.
type pacedProducer struct {
	client      *kgo.Client
	topic       string
	partitions  int
	sentRecords int
	padding     []byte

	mu       sync.Mutex
	samples  []latencySample
	firstErr error
}

type latencySample struct {
	dueAt   time.Time
	latency time.Duration
}

func newPacedProducer(addrs []string, topic string, partitions int, overrides ...kgo.Opt) (*pacedProducer, error) {
	defaults := []kgo.Opt{
		kgo.SeedBrokers(addrs...), kgo.DefaultProduceTopic(topic), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerLinger(pacedLinger),
	}

	cl, err := kgo.NewClient(append(defaults, overrides...)...)
	if err != nil {
		return nil, fmt.Errorf("creating a Kafka client: %w", err)
	}

	p := &pacedProducer{client: cl, topic: topic, partitions: partitions}
	p.setRecordBytes(pacedRecordBytes)
	return p, nil
}

// setRecordBytes must be called before the first record is sent.
func (p *pacedProducer) setRecordBytes(size int) {
	p.padding = make([]byte, size-8)
	rand.Read(p.padding)
}

func (p *pacedProducer) value(n int) []byte {
	return append(binary.BigEndian.AppendUint64(nil, uint64(n)), p.padding...)
}

func (p *pacedProducer) send(ctx context.Context, dueAt time.Time) {
	p.client.Produce(ctx, &kgo.Record{Partition: int32(p.sentRecords % p.partitions), Value: p.value(p.sentRecords)},
		func(_ *kgo.Record, err error) {
			p.mu.Lock()
			defer p.mu.Unlock()
			p.samples = append(p.samples, latencySample{dueAt, time.Since(dueAt)})
			if p.firstErr == nil {
				p.firstErr = err
			}
		})
	p.sentRecords++
}

// sendToEachPartition sends the given number of records to each partition, as fast as possible.
func (p *pacedProducer) sendToEachPartition(ctx context.Context, recordsPerPartition int) error {
	for range recordsPerPartition * p.partitions {
		p.send(ctx, time.Now())
	}
	return p.flush(ctx)
}

// sendWhileRunning sends perSecond records per second while f runs, and waits for their
// acknowledgments.
func (p *pacedProducer) sendWhileRunning(ctx context.Context, perSecond int, f func() error) error {
	running, stop := context.WithCancel(ctx)
	var sender sync.WaitGroup
	sender.Go(func() {
		for dueAt := time.Now(); running.Err() == nil &&
			sleepWithContext(running, time.Until(dueAt)) == nil; dueAt = dueAt.Add(
			time.Second / time.Duration(perSecond)) {
			p.send(ctx, dueAt)
		}
	})

	err := f()
	stop()
	sender.Wait()
	if err != nil {
		return err
	}
	return p.flush(ctx)
}

// flush waits for all results, and fails unless every record was acknowledged.
func (p *pacedProducer) flush(ctx context.Context) error {
	if err := p.client.Flush(ctx); err != nil {
		return fmt.Errorf("waiting for acknowledgments: %w", err)
	}

	p.mu.Lock()
	defer p.mu.Unlock()

	if p.firstErr != nil {
		return fmt.Errorf("producing: %w", p.firstErr)
	}
	return nil
}

// verify reads the topic, and checks that it has each record exactly once and in order. It first
// sends one more record to each partition. Without that record, it could stop reading just before a
// duplicate at the end of a partition.
func (p *pacedProducer) verify(ctx context.Context) error {
	return p.verifyFrom(ctx, make([]int, p.partitions))
}

// verifyFrom is like verify for partitions whose logs start at the given offsets.
func (p *pacedProducer) verifyFrom(ctx context.Context, logStarts []int) error {
	if err := p.sendToEachPartition(ctx, 1); err != nil {
		return err
	}
	return p.readAndCheck(ctx, p.client, logStarts, p.sentRecords)
}

// readAndCheck consumes the topic until it has checked every record with a number below end. It
// advances nextOffsets, which must hold the start offset of each partition.
func (p *pacedProducer) readAndCheck(ctx context.Context, consumer *kgo.Client, nextOffsets []int, end int) error {
	unread := end
	for _, deleted := range nextOffsets {
		unread -= deleted
	}

	consumer.AddConsumeTopics(p.topic)
	for unread > 0 {
		fetches := consumer.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return fmt.Errorf("%d of %d acknowledged records are unread: %w", unread, end, err)
		}

		for r := range fetches.RecordsAll() {
			offset := nextOffsets[r.Partition]
			want := offset*p.partitions + int(r.Partition)
			if r.Offset != int64(offset) || !bytes.Equal(r.Value, p.value(want)) {
				return fmt.Errorf("partition %d has %.8x at offset %d, want record %#x at offset %d",
					r.Partition, r.Value, r.Offset, want, offset)
			}

			nextOffsets[r.Partition]++
			if want < end {
				unread--
			}
		}
	}

	return nil
}

// formatLatency returns the latency quantiles of the records that were scheduled to be sent in the
// given period.
func (p *pacedProducer) formatLatency(from, to time.Time) string {
	latencies := p.latencies(from, to)
	if len(latencies) == 0 {
		return "no records"
	}

	slices.Sort(latencies)
	millis := func(percent int) float64 { return percentile(latencies, percent).Seconds() * 1000 }
	return fmt.Sprintf("p50 %.1f ms, p99 %.1f ms, max %.0f ms", millis(50), millis(99), millis(100))
}

// latencies returns the latency of each completed record that was due in the given period.
func (p *pacedProducer) latencies(from, to time.Time) (latencies []time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()

	for _, s := range p.samples {
		if !s.dueAt.Before(from) && s.dueAt.Before(to) {
			latencies = append(latencies, s.latency)
		}
	}
	return latencies
}

// percentile returns 0 if there are no latencies.
func percentile(sorted []time.Duration, percent int) time.Duration {
	if len(sorted) == 0 {
		return 0
	}
	return sorted[(len(sorted)*percent-1)/100]
}
