package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/multiraftd/multiraftd/test/kafkabench"
	"github.com/multiraftd/multiraftd/test/trial"
)

const (
	samplePeriod = 250 * time.Millisecond
	// kafkaCleanerThread is the name of Kafka's log cleaner threads as /proc shows it:
	// "kafka-log-cleaner-thread-N", cut to 15 bytes and in parentheses.
	kafkaCleanerThread = "(kafka-log-clean)"
	clockTicksPerSec   = 100 // USER_HZ, the unit of CPU times in /proc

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
		for samplerErr == nil && kafkabench.Sleep(ctx, samplePeriod) == nil {
			samplerErr = d.sample(dirs, bytesMax)
		}
	})

	err := f(ctx)
	cancel()
	wg.Wait()
	return errors.Join(samplerErr, err)
}

func (d *diskSampler) sample(dirs []string, bytesMax float64) error {
	largest, total, err := diskUse(dirs)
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

// diskUse returns the disk space used by the largest of the directories, and by all of them
// together. It leaves out multiraftd's placeholder file "reserve", which holds no data, and the
// segments that Kafka is about to delete.
func diskUse(dirs []string) (largest, total float64, err error) {
	for _, dir := range dirs {
		var bytes float64
		err := filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
			if errors.Is(err, fs.ErrNotExist) {
				return nil // The server has deleted the file during the walk.
			}
			if err == nil && info.Name() != "reserve" && !strings.HasSuffix(info.Name(), ".deleted") {
				bytes += float64(info.Sys().(*syscall.Stat_t).Blocks) * 512
			}
			return err
		})
		if err != nil {
			return 0, 0, err
		}

		largest = max(largest, bytes)
		total = total + bytes
	}
	return largest, total, nil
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
	processes, err := trial.ReadResourceUsage(c.PIDs)
	if err != nil {
		return u, err
	}

	u = resourceUsage{sampledAt: time.Now(), cpuSeconds: processes.CPUTime.Seconds(), cleanerCPUSeconds: math.NaN()}
	if c.Name == apacheKafka {
		u.cleanerCPUSeconds, err = threadCPUSeconds(c.PIDs, kafkaCleanerThread)
		if err != nil {
			return u, err
		}
	}

	u.largestReplicaBytes, u.totalDiskBytes, err = diskUse(c.DataDirs)
	return u, err
}

// threadCPUSeconds returns the total CPU time of the processes' threads that have the given name.
// The name must include the parentheses that surround it in /proc/PID/task/TID/stat.
func threadCPUSeconds(pids []int, name string) (seconds float64, err error) {
	for _, pid := range pids {
		files, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid))
		if err != nil {
			return 0, err
		}

		found := false
		for _, file := range files {
			stat, err := os.ReadFile(file)
			if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ESRCH) {
				continue // The thread has exited.
			} else if err != nil {
				return 0, err
			}

			if _, rest, ok := strings.Cut(string(stat), name); ok {
				// The user and system times are fields 12 and 13 after the name.
				var user, system float64
				if _, err := fmt.Sscan(strings.Join(strings.Fields(rest)[11:13], " "), &user, &system); err != nil {
					return 0, fmt.Errorf("reading %s: %w", file, err)
				}
				seconds = seconds + (user+system)/clockTicksPerSec
				found = true
			}
		}

		if !found {
			return 0, fmt.Errorf("process %d has no thread named %s", pid, name)
		}
	}
	return seconds, nil
}

// peakResidentBytes returns the highest resident memory that any of the processes has had.
func peakResidentBytes(pids []int) (float64, error) {
	kib := make([]float64, len(pids))
	for i, pid := range pids {
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
		if err != nil {
			return 0, err
		}

		// A missing field leaves rest empty, and Sscan below then fails.
		_, rest, _ := strings.Cut(string(status), "VmHWM:")
		if _, err := fmt.Sscan(rest, &kib[i]); err != nil {
			return 0, fmt.Errorf("reading the peak memory of process %d: %w", pid, err)
		}
	}
	return slices.Max(kib) * 1024, nil
}

// awaitIdle waits until the servers have neither compacted nor changed their disk use for the given
// period. It returns the resource usage at the start of that period. It calls beforeSample before
// each sample.
func (c *cluster) awaitIdle(
	ctx context.Context, period time.Duration, beforeSample func() error,
) (resourceUsage, error) {
	idleSince, err := c.readUsage()
	for previous := idleSince; err == nil && previous.sampledAt.Sub(idleSince.sampledAt) < period; {
		if err := errors.Join(beforeSample(), kafkabench.Sleep(ctx, samplePeriod)); err != nil {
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
