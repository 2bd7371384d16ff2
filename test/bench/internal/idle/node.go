package idle

import (
	"context"
	"time"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

// nodeProcess is the multiraftd process whose resource use is measured.
type nodeProcess struct {
	pid      int
	httpAddr string
}

// resourceUsage is the resource use of a node.
type resourceUsage struct {
	memoryBytes int     // resident bytes, excluding file-backed pages
	cpuCores    float64 // average number of cores in use
}

// measureResourceUsage forces a garbage collection on the node, and then measures its resource use
// for the given duration.
func (n *nodeProcess) measureResourceUsage(ctx context.Context, duration time.Duration) (u resourceUsage, err error) {
	if _, err := harness.HTTPGet(ctx, n.httpAddr, "/debug/pprof/heap?gc=1"); err != nil {
		return u, err
	}

	pids := []int{n.pid}
	began := time.Now()
	cpu, err := harness.MeasureCPU(pids, func() error { return harness.Sleep(ctx, duration) })
	if err != nil {
		return u, err
	}
	u.cpuCores = cpu.Seconds() / time.Since(began).Seconds()

	after, err := harness.ReadResourceUsage(pids)
	u.memoryBytes = int(after.MemoryBytes)
	return u, err
}
