package registry

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

const restartTimeout = time.Minute

// Run runs the benchmark with the given command-line arguments.
func Run(ctx context.Context, args []string) error {
	var config localcluster.Config
	f := harness.NewFlags("registry", &config.Bin)
	count := f.Int("schemas", 10_000, "number of schemas")
	f.Short("-schemas=500")
	if err := f.Parse(args); err != nil {
		return err
	}
	if *count < 1 {
		return errors.New("-schemas must be positive")
	}

	return harness.WithNodes(ctx, config, func(c *localcluster.Cluster) error { return measure(ctx, c, *count) })
}

func measure(ctx context.Context, c *localcluster.Cluster, count int) error {
	registrations, err := measureLatencies(ctx, c, count, register)
	if err != nil {
		return err
	}

	lookups, err := measureLatencies(ctx, c, count, lookUp)
	if err != nil {
		return err
	}

	loadTime, loadBytes, err := measureLoad(ctx, c, count)
	if err != nil {
		return err
	}

	var table harness.Table
	table.AddUpperLimitGoal("Lookup by ID, p99 (ms)", 1, lookups[count*99/100])
	table.AddUpperLimitGoal("Registration, p99 (ms)", 20, registrations[count*99/100])
	table.AddUpperLimitGoal("Load time (s)", 1, loadTime.Seconds())
	table.AddUpperLimitGoal("Load memory (MB)", 50, loadBytes/1e6)

	title := fmt.Sprintf("%d schemas of %d bytes; median lookup %.2f ms, median registration %.2f ms",
		count, len(schemaText(0)), lookups[count/2], registrations[count/2])
	fmt.Print(table.Markdown(title, "Measurement", "Goal", "Result", "Met"))
	return nil
}

// measureLatencies runs an operation for each schema. It returns sorted latencies in milliseconds.
func measureLatencies(ctx context.Context, c *localcluster.Cluster, count int, run operation) ([]float64, error) {
	latencies := make([]float64, count)
	for i := range count {
		latency, err := run(ctx, c.HTTPAddr(1+i%harness.ServerCount), i)
		if err != nil {
			return nil, err
		}

		latencies[i] = latency.Seconds() * 1000
	}

	slices.Sort(latencies)
	return latencies, nil
}

// measureLoad restarts the nodes, and returns the highest cost of a node's first request.
func measureLoad(
	ctx context.Context, c *localcluster.Cluster, count int,
) (slowest time.Duration, bytes float64, err error) {
	ctx, cancel := context.WithTimeout(ctx, restartTimeout)
	defer cancel()

	err = errors.Join(c.KillAll(), c.StartAll(), c.WaitHealthy(ctx))
	if err != nil {
		return 0, 0, err
	}

	for node := 1; node <= harness.ServerCount; node++ {
		before, beforeErr := harness.ReadResourceUsage([]int{c.PID(node)})
		latency, lookupErr := lookUp(ctx, c.HTTPAddr(node), count-1)
		after, afterErr := harness.ReadResourceUsage([]int{c.PID(node)})
		if err := errors.Join(beforeErr, lookupErr, afterErr); err != nil {
			return 0, 0, err
		}

		slowest = max(slowest, latency)
		bytes = max(bytes, after.MemoryBytes-before.MemoryBytes)
	}
	return slowest, bytes, nil
}
