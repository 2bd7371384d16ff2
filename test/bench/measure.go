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

// exitUsage is mrctl's exit code for an unknown flag.
const exitUsage = 2

var nodeIDs = []int{1, 2, 3}

// measureWarm runs one measurement on a cluster that has had its warm-up load.
func (o options) measureWarm(ctx context.Context, c *localcluster.Cluster, at int, size string) (trial.Figures, error) {
	switch {
	case o.read:
		return o.readBack(ctx, c, "warmup")
	case o.reuseTopics:
		return o.runAppendLoad(ctx, c, at, "warmup", size)
	}
	return o.appendAndDelete(ctx, c, at, size)
}

// waitIdle waits until the cluster is idle, so that it does not slow down the next measurement. If
// failure is not nil, waitIdle returns it immediately.
func waitIdle(ctx context.Context, c *localcluster.Cluster, failure error) error {
	if failure != nil {
		return failure
	}
	return trial.AtRest(ctx, c, nodeIDs)
}

// runAppendLoad runs the append load of the configuration with index at on cluster c.
func (o options) runAppendLoad(ctx context.Context, c *localcluster.Cluster, at int, name, size string) (trial.Figures, error) {
	return o.measure(ctx, c, name, func(topic string) []string { return append([]string{"append"}, o.loadArgs(at, topic, size)...) })
}

// appendAndDelete runs the append load on new topics and deletes them, so that disk use does not
// grow with each round.
func (o options) appendAndDelete(ctx context.Context, c *localcluster.Cluster, at int, size string) (trial.Figures, error) {
	f, err := o.runAppendLoad(ctx, c, at, "bench", size)
	for i := 0; i < o.topics && err == nil; i++ {
		err = deleteTopic(ctx, c, fmt.Sprint("bench", i))
	}
	return f, err
}

func deleteTopic(ctx context.Context, c *localcluster.Cluster, topic string) error {
	output, err := c.Ctl(ctx, "topic", "delete", topic, "--now").CombinedOutput()
	var exit *exec.ExitError
	// Older builds have no --now, and always delete immediately.
	if errors.As(err, &exit) && exit.ExitCode() == exitUsage {
		output, err = c.Ctl(ctx, "topic", "delete", topic).CombinedOutput()
	}
	if err != nil {
		return fmt.Errorf("deleting the topic: %w: %s", err, output)
	}
	return nil
}

// readBack reads whole topics. It clears WrittenPerByte, because reads do not cause a store's
// writes.
func (o options) readBack(ctx context.Context, c *localcluster.Cluster, name string) (trial.Figures, error) {
	f, err := o.measure(ctx, c, name, func(topic string) []string { return []string{"read", "--topic", topic} })
	f.WrittenPerByte = 0
	return f, err
}

// measure runs one mrbench per topic concurrently, and adds the nodes' resource use to the combined
// results. The topics are named name0, name1 and so on.
func (o options) measure(ctx context.Context, c *localcluster.Cluster, name string, args func(topic string) []string) (trial.Figures, error) {
	return trial.WithCosts(ctx, c, nodeIDs, o.settleTime, func() (trial.Figures, error) {
		each, errs := make([]trial.Figures, o.topics), make([]error, o.topics)
		var wg sync.WaitGroup
		for i := range each {
			args := append(args(fmt.Sprint(name, i)), "--addr", c.Addr(), "-o", "json")
			wg.Go(func() {
				each[i], errs[i] = trial.Load(exec.CommandContext(ctx, filepath.Join(o.binDir, "mrbench"), args...))
			})
		}
		wg.Wait()
		return combineResults(each), errors.Join(errs...)
	})
}

// combineResults merges the results of concurrent loads. It adds up the throughput and takes the
// worst latencies.
func combineResults(each []trial.Figures) (all trial.Figures) {
	for _, f := range each {
		all.Records += f.Records
		all.RecordsPerS += f.RecordsPerS
		all.MBPerS += f.MBPerS
		all.Latency.P50, all.Latency.P99 = max(all.Latency.P50, f.Latency.P50), max(all.Latency.P99, f.Latency.P99)
	}
	return all
}
