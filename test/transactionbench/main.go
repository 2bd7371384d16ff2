package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/multiraftd/multiraftd/test/kafkabench"
)

const (
	multiraftd   = "multiraftd"
	kafkaDefault = "kafka"
	kafkaFsync   = "kafka-fsync"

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
	f := flag.NewFlagSet("transactionbench", flag.ExitOnError)
	systems := f.String("systems", "multiraftd,kafka,kafka-fsync", "systems to measure")
	parts := f.String("parts", "",
		"measurements to run: latency, throughput, failover, overhead (default: all, but overhead only with -baseline)")
	f.StringVar(&o.binDir, "bin", "bin", "directory of multiraftd and mrctl, with Kafka's JAR files in kafka/server")
	f.StringVar(&o.baselineBinary, "baseline", "", "multiraftd binary of an earlier build, for the part overhead")
	f.StringVar(&o.profileDir, "profile", "",
		"directory for CPU profiles of the multiraftd nodes, which are taken in additional runs")
	f.IntVar(&o.rounds, "rounds", 6, "rounds of the parts latency and throughput")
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

	o.systems, o.benchmarks = strings.Split(*systems, ","), strings.Split(*parts, ",")
	if *parts == "" {
		o.benchmarks = []string{latencyBenchmark, throughputBenchmark, failoverBenchmark}
		if o.baselineBinary != "" {
			o.benchmarks = append(o.benchmarks, overheadBenchmark)
		}
	}

	switch {
	case f.NArg() > 0:
		return nil, fmt.Errorf("unexpected argument %q", f.Arg(0))
	case min(o.rounds, o.overheadRounds, o.coordinatorKillCount) < 1 || min(o.duration, o.warmup) <= 0:
		return nil, errors.New("counts and durations must be positive")
	case o.producerCount < 1 || o.producerCount > producersMax:
		return nil, fmt.Errorf("-producers must be between 1 and %d", producersMax)
	case o.isBenchmarkSelected(overheadBenchmark) && o.baselineBinary == "":
		return nil, errors.New("the part overhead requires -baseline")
	}

	return o, errors.Join(kafkabench.CheckChoices("-systems", o.systems, multiraftd, kafkaDefault, kafkaFsync),
		kafkabench.CheckChoices("-parts", o.benchmarks, latencyBenchmark, throughputBenchmark, failoverBenchmark,
			overheadBenchmark))
}

func main() {
	log.SetFlags(log.Ltime)
	o, err := parseFlags(os.Args[1:])
	if err != nil {
		log.Fatal(err)
	}

	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	var r report
	if o.isBenchmarkSelected(latencyBenchmark) || o.isBenchmarkSelected(throughputBenchmark) ||
		o.isBenchmarkSelected(failoverBenchmark) {
		err = compareSystems(ctx, o, &r)
	}
	if o.isBenchmarkSelected(overheadBenchmark) {
		err = errors.Join(err, compareWithBaselineBuild(ctx, o, &r))
	}

	stop()
	// A run takes minutes, so print the completed measurements even if another one failed.
	fmt.Print(r.markdown())
	if err != nil {
		log.Fatal(err)
	}
}

// compareSystems starts the clusters of all systems together, so that the rounds of the latency
// measurement can alternate between them. It then measures throughput and failover on one cluster
// at a time, and stops that cluster afterwards to free its disk space.
func compareSystems(ctx context.Context, o *options, r *report) error {
	var configs []kafkabench.Config
	for _, name := range o.systems {
		config := kafkabench.Config{
			Name:           name,
			BinDir:         o.binDir,
			UseApacheKafka: name != multiraftd,
			KafkaSettings:  []string{"min.insync.replicas=2"},
		}

		if name == kafkaFsync {
			config.KafkaSettings = append(config.KafkaSettings, "log.flush.interval.messages=1")
		}
		configs = append(configs, config)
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
