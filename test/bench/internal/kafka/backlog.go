package kafka

import (
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

const (
	backlogRecords     = 800_000
	backlogProduceRate = 5000 // records/s

	// diskReadFractionMin is the minimum fraction of the backlog that the servers must read from
	// disk instead of from the page cache.
	diskReadFractionMin = 0.9
)

func prepareColdBacklog(ctx context.Context, r *runner) ([]benchmarkStep, error) {
	backlog := topic{name: "backlog", partitions: defaultPartitions}
	live := topic{name: "live", partitions: defaultPartitions}
	clusters, err := r.sharedClusters(ctx, backlog, live)
	if err != nil {
		return nil, err
	}

	producers := oneKiBRecordLoad(live)
	producers.targetRecordsPerSecond = backlogProduceRate
	measure := func(ctx context.Context, c *cluster, _ scaleFactor) (metrics, error) {
		return consumeUncachedBacklog(ctx, c, backlog, producers)
	}
	return []benchmarkStep{{clusters: clusters, measure: measure}},
		fillTopic(ctx, clusters, backlog, r.scale.count(backlogRecords))
}

// consumeUncachedBacklog reads a whole topic from the disk, while the producers write to another
// topic.
func consumeUncachedBacklog(ctx context.Context, c *cluster, backlog topic, producers load) (metrics, error) {
	start, startErr := c.listOffsets(ctx, earliestOffset, backlog)
	end, endErr := c.listOffsets(ctx, latestOffset, backlog)
	evictErr := c.evictFromPageCache()
	readBefore, readErr := c.diskBytesRead()
	if err := errors.Join(startErr, endErr, evictErr, readErr); err != nil {
		return nil, err
	}

	var elapsed time.Duration
	result, err := producers.produceAndVerify(ctx, c, func() error {
		began := time.Now()
		consumer, err := c.newConsumer(start)
		if err != nil {
			return err
		}
		defer consumer.Close()

		err = consume(ctx, consumer, end.sum())
		elapsed = time.Since(began)
		return err
	})
	if err != nil {
		return nil, err
	}

	readAfter, err := c.diskBytesRead()
	if err != nil {
		return nil, err
	}

	backlogMB := float64(end.sum()) * kib / 1e6
	readMB := float64(readAfter-readBefore) / 1e6
	if readMB < diskReadFractionMin*backlogMB {
		return nil, fmt.Errorf("the servers read only %.0f of %.0f MB from the disk, so the backlog was cached; "+
			"set TMPDIR to a directory on a disk", readMB, backlogMB)
	}

	m := result.metrics()
	return metrics{
		mbPerSecond: backlogMB / elapsed.Seconds(),
		diskReadMB:  readMB,
		latencyP50:  m[latencyP50],
		latencyP99:  m[latencyP99],
	}, nil
}

// evictFromPageCache drops the servers' data files from the page cache. Other files stay cached.
func (c *cluster) evictFromPageCache() error {
	syscall.Sync() // Write dirty pages first, because the kernel evicts only clean pages.
	return c.forEachDataFile(func(path string) error {
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		return errors.Join(os.NewSyscallError("fadvise", unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED)),
			f.Close())
	})
}

// diskBytesRead returns the bytes that the servers have read from storage devices.
func (c *cluster) diskBytesRead() (total uint64, err error) {
	for _, pid := range c.PIDs {
		process, err := procfs.NewProc(pid)
		if err != nil {
			return 0, err
		}

		counters, err := process.IO()
		if err != nil {
			return 0, err
		}
		total += counters.ReadBytes
	}
	return total, nil
}
