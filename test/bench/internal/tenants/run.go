package tenants

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

type options struct {
	loops    []string
	clients  int
	duration time.Duration
}

// Run runs the benchmark with the given command-line arguments.
func Run(ctx context.Context, args []string) error {
	var o options
	var binDir string
	var systems, all []string
	for _, l := range loops {
		all = append(all, l.name)
	}

	f := harness.NewFlags("tenants", &binDir)
	f.Systems(&systems, harness.Multiraftd, harness.Kafka)
	f.List(&o.loops, "loops", all, "loops of the careless tenant", all...)
	f.IntVar(&o.clients, "clients", 32, "clients of the careless tenant")
	f.DurationVar(&o.duration, "duration", 20*time.Second, "length of each run")
	if err := f.Parse(args); err != nil {
		return err
	}

	for _, system := range systems {
		config := harness.SystemConfig(system, binDir)
		config.TLS = true
		table, err := harness.MeasureOnNewCluster(ctx, config, func(c *harness.Cluster) (*harness.Table, error) {
			return measureSystem(ctx, c, o)
		})
		if err != nil {
			return err
		}

		fmt.Print(table.Markdown(system, "Loop", "Quotas", "Steady p99, ms", "Ratio to quiet", "Loops per second",
			"Failed loops per second", "First in mrctl top after, s"))
	}
	return nil
}

func measureSystem(ctx context.Context, c *harness.Cluster, o options) (*harness.Table, error) {
	b, err := newBench(ctx, c, o)
	if err != nil {
		return nil, err
	}
	defer b.close()

	// The first run warms up the JVM.
	var quiet float64
	for range 2 {
		if quiet, err = b.steadyP99Millis(ctx); err != nil {
			return nil, err
		}
	}

	table := new(harness.Table)
	table.Add("none", "no", harness.FormatNumber(quiet), "1", "", "", "")
	for _, l := range loops {
		if !slices.Contains(o.loops, l.name) {
			continue
		}

		// The run without quotas comes second, because it can leave work behind.
		for _, hasQuotas := range []bool{true, false} {
			r, err := b.measureLoop(ctx, l, hasQuotas)
			if err != nil {
				return nil, fmt.Errorf("loop %s: %w", l.name, err)
			}

			c.Logf("%s, quotas %v: %+v", l.name, hasQuotas, r)
			table.Add(l.name, harness.YesOrNo(hasQuotas), harness.FormatNumber(r.p99Millis),
				harness.FormatNumber(r.p99Millis/quiet), harness.FormatNumber(r.loopRate),
				harness.FormatNumber(r.failureRate), r.namedAfter)
		}
	}
	return table, nil
}
