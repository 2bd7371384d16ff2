package restarts

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

const (
	topic               = "restarts"
	partitionsPerMember = 2
	produceInterval     = 50 * time.Millisecond // time between two records of a partition
	measurementTimeout  = 5 * time.Minute
)

// protocol is a consumer group rebalance protocol.
type protocol struct {
	name                 string
	serverSideAssignment bool          // use server-side assignment (KIP-848)
	heartbeatInterval    time.Duration // 0 means franz-go's default
}

// protocols lists the consumer group rebalance protocols to compare. The consumers use franz-go,
// with default settings apart from the protocol.
var protocols = []protocol{
	{name: "classic, cooperative-sticky"},
	{name: "classic, cooperative-sticky, a heartbeat every 300 ms", heartbeatInterval: 300 * time.Millisecond},
	{name: "consumer (KIP-848)", serverSideAssignment: true},
}

// options describes one measurement.
type options struct {
	protocol
	addrs       []string
	memberCount int
	partitions  int
}

// Run runs the benchmark with the given command-line arguments.
func Run(ctx context.Context, args []string) error {
	var binDir string
	var systems []string
	var rounds int
	f := harness.NewFlags("restarts", &binDir)
	f.Systems(&systems, harness.Multiraftd, harness.Kafka)
	f.Rounds(&rounds, 3, "rounds per protocol and system")
	members := f.Int("members", 50, "members of the consumer group")
	if err := f.Parse(args); err != nil {
		return err
	}
	if *members < 1 {
		return errors.New("-members must be positive")
	}

	var names []string
	for _, p := range protocols {
		for _, system := range systems {
			names = append(names, system+": "+p.name)
		}
	}

	all, err := harness.RunRounds(ctx, rounds, names, func(arm int) (*restartReport, error) {
		config := harness.SystemConfig(systems[arm%len(systems)], binDir)
		return harness.MeasureOnNewCluster(ctx, config, func(c *harness.Cluster) (*restartReport, error) {
			return measureRollingRestart(ctx, options{
				protocol:    protocols[arm/len(systems)],
				addrs:       c.Brokers,
				memberCount: *members,
				partitions:  partitionsPerMember * *members,
			})
		})
	})

	title := fmt.Sprintf("%d members, %d partitions; medians of %d rounds",
		*members, partitionsPerMember**members, rounds)
	fmt.Print(markdown(title, all))
	return err
}

func markdown(title string, all []harness.Series[restartReport]) string {
	var table harness.Table
	for _, s := range all {
		table.Add(s.Label(),
			s.FormatMedian(func(r *restartReport) float64 { return r.FirstRecordMillis }),
			s.FormatMedian(func(r *restartReport) float64 { return r.RestartSeconds }),
			s.FormatMedian(func(r *restartReport) float64 { return r.LatencyP50Millis }),
			s.FormatMedian(func(r *restartReport) float64 { return r.LatencyP99Millis }),
			s.FormatMedian(func(r *restartReport) float64 { return r.LatencyMaxMillis }),
			s.FormatMedian(func(r *restartReport) float64 { return float64(r.DuplicateRecords) }))
	}

	return table.Markdown(title, "System and protocol", "First record, ms", "Time to restart all members, s",
		"Latency p50, ms", "p99, ms", "Maximum, ms", "Records read twice")
}

// measureRollingRestart performs a rolling restart of a consumer group under load.
func measureRollingRestart(ctx context.Context, o options) (*restartReport, error) {
	ctx, cancel := context.WithTimeout(ctx, measurementTimeout)
	defer cancel()

	admin, err := kgo.NewClient(kgo.SeedBrokers(o.addrs...), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.DefaultProduceTopic(topic))
	if err != nil {
		return nil, err
	}
	defer admin.Close()

	if _, err := harness.CreateTopic(ctx, admin, topic, o.partitions); err != nil {
		return nil, err
	}

	s := &timestampProducer{cl: admin, partitions: o.partitions}
	if err := s.awaitPartitionsWritable(ctx); err != nil {
		return nil, err
	}

	r := &consumerGroup{options: o, tracker: newReadTracker(o.partitions)}
	if err := r.warmUpGroupCoordinator(ctx); err != nil {
		return nil, err
	}

	producing, stop := context.WithCancel(ctx)
	var ended = make(chan error, 1)
	go func() { ended <- s.producePeriodically(producing) }()
	f, err := r.rollingRestart(ctx)
	stop()
	return f, errors.Join(err, <-ended, r.close())
}
