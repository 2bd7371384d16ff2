package grpc

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"sync"

	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

// exitUsage is mrctl's exit code for an unknown flag.
const exitUsage = 2

var nodeIDs = []int{1, 2, 3}

// measureOnWarmCluster runs one measurement on a cluster that has had its warm-up load.
func (o options) measureOnWarmCluster(
	ctx context.Context, c *localcluster.Cluster, configIndex int, recordSize string,
) (loadResults, error) {
	switch {
	case o.measureReads:
		return o.measureReadLoad(ctx, c, "warmup")
	case o.reuseTopics:
		return o.runAppendLoad(ctx, c, configIndex, "warmup", recordSize)
	}
	return o.measureOnTemporaryTopics(ctx, c, configIndex, recordSize)
}

// waitIdle waits until the cluster is idle, so that it does not slow down the next measurement. If
// runErr, the error of the preceding run, is not nil, waitIdle returns runErr without waiting.
func waitIdle(ctx context.Context, c *localcluster.Cluster, runErr error) error {
	if runErr != nil {
		return runErr
	}
	return waitUntilIdle(ctx, c, nodeIDs)
}

// runAppendLoad runs `mrbench append` against cluster c, with the arguments for the benchmark
// configuration o.configs[configIndex].
func (o options) runAppendLoad(
	ctx context.Context, c *localcluster.Cluster, configIndex int, topicPrefix, recordSize string,
) (loadResults, error) {
	return o.runMrbenchPerTopic(ctx, c, topicPrefix, func(topic string) []string {
		return append([]string{"append"}, o.mrbenchAppendArgs(configIndex, topic, recordSize)...)
	})
}

// measureOnTemporaryTopics runs the append load on new topics and deletes them, so that disk use
// does not grow with each round.
func (o options) measureOnTemporaryTopics(
	ctx context.Context, c *localcluster.Cluster, configIndex int, recordSize string,
) (loadResults, error) {
	f, err := o.runAppendLoad(ctx, c, configIndex, "bench", recordSize)
	for i := 0; i < o.topicCount && err == nil; i++ {
		err = deleteTopic(ctx, c, fmt.Sprint("bench", i))
	}
	return f, err
}

func deleteTopic(ctx context.Context, c *localcluster.Cluster, topic string) error {
	output, err := c.MrctlCommand(ctx, "topic", "delete", topic, "--now").CombinedOutput()
	var exit *exec.ExitError

	// Older builds of mrctl have no --now flag, and always delete a topic immediately.
	if errors.As(err, &exit) && exit.ExitCode() == exitUsage {
		output, err = c.MrctlCommand(ctx, "topic", "delete", topic).CombinedOutput()
	}
	if err != nil {
		return fmt.Errorf("deleting the topic: %w: %s", err, output)
	}
	return nil
}

// measureReadLoad measures reading the topics from start to end. It sets WriteAmplification to 0 in
// the result, because any disk writes during the run are unrelated to the reads.
func (o options) measureReadLoad(
	ctx context.Context, c *localcluster.Cluster, topicPrefix string,
) (loadResults, error) {
	f, err := o.runMrbenchPerTopic(ctx, c, topicPrefix, func(topic string) []string {
		return []string{"read", "--topic", topic}
	})
	f.WriteAmplification = 0
	return f, err
}

// runMrbenchPerTopic runs one mrbench process per topic, all concurrently. It returns their
// combined results and the nodes' resource use. Each topic is named topicPrefix followed by a
// number.
func (o options) runMrbenchPerTopic(
	ctx context.Context, c *localcluster.Cluster, topicPrefix string, args func(topic string) []string,
) (loadResults, error) {
	return measureResourceUse(ctx, c, nodeIDs, o.postLoadMeasureTime, func() (loadResults, error) {
		each := make([]loadResults, o.topicCount)
		errs := make([]error, o.topicCount)
		var wg sync.WaitGroup
		for i := range each {
			args := append(args(fmt.Sprint(topicPrefix, i)), "--addr", c.ClientAddrsFlagValue(), "-o", "json")
			wg.Go(func() {
				each[i], errs[i] = runLoadGenerator(exec.CommandContext(ctx, filepath.Join(o.binDir, "mrbench"),
					args...))
			})
		}

		wg.Wait()
		return combineResults(each), errors.Join(errs...)
	})
}

// combineResults merges the results of concurrent loads. It adds up the throughput and takes the
// worst latencies.
func combineResults(results []loadResults) (combined loadResults) {
	for _, f := range results {
		combined.Records += f.Records
		combined.RecordsPerS += f.RecordsPerS
		combined.MBPerS += f.MBPerS
		combined.Latency.P50 = max(combined.Latency.P50, f.Latency.P50)
		combined.Latency.P99 = max(combined.Latency.P99, f.Latency.P99)
	}
	return combined
}
