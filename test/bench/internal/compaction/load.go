package compaction

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

// baselineLoadFraction is the size of the baseline load, which runs without compaction, as a
// fraction of the load that runs with compaction.
const baselineLoadFraction = 0.1

// kafkaSettlePeriod is how long Kafka must be idle before the benchmark reads its final disk use.
// Kafka frees disk space during compaction, so a short wait is enough. multiraftd needs a longer
// wait, which the -settle flag sets.
const kafkaSettlePeriod = 3 * time.Second

// loadResults holds the measurements of one load on a compacted topic.
type loadResults struct {
	produceResult
	liveBytes float64
	// These fields hold the disk use of the largest replica. The median covers only the load. The
	// peak also covers the compaction after the load. The settled value is the final one, once the
	// servers are idle.
	peakDiskBytes, medianDiskBytes, settledDiskBytes float64
	// These fields hold CPU seconds per GB produced, summed over all servers. They cover the time
	// from the start of the load until the servers are idle again.
	cpuSecondsPerGB, cleanerCPUSecondsPerGB float64
	// timeUntilCompacted is the time from the end of the load until the topic is fully compacted.
	timeUntilCompacted time.Duration
	peakResidentBytes  float64
	readableRecords    int
	metrics            map[string]float64
}

// measureLoad runs the load on a new compacted topic, waits until the topic is fully compacted, and
// verifies it. name is the name of the topic and of the CPU profile.
func measureLoad(
	ctx context.Context, o *options, c *cluster, name string, keys, updates int,
) (results *loadResults, err error) {
	err = c.withTopic(ctx, name, o.partitions, keys, updates, []string{compactPolicy}, func(t *topic) error {
		profiled := make(chan error, 1)
		go func() { profiled <- profileLeader(ctx, o, t) }()
		r := &loadResults{liveBytes: float64(keys) * recordBytes}
		if err := r.produceAndAwaitCompaction(ctx, o, t, updates); err != nil {
			return err
		}

		r.readableRecords, err = t.verify(ctx)
		if err != nil {
			return err
		}

		usage, err := harness.ReadResourceUsage(c.PIDs)
		if err != nil {
			return err
		}
		r.peakResidentBytes = usage.PeakResidentBytes

		r.metrics, err = c.Metrics(ctx)
		if err != nil {
			return err
		}

		c.Logf("every key has its last value")
		results = r
		return <-profiled
	})
	return results, err
}

// profileLeader saves a CPU profile of the node that leads partition 0, if o.profileDir is set. It
// does nothing for Kafka.
func profileLeader(ctx context.Context, o *options, t *topic) error {
	if o.profileDir == "" || t.cluster.Name != multiraftd {
		return nil
	}
	leader, err := t.leader(ctx, 0)
	if err != nil {
		return err
	}
	return t.cluster.SaveCPUProfile(ctx, leader, o.profileSeconds, filepath.Join(o.profileDir, t.name+".prof"))
}

func (r *loadResults) produceAndAwaitCompaction(ctx context.Context, o *options, t *topic, updates int) error {
	c := t.cluster
	before, err := c.readUsage()
	if err != nil {
		return err
	}

	c.Logf("writing %d keys %d times", t.keyCount, updates)
	c.disk.takeSamples()
	r.produceResult, err = t.produce(ctx, workload{
		batchRecords:     batchRecordsMax,
		recordsPerSecond: o.loadRecordsPerSecond,
		recordsPerKey:    float64(updates),
	})
	if err != nil {
		return err
	}

	loadEnd := time.Now()
	samples := c.disk.takeSamples()
	r.medianDiskBytes = harness.Median(samples)
	c.Logf("wrote %.0f records/s, with a median of %.0f MiB on disk; waiting until the topic is clean",
		r.recordsPerSecond(), r.medianDiskBytes/mib)

	ctx, cancel := context.WithTimeout(ctx, o.compactionTimeout)
	defer cancel()

	if err := t.requestFullCompaction(ctx); err != nil {
		return fmt.Errorf("requesting full cleaning: %w", err)
	}
	if err := t.awaitFullyCompacted(ctx); err != nil {
		return explainTimeout(ctx, err)
	}

	r.timeUntilCompacted = time.Since(loadEnd)
	c.Logf("clean after %.1f s; waiting until disk use settles", r.timeUntilCompacted.Seconds())
	settle := o.settlePeriod
	if c.Name == apacheKafka {
		settle = kafkaSettlePeriod
	}

	after, err := c.awaitIdle(ctx, settle, func() error { return nil })
	if err != nil {
		return explainTimeout(ctx, err)
	}

	r.settledDiskBytes = after.largestReplicaBytes
	r.peakDiskBytes = slices.Max(slices.Concat(samples, c.disk.takeSamples(), []float64{r.settledDiskBytes}))
	r.cpuSecondsPerGB = (after.cpuSeconds - before.cpuSeconds) / r.gigabytes()
	r.cleanerCPUSecondsPerGB = (after.cleanerCPUSeconds - before.cleanerCPUSeconds) / r.gigabytes()
	return nil
}

func explainTimeout(ctx context.Context, err error) error {
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return fmt.Errorf("cleaning did not finish within -clean-timeout: %w", err)
	}
	return err
}

// measureCPUWithoutCompaction returns the servers' CPU seconds per GB produced to a topic without
// compaction. Its load is smaller than the load with compaction, by the factor
// baselineLoadFraction.
func measureCPUWithoutCompaction(ctx context.Context, o *options, c *cluster) (cpuPerGB float64, err error) {
	c.Logf("writing to a topic without compaction")
	err = c.withTopic(ctx, "baseline", o.partitions, o.keyCount, o.updatesPerKey, nil, func(t *topic) error {
		p, cpuSeconds, err := t.produceMeasuringCPU(ctx, workload{
			batchRecords:     batchRecordsMax,
			recordsPerSecond: o.loadRecordsPerSecond,
			recordsPerKey:    baselineLoadFraction * float64(o.updatesPerKey),
		})
		if err == nil {
			cpuPerGB = cpuSeconds / p.gigabytes()
		}
		return err
	})
	return cpuPerGB, err
}

// produceMeasuringCPU runs a workload, and also returns the CPU time that the servers used.
func (t *topic) produceMeasuringCPU(ctx context.Context, w workload) (p produceResult, cpuSeconds float64, err error) {
	before, err := harness.ReadResourceUsage(t.cluster.PIDs)
	if err != nil {
		return p, 0, err
	}

	p, err = t.produce(ctx, w)
	if err != nil {
		return p, 0, err
	}

	after, err := harness.ReadResourceUsage(t.cluster.PIDs)
	return p, (after.CPUTime - before.CPUTime).Seconds(), err
}
