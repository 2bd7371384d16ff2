package cost

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

// Run runs the benchmark with the given command-line arguments.
func Run(ctx context.Context, args []string) error {
	o, err := parseFlags(args)
	if err != nil {
		return err
	}
	return compareSystems(ctx, o, os.Stdout)
}

// compareSystems runs all workloads and prints a table for each.
func compareSystems(ctx context.Context, o *options, out io.Writer) (failures error) {
	for _, w := range o.workloads {
		all, err := runRounds(ctx, o, w)
		fmt.Fprint(out, markdown(w, all))

		if err == nil && o.profileDir != "" {
			err = saveProfiles(ctx, o, w)
		}
		if err != nil {
			failures = errors.Join(failures, fmt.Errorf("workload %s: %w", w.name, err))
		}
		if ctx.Err() != nil {
			break
		}
	}
	return failures
}

// runRounds returns the results of the builds, followed by those of the floor if it runs.
func runRounds(ctx context.Context, o *options, w workload) ([]harness.Series[result], error) {
	var names []string
	for _, b := range o.builds {
		names = append(names, b.name)
	}
	if w.floorBatches > 0 {
		names = append(names, floorName)
	}

	return harness.RunRounds(ctx, o.rounds, names, func(arm int) (*result, error) {
		if names[arm] == floorName {
			return measureFloor(ctx, w)
		}

		config := o.clusterConfig(o.builds[arm])
		return harness.MeasureOnNewCluster(ctx, config, func(c *harness.Cluster) (*result, error) {
			return measureNodes(ctx, c, w)
		})
	})
}
