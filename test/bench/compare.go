package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"

	"github.com/multiraftd/multiraftd/test/localcluster"
	"github.com/multiraftd/multiraftd/test/trial"
)

const portsPerArm = 10

// benchConfig is one configuration in a comparison, given by an -arm flag: a directory of binaries,
// with an environment and flags for the nodes.
type benchConfig struct {
	name, binDir string
	env, flags   []string
}

// benchConfigs holds the configurations from the -arm flags in order. The first is the baseline.
type benchConfigs []benchConfig

// String implements flag.Value.
func (a *benchConfigs) String() string { return fmt.Sprint(*a) }

// Set implements flag.Value. It parses "name=[VARIABLE=value ...] directory [flag ...]".
func (a *benchConfigs) Set(s string) error {
	name, rest, ok := strings.Cut(s, "=")
	words, variables := strings.Fields(rest), 0
	for variables < len(words) && strings.Contains(words[variables], "=") {
		variables++
	}
	if !ok || name == "" || variables == len(words) {
		return errors.New("want name=[VARIABLE=value ...] directory [flag ...], with flags for multiraftd start")
	}
	*a = append(*a, benchConfig{name, words[variables], words[:variables], words[variables+1:]})
	return nil
}

// armCounts holds either one number for all compared configurations (arms) or one number for each.
type armCounts []int

func (c armCounts) forArm(at int) int { return c[at%len(c)] }

// String implements flag.Value.
func (c *armCounts) String() string {
	return strings.ReplaceAll(strings.Trim(fmt.Sprint(*c), "[]"), " ", ",")
}

// Set implements flag.Value.
func (c *armCounts) Set(s string) error {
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
type measureFunc func(at int) (trial.Figures, error)

// compare runs every configuration (-arm flag) once per round. The order rotates, so that changes
// in the machine's speed affect all equally. All use the mrbench in the -bin directory.
func compare(ctx context.Context, o options, out io.Writer) error {
	if len(o.arms) < 2 {
		return errors.New("-rounds needs two -arm at least")
	}
	if n := len(o.partitions); n != 1 && n != len(o.arms) || o.topics < 1 {
		return errors.New("-partitions needs one number, or one for each -arm, and -topics 1 at least")
	}
	for _, size := range o.recordSizes {
		fmt.Fprintf(out, "== %s B, %d x %v partitions, %v each, %d rounds\n", size, o.topics, &o.partitions, o.duration, o.rounds)
		each := compareFresh
		if o.warm || o.read {
			each = compareWarm
		}
		if err := each(ctx, o, size, out); err != nil {
			return err
		}
	}
	return nil
}

// compareFresh starts a new cluster with empty data for every run.
func compareFresh(ctx context.Context, o options, size string, out io.Writer) error {
	return runRounds(o, out, func(at int) (f trial.Figures, err error) {
		err = o.withArm(ctx, at, func(c *localcluster.Cluster) error {
			f, err = o.runAppendLoad(ctx, c, at, "bench", size)
			return err
		})
		return f, err
	})
}

// compareWarm keeps the clusters of all compared configurations running, and loads one at a time.
func compareWarm(ctx context.Context, o options, size string, out io.Writer) error {
	return o.withArms(ctx, nil, func(clusters []*localcluster.Cluster) error {
		for at, c := range clusters {
			_, err := o.runAppendLoad(ctx, c, at, "warmup", size)
			if err := waitIdle(ctx, c, err); err != nil {
				return fmt.Errorf("%s, before the first round: %w", o.arms[at].name, err)
			}
		}
		return runRounds(o, out, func(at int) (trial.Figures, error) {
			f, err := o.measureWarm(ctx, clusters[at], at, size)
			return f, waitIdle(ctx, clusters[at], err)
		})
	})
}

func runRounds(o options, out io.Writer, take measureFunc) error {
	t := newTable(o.arms)
	err := trial.Rounds(o.rounds, len(o.arms), func(round, at int) error {
		f, err := take(at)
		if err != nil {
			return fmt.Errorf("%s, round %d: %w", o.arms[at].name, round+1, err)
		}
		t.add(at, f)
		fmt.Fprintf(out, "%3d  %s %.0f records/s\n", round+1, o.arms[at].name, f.RecordsPerS)
		return nil
	})
	if err != nil {
		return err
	}
	return t.print(out)
}

// withArm starts a new cluster for the configuration with index at, calls f, and removes the
// cluster.
func (o options) withArm(ctx context.Context, at int, f func(*localcluster.Cluster) error) (err error) {
	dir, err := os.MkdirTemp("", "multiraftd-bench-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	a := o.arms[at]
	config := localcluster.Config{Bin: a.binDir, Dir: dir, Flags: a.flags, Env: a.env}
	if o.basePort > 0 {
		config.Ports = o.basePort + portsPerArm*at
	}
	return trial.WithCluster(ctx, config, f)
}

// withArms recursively starts a cluster for each compared configuration and calls f. running holds
// the clusters that have been started so far.
func (o options) withArms(ctx context.Context, running []*localcluster.Cluster, f func([]*localcluster.Cluster) error) error {
	if len(running) == len(o.arms) {
		return f(running)
	}
	return o.withArm(ctx, len(running), func(c *localcluster.Cluster) error {
		return o.withArms(ctx, append(running, c), f)
	})
}
