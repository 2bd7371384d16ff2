package main

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/multiraftd/multiraftd/test/trial"
)

const (
	roundBatchRecords = 1000
	// otherBatchRecords gives batches of 16 KiB, the default of the Java producer.
	otherBatchRecords = 150
	// idlePeriod exceeds the second that multiraftd may take to notice that a pass is due.
	idlePeriod = 1500 * time.Millisecond
)

// Each round measures both of these arms.
const (
	withoutCleaning = iota
	whileCleaning
	armCount
)

// samplesByArm holds one value per round for each arm.
type samplesByArm [armCount][]float64

// roundResults holds the measurements of the parts latency and throughput.
type roundResults struct {
	p99Millis, cores      samplesByArm // at the fixed rate
	otherRecordsPerSecond samplesByArm
}

// roundRunner writes the same load to a topic with compaction or to a topic without.
type roundRunner struct {
	options *options
	topics  [armCount]*topic
	other   *topic
	results roundResults
}

func (r *systemResults) measureRounds(ctx context.Context, o *options, c *cluster) error {
	// With a low dirty ratio, a pass is due as often as the system allows.
	alwaysDue := []string{compactPolicy, "min.cleanable.dirty.ratio=0.01"}
	return c.withTopic(ctx, "plain", o.partitions, o.keys, 1, nil, func(plain *topic) error {
		return c.withTopic(ctx, "compacted", o.partitions, o.keys, 1, alwaysDue, func(compacted *topic) error {
			return c.withTopic(ctx, "other", o.partitions, o.keys, 1, nil, func(other *topic) error {
				runner := roundRunner{options: o, topics: [armCount]*topic{withoutCleaning: plain, whileCleaning: compacted}, other: other}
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
	compacted, c := r.topics[whileCleaning], r.other.cluster
	c.Logf("writing every key once, and warming up")
	if _, err := compacted.produce(ctx, workload{batchRecords: batchRecordsMax, recordsPerKey: 1}); err != nil {
		return err
	}
	if _, err := r.other.produce(ctx, workload{batchRecords: otherBatchRecords, duration: r.options.roundDuration}); err != nil {
		return err
	}
	previousArm := whileCleaning
	err := trial.RunInRotatingOrder(r.options.rounds, armCount, func(round, arm int) error {
		if arm == withoutCleaning && previousArm == whileCleaning {
			ctx, cancel := context.WithTimeout(ctx, r.options.cleanTimeout)
			defer cancel()
			// A quiesced leader could start a pass that is due only during the next measurement.
			keepAwake := func() error { return compacted.sendMarkers(ctx, time.Now()) }
			if _, err := c.awaitIdle(ctx, idlePeriod, keepAwake); err != nil {
				return explainTimeout(ctx, err)
			}
		}
		previousArm = arm
		return r.measureArm(ctx, round, arm)
	})
	if err != nil {
		return err
	}
	_, err = compacted.verify(ctx)
	return err
}

func (r *roundRunner) measureArm(ctx context.Context, round, arm int) error {
	o, t := r.options, r.topics[arm]
	// One segment of records makes a pass due, so that cleaning starts with the measurement.
	if _, err := t.produce(ctx, workload{batchRecords: batchRecordsMax, recordsPerKey: float64(segmentBytes) / recordBytes / float64(t.keys)}); err != nil {
		return err
	}
	steady := workload{batchRecords: roundBatchRecords, rate: o.roundRate, duration: o.roundDuration}
	if o.has(partLatency) {
		p, cpuSeconds, err := t.produceMeasuringCPU(ctx, steady)
		if err != nil {
			return err
		}
		r.results.p99Millis[arm] = append(r.results.p99Millis[arm], p.p99Millis())
		r.results.cores[arm] = append(r.results.cores[arm], cpuSeconds/p.elapsed.Seconds())
		t.cluster.Logf("round %d, topic %s: p99 %.1f ms at %.0f records/s", round+1, t.name, p.p99Millis(), p.recordsPerSecond())
	}
	if o.has(partThroughput) {
		var wg sync.WaitGroup
		var steadyErr error
		wg.Go(func() { _, steadyErr = t.produce(ctx, steady) })
		p, err := r.other.produce(ctx, workload{batchRecords: otherBatchRecords, duration: o.roundDuration})
		wg.Wait()
		if err := errors.Join(err, steadyErr); err != nil {
			return err
		}
		r.results.otherRecordsPerSecond[arm] = append(r.results.otherRecordsPerSecond[arm], p.recordsPerSecond())
		t.cluster.Logf("round %d, topic %s: %.0f records/s on the other topic", round+1, t.name, p.recordsPerSecond())
	}
	return nil
}
