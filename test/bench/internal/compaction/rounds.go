package compaction

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

const (
	roundBatchRecords = 1000
	// throughputBatchRecords is the number of records per batch in the throughput measurement. It
	// gives batches of 16 KiB, the default of the Java producer.
	throughputBatchRecords = 150
	// idlePeriod is how long a cluster must show no compaction activity to count as idle.
	// multiraftd can take up to one second to notice that a partition needs compaction.
	idlePeriod = 1500 * time.Millisecond
)

// Each benchmark round measures producers under two conditions, called arms: without compaction,
// and while compaction runs.
const (
	withoutCompaction = iota
	duringCompaction
	conditionCount
)

// samplesByCondition holds one value per round for each of the two conditions, withoutCompaction
// and duringCompaction.
type samplesByCondition [conditionCount][]float64

// roundResults holds the produce latency and throughput that the benchmark measured, with and
// without compaction.
type roundResults struct {
	// P99 produce latency and CPU cores used, under the fixed-rate load.
	p99Millis, cpuCores             samplesByCondition
	throughputTopicRecordsPerSecond samplesByCondition
}

// roundRunner measures how compaction affects producers. In each round, it writes the same load
// once to a compacted topic and once to a topic without compaction.
type roundRunner struct {
	options         *options
	topics          [conditionCount]*topic
	throughputTopic *topic
	results         roundResults
}

func (r *systemResults) measureRounds(ctx context.Context, o *options, c *cluster) error {
	// A very low dirty ratio makes the system compact the topic as often as it can.
	alwaysDue := []string{compactPolicy, "min.cleanable.dirty.ratio=0.01"}
	return c.withTopic(ctx, "plain", o.partitions, o.keyCount, 1, nil, func(plain *topic) error {
		return c.withTopic(ctx, "compacted", o.partitions, o.keyCount, 1, alwaysDue, func(compacted *topic) error {
			return c.withTopic(ctx, "other", o.partitions, o.keyCount, 1, nil, func(other *topic) error {
				runner := roundRunner{
					options:         o,
					topics:          [conditionCount]*topic{withoutCompaction: plain, duringCompaction: compacted},
					throughputTopic: other,
				}

				if err := runner.run(ctx); err != nil {
					return err
				}

				r.rounds = runner.results
				return nil
			})
		})
	})
}

func (r *roundRunner) run(ctx context.Context) error {
	compacted := r.topics[duringCompaction]
	c := r.throughputTopic.cluster
	c.Logf("writing every key once, and warming up")
	if _, err := compacted.produce(ctx, workload{batchRecords: batchRecordsMax, recordsPerKey: 1}); err != nil {
		return err
	}

	if _, err := r.throughputTopic.produce(ctx, workload{
		batchRecords: throughputBatchRecords,
		duration:     r.options.roundDuration,
	}); err != nil {
		return err
	}

	previousArm := duringCompaction
	err := harness.RunInRotatingOrder(r.options.rounds, conditionCount, func(round, arm int) error {
		if arm == withoutCompaction && previousArm == duringCompaction {
			ctx, cancel := context.WithTimeout(ctx, r.options.compactionTimeout)
			defer cancel()

			// Let pending compaction finish before a measurement without compaction. Write dummy
			// records meanwhile, because an idle partition quiesces (stops its Raft activity), and
			// could then postpone its compaction until the measurement.
			keepAwake := func() error { return compacted.sendDummyRecords(ctx, time.Now()) }
			if _, err := c.awaitIdle(ctx, idlePeriod, keepAwake); err != nil {
				return explainTimeout(ctx, err)
			}
		}

		previousArm = arm
		return r.measureCondition(ctx, round, arm)
	})
	if err != nil {
		return err
	}

	_, err = compacted.verify(ctx)
	return err
}

func (r *roundRunner) measureCondition(ctx context.Context, round, arm int) error {
	o, t := r.options, r.topics[arm]
	// Write one segment's worth of records first. On the compacted topic, this triggers a
	// compaction, which then starts together with the measurement.
	if _, err := t.produce(ctx, workload{
		batchRecords:  batchRecordsMax,
		recordsPerKey: float64(segmentBytes) / recordBytes / float64(t.keyCount),
	}); err != nil {
		return err
	}

	steady := workload{
		batchRecords:     roundBatchRecords,
		recordsPerSecond: o.roundRecordsPerSecond,
		duration:         o.roundDuration,
	}

	if o.isMeasurementSelected(latencyMeasurement) {
		p, cpuSeconds, err := t.produceMeasuringCPU(ctx, steady)
		if err != nil {
			return err
		}
		r.results.p99Millis[arm] = append(r.results.p99Millis[arm], p.p99Millis())
		r.results.cpuCores[arm] = append(r.results.cpuCores[arm], cpuSeconds/p.elapsed.Seconds())
		t.cluster.Logf("round %d, topic %s: p99 %.1f ms at %.0f records/s",
			round+1, t.name, p.p99Millis(), p.recordsPerSecond())
	}

	if o.isMeasurementSelected(throughputMeasurement) {
		var wg sync.WaitGroup
		var steadyErr error
		wg.Go(func() { _, steadyErr = t.produce(ctx, steady) })
		p, err := r.throughputTopic.produce(ctx, workload{
			batchRecords: throughputBatchRecords,
			duration:     o.roundDuration,
		})
		wg.Wait()
		if err := errors.Join(err, steadyErr); err != nil {
			return err
		}

		r.results.throughputTopicRecordsPerSecond[arm] = append(r.results.throughputTopicRecordsPerSecond[arm],
			p.recordsPerSecond())
		t.cluster.Logf("round %d, topic %s: %.0f records/s on the other topic", round+1, t.name, p.recordsPerSecond())
	}

	return nil
}
