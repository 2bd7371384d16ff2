package grpc

import (
	"context"
	"fmt"
	"time"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

// writtenBytesMetric names the counter of bytes that a node's storage engine has written to disk.
// If a build lacks this metric, its write amplification is not reported.
const writtenBytesMetric = "multiraft_store_written_bytes_total"

// resourceUsageSample is the resource use of a cluster's nodes since they started.
type resourceUsageSample struct {
	harness.ResourceUsage
	writtenBytes float64 // bytes written to disk by the storage engines of all nodes
}

func sampleResourceUsage(ctx context.Context, c *localcluster.Cluster, nodes []int) (s resourceUsageSample, err error) {
	s.ResourceUsage, err = usageOfNodes(c, nodes)
	if err != nil {
		return s, err
	}
	metrics, err := c.Metrics(ctx, nodes...)
	s.writtenBytes = metrics[writtenBytesMetric]
	return s, err
}

func usageOfNodes(c *localcluster.Cluster, nodes []int) (harness.ResourceUsage, error) {
	pids := make([]int, len(nodes))
	for i, id := range nodes {
		pids[i] = c.PID(id)
	}
	return harness.ReadResourceUsage(pids)
}

// measureResourceUse calls load, and adds the nodes' CPU, memory and disk use to the returned
// results. It assumes that every node has a replica of every partition. The nodes keep writing to
// disk after the load ends, so it waits for settleTime before the final sample.
func measureResourceUse(
	ctx context.Context,
	c *localcluster.Cluster,
	nodes []int,
	settleTime time.Duration,
	load func() (loadResults, error),
) (loadResults, error) {
	before, err := sampleResourceUsage(ctx, c, nodes)
	if err != nil {
		return loadResults{}, err
	}

	f, err := load()
	if err != nil {
		return loadResults{}, err
	}

	if err := harness.Sleep(ctx, settleTime); err != nil {
		return loadResults{}, err
	}

	after, err := sampleResourceUsage(ctx, c, nodes)
	if err != nil {
		return loadResults{}, err
	}

	f.setResourceUsage(before, after, len(nodes))
	return f, nil
}

// setResourceUsage fills in the resource use of a load from the samples before and after it.
func (f *loadResults) setResourceUsage(before, after resourceUsageSample, replicas int) {
	f.MemoryMB = after.MemoryBytes / 1e6
	f.CPUMicrosPerRecord = float64((after.CPUTime - before.CPUTime).Microseconds()) / float64(f.Records)
	valueBytes := float64(f.Records) * f.MBPerS * 1e6 / f.RecordsPerS
	f.WriteAmplification = (after.writtenBytes - before.writtenBytes) / (valueBytes * float64(replicas))
}

const (
	// Nodes are idle when together they use at most idleCPUTimeMax of CPU time within
	// idleCheckInterval.
	idleCheckInterval = time.Second
	idleCPUTimeMax    = idleCheckInterval / 5
	idleWaitMax       = 2 * time.Minute
)

// waitUntilIdle waits until the nodes are idle. Background compaction in the storage engine can
// continue long after a load has ended, which would slow down the next measurement.
func waitUntilIdle(ctx context.Context, c *localcluster.Cluster, nodes []int) error {
	ctx, cancel := context.WithTimeout(ctx, idleWaitMax)
	defer cancel()

	for before := -idleCheckInterval; ; {
		now, err := usageOfNodes(c, nodes)
		if err != nil || now.CPUTime-before <= idleCPUTimeMax {
			return err
		}

		before = now.CPUTime
		if err := harness.Sleep(ctx, idleCheckInterval); err != nil {
			return fmt.Errorf("the nodes do not come to rest: %w", err)
		}
	}
}
