package trial

import (
	"context"
	"fmt"
	"time"

	"github.com/multiraftd/multiraftd/test/localcluster"
)

// writtenMetric counts what a node's store has written to its disk. Builds that don't have it get no figure.
const writtenMetric = "multiraft_store_written_bytes_total"

// costs are what the nodes of a cluster have taken since they were started.
type costs struct {
	Usage
	written float64 // bytes, by all stores
}

func costsOf(ctx context.Context, c *localcluster.Cluster, nodes []int) (s costs, err error) {
	if s.Usage, err = usageOfNodes(c, nodes); err != nil {
		return s, err
	}
	metrics, err := c.Metrics(ctx, nodes...)
	s.written = metrics[writtenMetric]
	return s, err
}

func usageOfNodes(c *localcluster.Cluster, nodes []int) (Usage, error) {
	pids := make([]int, len(nodes))
	for i, id := range nodes {
		pids[i] = c.PID(id)
	}
	return UsageOf(pids)
}

// WithCosts runs a load and adds to its figures what nodes of a cluster took for it, each with a replica of everything. Stores
// go on writing after a load, which belongs to it as well: so the nodes are looked at settle after its end.
func WithCosts(ctx context.Context, c *localcluster.Cluster, nodes []int, settle time.Duration, load func() (Figures, error)) (Figures, error) {
	before, err := costsOf(ctx, c, nodes)
	if err != nil {
		return Figures{}, err
	}
	f, err := load()
	if err != nil {
		return Figures{}, err
	}
	select {
	case <-ctx.Done():
		return Figures{}, ctx.Err()
	case <-time.After(settle):
	}
	after, err := costsOf(ctx, c, nodes)
	if err != nil {
		return Figures{}, err
	}
	f.charge(before, after, len(nodes))
	return f, nil
}

// charge sets what a load has cost the nodes between two looks at them.
func (f *Figures) charge(before, after costs, replicas int) {
	f.MemoryMB = after.Memory / 1e6
	f.CPUMicros = float64((after.CPU - before.CPU).Microseconds()) / float64(f.Records)
	valueBytes := float64(f.Records) * f.MBPerS * 1e6 / f.RecordsPerS
	f.WrittenPerByte = (after.written - before.written) / (valueBytes * float64(replicas))
}

const (
	// Nodes are at rest when they have taken no more than restCPUMax within restInterval.
	restInterval = time.Second
	restCPUMax   = restInterval / 5
	restWaitMax  = 2 * time.Minute
)

// AtRest waits until nodes have nothing more to do. A store may compact for longer than its load took, at the cost of whoever is
// measured next.
func AtRest(ctx context.Context, c *localcluster.Cluster, nodes []int) error {
	ctx, cancel := context.WithTimeout(ctx, restWaitMax)
	defer cancel()
	for before := -restInterval; ; {
		now, err := usageOfNodes(c, nodes)
		if err != nil || now.CPU-before <= restCPUMax {
			return err
		}
		before = now.CPU
		select {
		case <-ctx.Done():
			return fmt.Errorf("the nodes do not come to rest: %w", ctx.Err())
		case <-time.After(restInterval):
		}
	}
}
