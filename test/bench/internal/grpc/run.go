package grpc

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

const healthWaitMax = 60 * time.Second

type options struct {
	binDir                         string
	recordSizes                    []string
	partitions                     perConfigCounts
	topicCount                     int
	reuseTopics                    bool
	duration                       time.Duration
	mrbenchArgs                    []string
	rounds                         int
	configs                        comparedConfigs
	keepClustersWarm, measureReads bool
	postLoadMeasureTime            time.Duration
	basePort                       int
}

// Run runs the benchmark with the given command-line arguments.
func Run(ctx context.Context, args []string) error {
	o := options{partitions: perConfigCounts{48}}
	f := harness.NewFlags("grpc", &o.binDir)
	f.AllowArgs = true
	sizes := f.String("sizes", "16,1024", "record sizes in bytes")
	f.Var(&o.partitions, "partitions",
		"partitions of each topic; in a comparison also a number for each arm, separated by commas")
	f.IntVar(&o.topicCount, "topics", 1,
		"compare with so many topics at once, each with an mrbench of its own; latencies are the worst of them")
	f.BoolVar(&o.reuseTopics, "keep", false,
		"with -warm: reuse the topics of the first load, so that creating and deleting them is not measured")
	f.DurationVar(&o.duration, "duration", 20*time.Second, "how long to append, for each size")
	f.IntVar(&o.rounds, "rounds", 0, "compare the -arm flags in so many rounds")
	f.Var(&o.configs, "arm", "name=[VARIABLE=value ...] directory [flag ...]: "+
		"environment, binaries and flags of multiraftd start to compare; the first is the baseline; may be repeated")
	f.BoolVar(&o.keepClustersWarm, "warm", false,
		"compare clusters that all run from the first round to the last, after a load that does not count")
	f.BoolVar(&o.measureReads, "read", false, "compare how fast that first load is read; -warm is implied")
	f.DurationVar(&o.postLoadMeasureTime, "settle", 2*time.Second,
		"how long after each load what the nodes do is still counted for it")
	f.IntVar(&o.basePort, "ports", 0,
		"first of the loopback ports for the clusters that are compared, ten for each arm; 0 = free ones")
	if err := f.Parse(args); err != nil {
		return err
	}

	o.recordSizes = strings.Split(*sizes, ",")
	o.mrbenchArgs = f.Args()

	if o.rounds > 0 {
		return compareConfigs(ctx, o, os.Stdout)
	}
	return runBenchmark(ctx, o)
}

func runBenchmark(ctx context.Context, o options) (err error) {
	dir, err := os.MkdirTemp("", "multiraftd-bench-")
	if err != nil {
		return fmt.Errorf("creating a temporary directory: %w", err)
	}
	defer func() {
		if err != nil {
			fmt.Fprintln(os.Stderr, "data and logs are in", dir)
		} else {
			err = os.RemoveAll(dir)
		}
	}()

	c, err := localcluster.New(localcluster.Config{Bin: o.binDir, Dir: dir})
	if err != nil {
		return err
	}
	defer func() {
		if closed := c.Close(); err == nil {
			err = closed
		}
	}()

	if err := c.StartAll(); err != nil {
		return err
	}

	for _, size := range o.recordSizes {
		if err := benchmarkRecordSize(ctx, c, o, size); err != nil {
			return fmt.Errorf("%s B: %w", size, err)
		}
	}
	return nil
}

// benchmarkRecordSize runs mrbench for one record size, and then prints the nodes' batching
// statistics.
func benchmarkRecordSize(ctx context.Context, c *localcluster.Cluster, o options, size string) error {
	waiting, cancel := context.WithTimeout(ctx, healthWaitMax)
	defer cancel()

	if err := c.WaitHealthy(waiting); err != nil {
		return err
	}

	before, err := c.Metrics(ctx, 1, 2, 3)
	if err != nil {
		return err
	}

	args := append([]string{"append", "--addr", c.ClientAddrsFlagValue(), "--verify"},
		o.mrbenchAppendArgs(0, "bench-"+size, size)...)
	fmt.Printf("== %s B, %d partitions: mrbench %s\n", size, o.partitions.forConfig(0), strings.Join(args, " "))
	cmd := c.Command(ctx, "mrbench", args...)
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("mrbench: %w", err)
	}

	after, err := c.Metrics(ctx, 1, 2, 3)
	if err != nil {
		return err
	}

	for _, r := range batchingRatios {
		fmt.Println(r.formatDeltaRatio(before, after))
	}
	return c.UnexpectedExitError()
}

// mrbenchAppendArgs returns the arguments of `mrbench append` for the given configuration.
func (o options) mrbenchAppendArgs(configIndex int, topic, recordSize string) []string {
	return append(
		[]string{"--topic", topic, "--create", "--partitions", fmt.Sprint(o.partitions.forConfig(configIndex)),
			"--replicas", "3", "--duration", o.duration.String(), "--size", recordSize}, o.mrbenchArgs...)
}
