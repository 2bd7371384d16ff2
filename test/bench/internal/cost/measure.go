package cost

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

// result holds the results of one run.
type result struct {
	// units is the divisor of the totals: the number of batches or, for idle nodes, the seconds
	// times the number of nodes.
	units float64
	// values holds the results by row name. A value that the system does not report is absent.
	values map[string]float64
}

// These row names identify the values that are not read from a metric.
const (
	cpuMicros        = "CPU, µs"
	kernelMicros     = "CPU in the kernel, µs"
	cpuCores         = "CPU, cores"
	contextSwitches  = "Context switches"
	batchesPerSecond = "Batches/s"
	p50Millis        = "Request latency p50, ms"
	p99Millis        = "Request latency p99, ms"
)

// add records totals, divided by the units.
func (r *result) add(totals map[string]float64) {
	for name, total := range totals { // The order does not matter, because the names differ.
		r.values[name] = total / r.units
	}
}

// String returns the summary for the progress log.
func (r result) String() string {
	if cores, isIdle := r.values[cpuCores]; isIdle {
		return fmt.Sprintf("%.4f cores per node", cores)
	}
	return fmt.Sprintf("%.0f µs of CPU per batch, %.0f batches/s", r.values[cpuMicros], r.values[batchesPerSecond])
}

// measureLoad sends batches, and returns what the processes spent on each.
func measureLoad(pids []int, l *load, batches int) (result, error) {
	var latencies []time.Duration
	u, err := measureUsage(pids, func() (err error) {
		latencies, err = l.run(batches)
		return err
	})
	if err != nil {
		return result{}, err
	}
	return loadResult(u, latencies, l.workload.batchesPerRequest), nil
}

func loadResult(u usage, latencies []time.Duration, batchesPerRequest int) result {
	slices.Sort(latencies)
	batches := float64(len(latencies) * batchesPerRequest)
	r := result{units: batches, values: map[string]float64{
		batchesPerSecond: batches / u.elapsed.Seconds(),
		p50Millis:        latencies[len(latencies)/2].Seconds() * 1e3,
		p99Millis:        latencies[len(latencies)*99/100].Seconds() * 1e3,
	}}

	r.add(map[string]float64{
		cpuMicros:       u.cpu.Seconds() * 1e6,
		kernelMicros:    u.kernel.Seconds() * 1e6,
		contextSwitches: float64(u.switches),
	})
	return r
}

// measureIdle waits for the given time, and returns what each process spent per second.
func measureIdle(ctx context.Context, pids []int, duration time.Duration) (result, error) {
	u, err := measureUsage(pids, func() error { return harness.Sleep(ctx, duration) })
	if err != nil {
		return result{}, err
	}
	return idleResult(u, len(pids)), nil
}

func idleResult(u usage, nodes int) result {
	r := result{units: u.elapsed.Seconds() * float64(nodes), values: make(map[string]float64)}
	r.add(map[string]float64{cpuCores: u.cpu.Seconds(), contextSwitches: float64(u.switches)})
	return r
}
