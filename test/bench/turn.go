package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"sync"

	"github.com/multiraftd/multiraftd/test/localcluster"
	"github.com/multiraftd/multiraftd/test/trial"
)

// usage is how mrctl exits that does not know a flag.
const usage = 2

var nodes = []int{1, 2, 3}

// warmTurn is one on a cluster that has had its first load.
func (o options) warmTurn(ctx context.Context, c *localcluster.Cluster, at int, size string) (trial.Figures, error) {
	switch {
	case o.read:
		return o.readBack(ctx, c, "warmup")
	case o.keep:
		return o.append(ctx, c, at, "warmup", size)
	}
	return o.appendAndDelete(ctx, c, at, size)
}

// rest leaves the machine to the next arm, unless this one has failed.
func rest(ctx context.Context, c *localcluster.Cluster, failure error) error {
	if failure != nil {
		return failure
	}
	return trial.AtRest(ctx, c, nodes)
}

// append puts the load of an arm on its cluster.
func (o options) append(ctx context.Context, c *localcluster.Cluster, at int, name, size string) (trial.Figures, error) {
	return o.measure(ctx, c, name, func(topic string) []string { return append([]string{"append"}, o.load(at, topic, size)...) })
}

// appendAndDelete does that with topics of its own, so that a comparison takes no more room with each round.
func (o options) appendAndDelete(ctx context.Context, c *localcluster.Cluster, at int, size string) (trial.Figures, error) {
	f, err := o.append(ctx, c, at, "bench", size)
	for i := 0; i < o.topics && err == nil; i++ {
		err = deleteTopic(ctx, c, fmt.Sprint("bench", i))
	}
	return f, err
}

func deleteTopic(ctx context.Context, c *localcluster.Cluster, topic string) error {
	said, err := c.Ctl(ctx, "topic", "delete", topic, "--now").CombinedOutput()
	var exit *exec.ExitError
	if errors.As(err, &exit) && exit.ExitCode() == usage { // of an earlier build, which deletes topics now whatever one says
		said, err = c.Ctl(ctx, "topic", "delete", topic).CombinedOutput()
	}
	if err != nil {
		return fmt.Errorf("deleting the topic: %w: %s", err, said)
	}
	return nil
}

// readBack reads whole topics. Whatever a store writes meanwhile is not for that.
func (o options) readBack(ctx context.Context, c *localcluster.Cluster, name string) (trial.Figures, error) {
	f, err := o.measure(ctx, c, name, func(topic string) []string { return []string{"read", "--topic", topic} })
	f.WrittenPerByte = 0
	return f, err
}

// measure runs the mrbench of the -bin folder for all topics of a name at once, and looks at what the nodes take for it.
func (o options) measure(ctx context.Context, c *localcluster.Cluster, name string, args func(topic string) []string) (trial.Figures, error) {
	return trial.WithCosts(ctx, c, nodes, o.settle, func() (trial.Figures, error) {
		each, errs := make([]trial.Figures, o.topics), make([]error, o.topics)
		var wg sync.WaitGroup
		for i := range each {
			args := append(args(fmt.Sprint(name, i)), "--addr", c.Addr(), "-o", "json")
			wg.Go(func() {
				each[i], errs[i] = trial.Load(exec.CommandContext(ctx, filepath.Join(o.bin, "mrbench"), args...))
			})
		}
		wg.Wait()
		return together(each), errors.Join(errs...)
	})
}

// together returns the figures of loads that ran at the same time. Latencies can't be added up: the worst count.
func together(each []trial.Figures) (all trial.Figures) {
	for _, f := range each {
		all.Records += f.Records
		all.RecordsPerS += f.RecordsPerS
		all.MBPerS += f.MBPerS
		all.Latency.P50, all.Latency.P99 = max(all.Latency.P50, f.Latency.P50), max(all.Latency.P99, f.Latency.P99)
	}
	return all
}
