package transactions

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

const (
	multiraftd   = harness.Multiraftd
	kafkaDefault = harness.Kafka
	kafkaFsync   = harness.KafkaFsync

	latencyBenchmark    = "latency"
	throughputBenchmark = "throughput"
	failoverBenchmark   = "failover"
	overheadBenchmark   = "overhead"
)

// options holds the command's flags.
type options struct {
	binDir, profileDir, baselineBinary string
	systems, benchmarks                []string

	rounds, overheadRounds, coordinatorKillCount, producerCount int
	duration, warmup                                            time.Duration
}

func (o *options) isBenchmarkSelected(part string) bool { return slices.Contains(o.benchmarks, part) }

func parseFlags(args []string) (*options, error) {
	o := new(options)
	f := harness.NewFlags("transactions", &o.binDir)
	f.Systems(&o.systems, multiraftd, kafkaDefault, kafkaFsync)
	f.List(&o.benchmarks, "parts", nil,
		"measurements to run: latency, throughput, failover, overhead (default: all, but overhead only with -baseline)",
		latencyBenchmark, throughputBenchmark, failoverBenchmark, overheadBenchmark)
	f.StringVar(&o.baselineBinary, "baseline", "", "multiraftd binary of an earlier build, for the part overhead")
	f.StringVar(&o.profileDir, "profile", "",
		"directory for CPU profiles of the multiraftd nodes, which are taken in additional runs")
	f.Rounds(&o.rounds, 6, "rounds of the parts latency and throughput")
	f.IntVar(&o.overheadRounds, "overhead-rounds", 20, "rounds of the part overhead")
	f.IntVar(&o.producerCount, "producers", 1,
		"producers in the parts throughput and overhead; each writes to all partitions")
	f.IntVar(&o.coordinatorKillCount, "kills", 5,
		"how often multiraftd's coordinator is killed; Kafka's is killed once")
	f.DurationVar(&o.duration, "duration", time.Second, "length of each measurement in a round")
	f.DurationVar(&o.warmup, "warmup", 12*time.Second,
		"length of Kafka's warm-up for the part latency; the other warm-ups take a third of it")
	if err := f.Parse(args); err != nil {
		return nil, err
	}

	if o.benchmarks == nil {
		o.benchmarks = []string{latencyBenchmark, throughputBenchmark, failoverBenchmark}
		if o.baselineBinary != "" {
			o.benchmarks = append(o.benchmarks, overheadBenchmark)
		}
	}

	switch {
	case min(o.overheadRounds, o.coordinatorKillCount) < 1 || min(o.duration, o.warmup) <= 0:
		return nil, errors.New("counts and durations must be positive")
	case o.producerCount < 1 || o.producerCount > producersMax:
		return nil, fmt.Errorf("-producers must be between 1 and %d", producersMax)
	case o.isBenchmarkSelected(overheadBenchmark) && o.baselineBinary == "":
		return nil, errors.New("the part overhead requires -baseline")
	}

	return o, nil
}

// Run runs the benchmark with the given command-line arguments.
func Run(ctx context.Context, args []string) error {
	o, err := parseFlags(args)
	if err != nil {
		return err
	}

	var r report
	if o.isBenchmarkSelected(latencyBenchmark) || o.isBenchmarkSelected(throughputBenchmark) ||
		o.isBenchmarkSelected(failoverBenchmark) {
		err = compareSystems(ctx, o, &r)
	}
	if o.isBenchmarkSelected(overheadBenchmark) {
		err = errors.Join(err, compareWithBaselineBuild(ctx, o, &r))
	}

	// A run takes minutes, so print the completed measurements even if another one failed.
	fmt.Print(r.markdown())
	return err
}

// compareSystems starts the clusters of all systems together, so that the rounds of the latency
// measurement can alternate between them. It then measures throughput and failover on one cluster
// at a time, and stops that cluster afterwards to free its disk space.
func compareSystems(ctx context.Context, o *options, r *report) error {
	var configs []harness.Config
	for _, name := range o.systems {
		configs = append(configs, harness.SystemConfig(name, o.binDir))
	}

	return withClusters(ctx, configs, func(clusters []*cluster) (err error) {
		if o.isBenchmarkSelected(latencyBenchmark) {
			if err := measureLatency(ctx, o, clusters, r); err != nil {
				return err
			}
		}

		for _, c := range clusters {
			var partErr error
			if o.isBenchmarkSelected(throughputBenchmark) {
				partErr = c.measureThroughput(ctx, o, r.resultsFor(c.Name))
			}
			if o.isBenchmarkSelected(failoverBenchmark) && partErr == nil {
				partErr = c.measureFailover(ctx, o, r.resultsFor(c.Name))
			}
			err = errors.Join(err, c.wrapWithSystemName(errors.Join(partErr, c.Close())))
		}

		return err
	})
}
