package compaction

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

const (
	samplePeriod = 250 * time.Millisecond
	// kafkaCleanerThread is the name of Kafka's log cleaner threads as /proc shows it:
	// "kafka-log-cleaner-thread-N", cut to 15 bytes.
	kafkaCleanerThread = "kafka-log-clean"

	// A cluster is idle if, in one sample period, its disk use and the CPU time of Kafka's cleaner
	// threads change by no more than these two limits.
	idleDiskChangeBytesMax   = 1 << 20
	idleCleanerCPUSecondsMax = 0.035
)

// diskSampler records the disk use of the largest replica at regular intervals.
type diskSampler struct {
	mu      sync.Mutex
	samples []float64
}

// sampleDuring samples the disk use of dirs while f runs. It cancels f if their total size exceeds
// bytesMax.
func (d *diskSampler) sampleDuring(
	ctx context.Context, dirs []string, bytesMax float64, f func(context.Context) error,
) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	var wg sync.WaitGroup
	var samplerErr error
	wg.Go(func() {
		defer cancel()
		for samplerErr == nil && harness.Sleep(ctx, samplePeriod) == nil {
			samplerErr = d.sample(dirs, bytesMax)
		}
	})

	err := f(ctx)
	cancel()
	wg.Wait()
	return errors.Join(samplerErr, err)
}

func (d *diskSampler) sample(dirs []string, bytesMax float64) error {
	largest, total, err := harness.DiskUse(dirs)
	if err != nil {
		return err
	}
	if total > bytesMax {
		return fmt.Errorf("the servers use %.1f GB of disk, more than -disk-gb-max; lower -rate or -updates", total/1e9)
	}

	d.mu.Lock()
	defer d.mu.Unlock()

	d.samples = append(d.samples, largest)
	return nil
}

// takeSamples returns the samples since the previous call.
func (d *diskSampler) takeSamples() []float64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	samples := d.samples
	d.samples = nil
	return samples
}

// resourceUsage is a cluster's resource use at one moment.
type resourceUsage struct {
	sampledAt  time.Time
	cpuSeconds float64 // CPU time of all servers since their start
	// CPU time of Kafka's log cleaner threads; NaN for multiraftd.
	cleanerCPUSeconds                   float64
	largestReplicaBytes, totalDiskBytes float64
}

func (c *cluster) readUsage() (u resourceUsage, err error) {
	processes, err := harness.ReadResourceUsage(c.PIDs)
	if err != nil {
		return u, err
	}

	u = resourceUsage{sampledAt: time.Now(), cpuSeconds: processes.CPUTime.Seconds(), cleanerCPUSeconds: math.NaN()}
	if c.Name == apacheKafka {
		u.cleanerCPUSeconds, err = harness.ThreadCPUSeconds(c.PIDs, kafkaCleanerThread)
		if err != nil {
			return u, err
		}
	}

	u.largestReplicaBytes, u.totalDiskBytes, err = harness.DiskUse(c.DataDirs)
	return u, err
}

// awaitIdle waits until the servers have neither compacted nor changed their disk use for the given
// period. It returns the resource usage at the start of that period. It calls beforeSample before
// each sample.
func (c *cluster) awaitIdle(
	ctx context.Context, period time.Duration, beforeSample func() error,
) (resourceUsage, error) {
	idleSince, err := c.readUsage()
	for previous := idleSince; err == nil && previous.sampledAt.Sub(idleSince.sampledAt) < period; {
		if err := errors.Join(beforeSample(), harness.Sleep(ctx, samplePeriod)); err != nil {
			return resourceUsage{}, err
		}

		metrics, metricsErr := c.Metrics(ctx)
		u, usageErr := c.readUsage()
		if metrics["multiraft_compaction_partitions_due"] > 0 ||
			math.Abs(u.totalDiskBytes-previous.totalDiskBytes) > idleDiskChangeBytesMax ||
			u.cleanerCPUSeconds-previous.cleanerCPUSeconds > idleCleanerCPUSecondsMax {
			idleSince = u
		}

		previous = u
		err = errors.Join(metricsErr, usageErr)
	}
	return idleSince, err
}
