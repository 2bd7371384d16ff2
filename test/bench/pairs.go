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

// arm is one of the things compared: the binaries of a folder, with an environment and flags for the nodes.
type arm struct {
	name, bin  string
	env, flags []string
}

// arms are the -arm flags, in order. The first is what the others are compared with.
type arms []arm

// String is part of flag.Value.
func (a *arms) String() string { return fmt.Sprint(*a) }

// Set is part of flag.Value: "name=VARIABLE=value ... folder flag ...".
func (a *arms) Set(s string) error {
	name, rest, ok := strings.Cut(s, "=")
	words, variables := strings.Fields(rest), 0
	for variables < len(words) && strings.Contains(words[variables], "=") {
		variables++
	}
	if !ok || name == "" || variables == len(words) {
		return errors.New("want name=folder, variables of the environment before the folder, and flags of multiraftd start after it")
	}
	*a = append(*a, arm{name, words[variables], words[:variables], words[variables+1:]})
	return nil
}

// counts are a number for all arms, or one for each.
type counts []int

func (c counts) of(at int) int { return c[at%len(c)] }

// String is part of flag.Value.
func (c *counts) String() string {
	return strings.ReplaceAll(strings.Trim(fmt.Sprint(*c), "[]"), " ", ",")
}

// Set is part of flag.Value.
func (c *counts) Set(s string) error {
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

// turn is one measurement of an arm.
type turn func(at int) (trial.Figures, error)

// compare lets every arm have a turn per round, in an order that moves on by one with each round, so that what changes
// on the machine meanwhile hits all alike. The load is that of the -bin folder's mrbench for all.
func compare(ctx context.Context, o options, out io.Writer) error {
	if len(o.arms) < 2 {
		return errors.New("-rounds needs two -arm at least")
	}
	if n := len(o.partitions); n != 1 && n != len(o.arms) || o.topics < 1 {
		return errors.New("-partitions needs one number, or one for each -arm, and -topics 1 at least")
	}
	for _, size := range o.sizes {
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

// compareFresh gives every turn processes and data of its own.
func compareFresh(ctx context.Context, o options, size string, out io.Writer) error {
	return rounds(o, out, func(at int) (f trial.Figures, err error) {
		err = o.withArm(ctx, at, func(c *localcluster.Cluster) error {
			f, err = o.append(ctx, c, at, "bench", size)
			return err
		})
		return f, err
	})
}

// compareWarm has the clusters of all arms running all the time. Only one at a time has something to do.
func compareWarm(ctx context.Context, o options, size string, out io.Writer) error {
	return o.withArms(ctx, nil, func(clusters []*localcluster.Cluster) error {
		for at, c := range clusters {
			_, err := o.append(ctx, c, at, "warmup", size)
			if err := rest(ctx, c, err); err != nil {
				return fmt.Errorf("%s, before the first round: %w", o.arms[at].name, err)
			}
		}
		return rounds(o, out, func(at int) (trial.Figures, error) {
			f, err := o.warmTurn(ctx, clusters[at], at, size)
			return f, rest(ctx, clusters[at], err)
		})
	})
}

func rounds(o options, out io.Writer, take turn) error {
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

// withArm runs the cluster of an arm, with new data, while f does.
func (o options) withArm(ctx context.Context, at int, f func(*localcluster.Cluster) error) (err error) {
	dir, err := os.MkdirTemp("", "multiraftd-bench-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	a := o.arms[at]
	config := localcluster.Config{Bin: a.bin, Dir: dir, Flags: a.flags, Env: a.env}
	if o.ports > 0 {
		config.Ports = o.ports + portsPerArm*at
	}
	return trial.WithCluster(ctx, config, f)
}

// withArms runs the clusters of all arms while f does. Those of the first ones run already.
func (o options) withArms(ctx context.Context, running []*localcluster.Cluster, f func([]*localcluster.Cluster) error) error {
	if len(running) == len(o.arms) {
		return f(running)
	}
	return o.withArm(ctx, len(running), func(c *localcluster.Cluster) error {
		return o.withArms(ctx, append(running, c), f)
	})
}
