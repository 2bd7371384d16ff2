package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/test/tools/peers/driver"
)

const (
	replicationFactor = 3
	topic             = "restarts"
)

// options are the flags.
type options struct {
	addrs                []string
	memberCount          int
	partitions           int
	produceInterval      time.Duration // time between two records of a partition
	serverSideAssignment bool          // use server-side assignment (KIP-848)
	heartbeatInterval    time.Duration // 0 means franz-go's default
	timeout              time.Duration
}

func main() {
	o := parseFlags()
	ctx, cancel := context.WithTimeout(context.Background(), o.timeout)
	defer cancel()

	report, err := measureRollingRestart(ctx, o)
	if err == nil {
		err = json.NewEncoder(os.Stdout).Encode(report)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func parseFlags() (o options) {
	addrs := flag.String("addr", "", "addresses, separated by commas")
	flag.IntVar(&o.memberCount, "members", 50, "consumers")
	flag.IntVar(&o.partitions, "partitions", 100, "partitions")
	flag.DurationVar(&o.produceInterval, "interval", 50*time.Millisecond, "between two records of a partition")
	flag.BoolVar(&o.serverSideAssignment, "served", false, "the protocol in which the servers assign (KIP-848)")
	flag.DurationVar(&o.heartbeatInterval, "heartbeat", 0, "of members of the classic protocol; 0 = the library's 3 s")
	flag.DurationVar(&o.timeout, "timeout", 5*time.Minute, "for all of it")
	flag.Parse()
	o.addrs = strings.Split(*addrs, ",")
	return o
}

// measureRollingRestart performs a rolling restart of a consumer group under load.
func measureRollingRestart(ctx context.Context, o options) (*restartReport, error) {
	admin, err := kgo.NewClient(kgo.SeedBrokers(o.addrs...), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.DefaultProduceTopic(topic))
	if err != nil {
		return nil, err
	}
	defer admin.Close()

	if err := driver.RetryUntilSuccess(ctx, func() error { return createTopic(ctx, admin, o.partitions) }); err != nil {
		return nil, err
	}

	s := &timestampProducer{cl: admin, partitions: o.partitions, produceInterval: o.produceInterval}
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

// createTopic creates the topic unless it already exists.
func createTopic(ctx context.Context, cl *kgo.Client, partitions int) error {
	t := kmsg.NewCreateTopicsRequestTopic()
	t.Topic = topic
	t.NumPartitions = int32(partitions)
	t.ReplicationFactor = replicationFactor

	req := kmsg.NewPtrCreateTopicsRequest()
	req.TimeoutMillis = 10_000
	req.Topics = append(req.Topics, t)
	resp, err := req.RequestWith(ctx, cl)
	if err != nil {
		return err
	}
	if err := kerr.ErrorForCode(resp.Topics[0].ErrorCode); !errors.Is(err, kerr.TopicAlreadyExists) {
		return err
	}
	return nil
}
