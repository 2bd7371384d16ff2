package transactions

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

const (
	throughputRecordBytes = 1024
	commitInterval        = 100 * time.Millisecond
	// bufferedRecordsMax limits the records that all producers together may buffer. The low limit
	// keeps the flush before a commit short. With franz-go's default, the flush would take several
	// times the commit interval.
	bufferedRecordsMax = 4096
	producersMax       = bufferedRecordsMax / recordsPerBatch
	// recordsPerBatch is how many consecutive records go to one partition. They fill a batch
	// of 16 KiB, the default of the Java producer.
	recordsPerBatch = 16
)

// throughputSample is the result of one run in which the producers write as fast as they can.
type throughputSample struct {
	recordsPerSecond  float64
	transactionMillis float64 // mean transaction duration, including flush and commit
}

// loadGenerator is a set of producers that write to all partitions of manyPartitionTopic.
type loadGenerator struct {
	producers     []*kgo.Client
	transactional bool
}

// withLoadGenerator starts the producers, runs them for the warm-up period, and then calls f.
func (c *cluster) withLoadGenerator(
	ctx context.Context, o *options, transactional bool, warmup time.Duration, f func(*loadGenerator) error,
) error {
	g := &loadGenerator{transactional: transactional}
	for i := range o.producerCount {
		opts := []kgo.Opt{kgo.MaxBufferedRecords(bufferedRecordsMax / o.producerCount)}
		if transactional {
			opts = append(opts, kgo.TransactionalID(fmt.Sprint(throughputBenchmark, i)))
		}

		producer, err := c.newProducer(ctx, manyPartitionTopic, opts...)
		if err != nil {
			return err
		}
		defer producer.Close()
		g.producers = append(g.producers, producer)
	}

	if _, err := g.run(ctx, warmup); err != nil {
		return err
	}
	return f(g)
}

// run produces records for about the duration d, and then waits until all of them are acknowledged
// and their transactions committed.
func (g *loadGenerator) run(ctx context.Context, d time.Duration) (s throughputSample, err error) {
	// Flush the previous run's unsynced writes now, so that they do not slow down this run.
	syscall.Sync()
	ctx, cancel := context.WithTimeout(ctx, d+measurementTimeoutMargin)
	defer cancel()

	var wg sync.WaitGroup
	var mu sync.Mutex
	var records, transactions int
	start := time.Now()

	for _, producer := range g.producers {
		wg.Go(func() {
			n, commits, runErr := g.runProducer(ctx, producer, start.Add(d))
			mu.Lock()
			defer mu.Unlock()
			records = records + n
			transactions = transactions + commits
			err = errors.Join(err, runErr)
		})
	}

	wg.Wait()
	seconds := time.Since(start).Seconds()
	return throughputSample{
		float64(records) / seconds,
		seconds * 1000 * float64(len(g.producers)) / float64(transactions),
	}, err
}

func (g *loadGenerator) runProducer(
	ctx context.Context, producer *kgo.Client, end time.Time,
) (records, commits int, err error) {
	if !g.transactional {
		records, err = produceUntil(ctx, producer, end)
		return records, 0, err
	}

	for ; commits == 0 || time.Now().Before(end); commits++ {
		if err := producer.BeginTransaction(); err != nil {
			return 0, 0, err
		}

		n, err := produceUntil(ctx, producer, time.Now().Add(min(commitInterval, time.Until(end))))
		if err != nil {
			return 0, 0, err
		}
		if err := producer.EndTransaction(ctx, kgo.TryCommit); err != nil {
			return 0, 0, fmt.Errorf("committing: %w", err)
		}
		records += n
	}

	return records, commits, nil
}

// produceUntil produces records until the time end. It writes at least one batch to every
// partition, even if that takes longer. It returns when all records are acknowledged.
func produceUntil(ctx context.Context, producer *kgo.Client, end time.Time) (records int, err error) {
	value := make([]byte, throughputRecordBytes)
	rand.Read(value) // rand.Read never fails
	first := kgo.AbortingFirstErrPromise(producer)
	for run := 0; run < manyPartitionCount || time.Now().Before(end) && ctx.Err() == nil; run++ {
		for range recordsPerBatch {
			producer.Produce(ctx, &kgo.Record{Partition: int32(run % manyPartitionCount), Value: value},
				first.Promise())
		}
		records += recordsPerBatch
	}

	if err := first.Err(); err != nil {
		return 0, fmt.Errorf("producing: %w", err)
	}
	return records, nil
}

// runAlternatingRounds runs both load generators in each round, and swaps their order between
// rounds. It appends each sample of generators[i] to results[i].
func runAlternatingRounds(
	ctx context.Context, rounds int, d time.Duration, generators [2]*loadGenerator, results *[2][]throughputSample,
) error {
	return harness.RunInRotatingOrder(rounds, len(generators), func(_, i int) error {
		s, err := generators[i].run(ctx, d)
		if err == nil {
			results[i] = append(results[i], s)
		}
		return err
	})
}

func (c *cluster) profileLoad(ctx context.Context, o *options, name string, g *loadGenerator) error {
	return c.saveCPUProfiles(ctx, o, name, func(d time.Duration) error {
		_, err := g.run(ctx, d)
		return err
	})
}

func (c *cluster) measureThroughput(ctx context.Context, o *options, r *systemResults) error {
	c.Logf("comparing transactional with idempotent throughput")
	return c.withLoadGenerator(ctx, o, false, o.warmup/6, func(idempotent *loadGenerator) error {
		return c.withLoadGenerator(ctx, o, true, o.warmup/6, func(transactional *loadGenerator) error {
			err := runAlternatingRounds(ctx, o.rounds, o.duration,
				[2]*loadGenerator{measuredResultIndex: transactional, baselineResultIndex: idempotent}, &r.throughput)
			if err != nil {
				return err
			}
			return errors.Join(c.profileLoad(ctx, o, "transactional", transactional),
				c.profileLoad(ctx, o, "idempotent", idempotent))
		})
	})
}

// compareWithBaselineBuild compares the throughput of idempotent (non-transactional) producers on
// this build and on a baseline build. It starts a new cluster for each build.
func compareWithBaselineBuild(ctx context.Context, o *options, r *report) error {
	configs := []harness.Config{
		measuredResultIndex: {Name: multiraftd, BinDir: o.binDir},
		baselineResultIndex: {Name: "baseline", BinDir: o.binDir, Binary: o.baselineBinary},
	}
	return withClusters(ctx, configs, func(clusters []*cluster) error {
		return clusters[measuredResultIndex].withLoadGenerator(ctx, o, false, o.warmup/3,
			func(current *loadGenerator) error {
				return clusters[baselineResultIndex].withLoadGenerator(ctx, o, false, o.warmup/3,
					func(baseline *loadGenerator) error {
						return runAlternatingRounds(ctx, o.overheadRounds, o.duration,
							[2]*loadGenerator{measuredResultIndex: current, baselineResultIndex: baseline},
							&r.throughputByBuild)
					})
			})
	})
}
