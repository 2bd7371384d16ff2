package grpc

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

const portsPerCluster = 10

// comparedConfig is one configuration in a comparison, given by an -arm flag: a directory of
// binaries, with an environment and flags for the nodes.
type comparedConfig struct {
	name, binDir string
	env, flags   []string
}

// comparedConfigs holds the configurations from the -arm flags in order. The first is the baseline.
type comparedConfigs []comparedConfig

// String implements flag.Value.
func (a *comparedConfigs) String() string { return fmt.Sprint(*a) }

// Set implements flag.Value. It parses "name=[VARIABLE=value ...] directory [flag ...]".
func (a *comparedConfigs) Set(s string) error {
	name, rest, ok := strings.Cut(s, "=")
	words := strings.Fields(rest)
	variables := 0
	for variables < len(words) && strings.Contains(words[variables], "=") {
		variables++
	}

	if !ok || name == "" || variables == len(words) {
		return errors.New("want name=[VARIABLE=value ...] directory [flag ...], with flags for multiraftd start")
	}

	*a = append(*a, comparedConfig{name, words[variables], words[:variables], words[variables+1:]})
	return nil
}

// perConfigCounts is a flag value with one number for each compared configuration, or a single
// number that applies to all of them.
type perConfigCounts []int

func (c perConfigCounts) forConfig(configIndex int) int { return c[configIndex%len(c)] }

// String implements flag.Value.
func (c *perConfigCounts) String() string {
	return strings.ReplaceAll(strings.Trim(fmt.Sprint(*c), "[]"), " ", ",")
}

// Set implements flag.Value.
func (c *perConfigCounts) Set(s string) error {
	*c = nil
	for word := range strings.SplitSeq(s, ",") {
		n, err := strconv.Atoi(strings.TrimSpace(word))
		if err != nil {
			return errors.New("want numbers, separated by commas")
		}
		*c = append(*c, n)
	}
	return nil
}

// measureFunc runs one measurement of the configuration with the given index.
type measureFunc func(at int) (loadResults, error)

// compareConfigs benchmarks every configuration (-arm flag) once per round. The order rotates, so
// that changes in the machine's speed affect all configurations equally. Every run uses the mrbench
// binary in the -bin directory.
func compareConfigs(ctx context.Context, o options, out io.Writer) error {
	if len(o.configs) < 2 {
		return errors.New("-rounds needs two -arm at least")
	}
	if n := len(o.partitions); n != 1 && n != len(o.configs) || o.topicCount < 1 {
		return errors.New("-partitions needs one number, or one for each -arm, and -topics 1 at least")
	}

	for _, size := range o.recordSizes {
		fmt.Fprintf(out, "== %s B, %d x %v partitions, %v each, %d rounds\n",
			size, o.topicCount, &o.partitions, o.duration, o.rounds)
		each := compareOnFreshClusters
		if o.keepClustersWarm || o.measureReads {
			each = compareOnWarmClusters
		}
		if err := each(ctx, o, size, out); err != nil {
			return err
		}
	}

	return nil
}

// compareOnFreshClusters compares benchmark configurations, and starts a new cluster with empty
// data for every measurement.
func compareOnFreshClusters(ctx context.Context, o options, recordSize string, out io.Writer) error {
	return runComparisonRounds(o, out, func(configIndex int) (f loadResults, err error) {
		err = o.withCluster(ctx, configIndex, func(c *localcluster.Cluster) error {
			f, err = o.runAppendLoad(ctx, c, configIndex, "bench", recordSize)
			return err
		})
		return f, err
	})
}

// compareOnWarmClusters compares benchmark configurations on clusters that have been warmed up.
// Each configuration has its own cluster, which keeps running through all rounds. Only one cluster
// is under load at a time.
func compareOnWarmClusters(ctx context.Context, o options, recordSize string, out io.Writer) error {
	return o.withAllClusters(ctx, nil, func(clusters []*localcluster.Cluster) error {
		for configIndex, c := range clusters {
			_, err := o.runAppendLoad(ctx, c, configIndex, "warmup", recordSize)
			if err := waitIdle(ctx, c, err); err != nil {
				return fmt.Errorf("%s, before the first round: %w", o.configs[configIndex].name, err)
			}
		}

		return runComparisonRounds(o, out, func(configIndex int) (loadResults, error) {
			f, err := o.measureOnWarmCluster(ctx, clusters[configIndex], configIndex, recordSize)
			return f, waitIdle(ctx, clusters[configIndex], err)
		})
	})
}

func runComparisonRounds(o options, out io.Writer, measure measureFunc) error {
	t := newComparisonTable(o.configs)
	err := harness.RunInRotatingOrder(o.rounds, len(o.configs), func(round, configIndex int) error {
		f, err := measure(configIndex)
		if err != nil {
			return fmt.Errorf("%s, round %d: %w", o.configs[configIndex].name, round+1, err)
		}
		t.addResult(configIndex, f)
		fmt.Fprintf(out, "%3d  %s %.0f records/s\n", round+1, o.configs[configIndex].name, f.RecordsPerS)
		return nil
	})
	if err != nil {
		return err
	}

	_, err = io.WriteString(out, t.markdown())
	return err
}

// withCluster starts a new cluster for the benchmark configuration o.configs[configIndex], calls f,
// and removes the cluster.
func (o options) withCluster(ctx context.Context, configIndex int, f func(*localcluster.Cluster) error) error {
	a := o.configs[configIndex]
	config := localcluster.Config{Bin: a.binDir, Flags: a.flags, Env: a.env}
	if o.basePort > 0 {
		config.BasePort = o.basePort + portsPerCluster*configIndex
	}
	return harness.WithNodes(ctx, config, f)
}

// withAllClusters recursively starts a cluster for each compared configuration and calls f. running
// holds the clusters that have been started so far.
func (o options) withAllClusters(
	ctx context.Context, running []*localcluster.Cluster, f func([]*localcluster.Cluster) error,
) error {
	if len(running) == len(o.configs) {
		return f(running)
	}
	return o.withCluster(ctx, len(running), func(c *localcluster.Cluster) error {
		return o.withAllClusters(ctx, append(running, c), f)
	})
}
