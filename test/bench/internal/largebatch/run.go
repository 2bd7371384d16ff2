package largebatch

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/internal/parallel"
	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

const (
	memoryMiB  = 512
	partitions = 6
	consumers  = 3
	// A batch has 1,590 records of 10,000 bytes.
	batchBytes, batchRecords, recordBytes = 16_000_000, 1590, 10_000

	probeInterval   = 10 * time.Millisecond
	electionsMetric = "multiraft_replica_elections_total"
)

type options struct {
	binDir     string
	producers  int
	batchBytes int
	phase      time.Duration
}

// Run runs the benchmark.
func Run(ctx context.Context, args []string) (err error) {
	var o options
	f := harness.NewFlags("large-batches", &o.binDir)
	f.IntVar(&o.producers, "producers", 20, "producers of 16 MB batches")
	f.IntVar(&o.batchBytes, "batch-bytes", batchBytes, "largest batch of those producers; lower it for a control")
	f.DurationVar(&o.phase, "phase", 30*time.Second, "duration of the load")
	if err := f.Parse(args); err != nil {
		return err
	}

	c, err := harness.Start(ctx, harness.Config{
		Name: "multiraftd", BinDir: o.binDir, Flags: []string{"--memory", fmt.Sprint(memoryMiB, "MiB")},
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()

	var table harness.Table
	err = measure(ctx, &o, c, &table)
	fmt.Print(table.Markdown("Large batches", "Measurement", "Value"))
	return errors.Join(err, c.Nodes.UnexpectedExitError())
}

func measure(ctx context.Context, o *options, c *harness.Cluster, t *harness.Table) error {
	add := func(name string, value float64) { t.Add(name, harness.FormatNumber(value)) }
	client, err := c.Connect(kgo.DefaultProduceTopic("small"), kgo.ProducerLinger(0))
	if err != nil {
		return err
	}
	defer client.Close()

	_, smallErr := harness.CreateTopic(ctx, client, "small", partitions)
	_, largeErr := harness.CreateTopic(ctx, client, "large", partitions, fmt.Sprint("max.message.bytes=", batchBytes))
	if err := errors.Join(smallErr, largeErr, c.WaitHealthy(ctx)); err != nil {
		return err
	}

	alone, err := probe(ctx, client, o.phase/3)
	before, metricsErr := c.Metrics(ctx)
	if err := errors.Join(err, metricsErr); err != nil {
		return err
	}

	l := &load{cluster: c, batchBytes: int32(o.batchBytes), end: time.Now().Add(o.phase)}
	loadErr := make(chan error, 1)
	go func() { loadErr <- l.run(ctx, o.producers) }()
	beside, err := probe(ctx, client, o.phase)
	if err := errors.Join(err, <-loadErr); err != nil {
		return err
	}

	after, err := c.Metrics(ctx)
	usage, usageErr := harness.ReadResourceUsage(c.PIDs)
	elections, peakMiB := after[electionsMetric]-before[electionsMetric], usage.PeakResidentBytes/(1<<20)
	add("Large batches written, MB/s", float64(l.written.Load())*recordBytes/1e6/l.elapsed.Seconds())
	add("Highest resident memory of a node, MiB", peakMiB)
	add("Elections", elections)
	add("p50 of the other topic alone, ms", percentileMillis(alone, 50))
	add("p99 of the other topic alone, ms", percentileMillis(alone, 99))
	add("p50 beside the large batches, ms", percentileMillis(beside, 50))
	add("p99 beside the large batches, ms", percentileMillis(beside, 99))

	if err == nil && (elections > 0 || peakMiB > memoryMiB) {
		err = errors.New("a node has started an election or exceeded its memory")
	}
	return errors.Join(err, usageErr)
}

func percentileMillis(sorted []time.Duration, percent int) float64 {
	return sorted[len(sorted)*percent/100].Seconds() * 1000
}

// probe produces small records at a fixed rate, and returns their sorted latencies.
func probe(ctx context.Context, client *kgo.Client, d time.Duration) (latencies []time.Duration, err error) {
	var mu sync.Mutex
	var failure error
	for began, due := time.Now(), time.Now(); due.Sub(began) < d && err == nil; due = due.Add(probeInterval) {
		err = harness.Sleep(ctx, time.Until(due))
		client.Produce(ctx, kgo.KeyStringRecord(due.String(), "small"), func(_ *kgo.Record, err error) {
			mu.Lock()
			defer mu.Unlock()
			latencies, failure = append(latencies, time.Since(due)), errors.Join(failure, err)
		})
	}

	err = errors.Join(err, client.Flush(ctx))
	mu.Lock()
	defer mu.Unlock()
	return slices.Sorted(slices.Values(latencies)), errors.Join(err, failure)
}

// load writes large batches until end, while consumers read them all.
type load struct {
	cluster    *harness.Cluster
	batchBytes int32
	end        time.Time
	written    atomic.Int64 // records
	elapsed    time.Duration
}

func (l *load) run(ctx context.Context, producers int) error {
	began, isWritten := time.Now(), make(chan struct{})
	readErr := make(chan error, 1)
	go func() {
		readErr <- parallel.Try(ctx, consumers, consumers,
			func(ctx context.Context, _ int) error { return l.consume(ctx, isWritten) })
	}()

	err := parallel.Try(ctx, producers, producers, l.produce)
	l.elapsed = time.Since(began)
	close(isWritten)
	return errors.Join(err, <-readErr)
}

func (l *load) produce(ctx context.Context, number int) error {
	client, err := l.cluster.Connect(kgo.ProducerBatchMaxBytes(l.batchBytes), kgo.ProducerLinger(time.Second),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProduceRequestTimeout(30*time.Second))
	if err != nil {
		return err
	}
	defer client.Close()

	value := make([]byte, recordBytes)
	_, _ = rand.NewChaCha8([32]byte{byte(number)}).Read(value) // never fails
	for time.Now().Before(l.end) {
		result := kgo.AbortingFirstErrPromise(client)
		for range batchRecords {
			r := &kgo.Record{Topic: "large", Partition: int32(number % partitions), Value: value}
			client.Produce(ctx, r, result.Promise())
		}

		if err := errors.Join(client.Flush(ctx), result.Err()); err != nil {
			return err
		}
		l.written.Add(batchRecords)
	}
	return nil
}

func (l *load) consume(ctx context.Context, isWritten <-chan struct{}) error {
	client, err := l.cluster.Connect(kgo.ConsumeTopics("large"))
	if err != nil {
		return err
	}
	defer client.Close()

	for read := int64(0); ; {
		select {
		case <-isWritten:
			if read >= l.written.Load() {
				return nil
			}
		default:
		}

		pollCtx, cancel := context.WithTimeout(ctx, time.Second)
		fetches := client.PollFetches(pollCtx)
		cancel()
		if err := fetches.Err(); err != nil && !errors.Is(err, context.DeadlineExceeded) {
			return err
		}
		read += int64(fetches.NumRecords())
	}
}
