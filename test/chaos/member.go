package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Each consumer group member runs as a separate process, so that it can be killed. The process is
// this same program, started with the environment variable consumerProcessEnvVar. It prints one
// line per event on stdout:
//
//	assigned PARTITION          the member now owns the partition
//	read PARTITION FIRST LAST   it read these offsets, each with its offset as the value
//	committed PARTITION OFFSET  the coordinator acknowledged a commit
//
// A member uses the classic protocol or the consumer protocol (KIP-848). On SIGTERM it leaves the
// group.
const (
	consumerProcessEnvVar   = "MULTIRAFT_CHAOS_READER" // its value is "ADDRESSES TOPIC PROTOCOL"
	consumerGroupName       = "readers"
	memberSessionTimeout    = 6 * time.Second
	memberHeartbeatInterval = 500 * time.Millisecond
	pollRecordsMax          = 500 // records between two commits

	classicProtocol, consumerProtocol = "classic", "consumer" // values of Kafka's group.protocol
)

// runConsumerProcess is the main function of a consumer group member process. spec has the form
// "ADDRESSES TOPIC PROTOCOL".
func runConsumerProcess(spec string) error {
	var addrs, topic, protocol string
	if _, err := fmt.Sscan(spec, &addrs, &topic, &protocol); err != nil {
		return err
	}

	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()

	out := bufio.NewWriter(os.Stdout)
	emit := func(format string, args ...any) error {
		_, err := fmt.Fprintf(out, format+"\n", args...)
		return errors.Join(err, out.Flush())
	}
	printErr := make(chan error, 1)
	opts := []kgo.Opt{
		kgo.SeedBrokers(strings.Split(addrs, ",")...),
		kgo.ConsumeTopics(topic),
		kgo.ConsumerGroup(consumerGroupName),
		kgo.SessionTimeout(memberSessionTimeout),
		kgo.HeartbeatInterval(memberHeartbeatInterval),
		kgo.RebalanceTimeout(2 * memberSessionTimeout),
		kgo.FetchMaxWait(memberHeartbeatInterval),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.DisableAutoCommit(),
		kgo.BlockRebalanceOnPoll(),
		kgo.OnPartitionsAssigned(func(_ context.Context, _ *kgo.Client, to map[string][]int32) {
			for _, p := range to[topic] {
				if err := emit("assigned %d", p); err != nil {
					printErr <- err
				}
			}
		}),
	}

	if protocol == consumerProtocol {
		opts = append(opts, kgo.ServerSideBalancer())
	}

	cl, err := kgo.NewClient(opts...)
	if err != nil {
		return err
	}
	defer cl.Close()

	for {
		select {
		case err := <-printErr:
			return err
		case <-ctx.Done():
			return nil
		default:
		}

		if err := pollAndCommit(ctx, cl, emit); err != nil {
			return err
		}
	}
}

// pollAndCommit reads records and commits their offsets. Rebalances are blocked until it returns.
func pollAndCommit(ctx context.Context, cl *kgo.Client, emit func(string, ...any) error) (err error) {
	fetches := cl.PollRecords(ctx, pollRecordsMax)
	defer cl.AllowRebalance()

	fetches.EachPartition(func(p kgo.FetchTopicPartition) {
		for i, r := range p.Records {
			if string(r.Value) != fmt.Sprint(r.Offset) || i > 0 && r.Offset != p.Records[i-1].Offset+1 {
				err = errors.Join(err, fmt.Errorf("partition %d has %q at offset %d", p.Partition, r.Value, r.Offset))
			}
		}
		if n := len(p.Records); n > 0 {
			err = errors.Join(err, emit("read %d %d %d", p.Partition, p.Records[0].Offset, p.Records[n-1].Offset))
		}
	})

	if err != nil || fetches.NumRecords() == 0 {
		return err
	}
	if cl.CommitUncommittedOffsets(context.Background()) != nil {
		// A failed commit is not an error: another member may just read these records again.
		return nil
	}

	fetches.EachPartition(func(p kgo.FetchTopicPartition) {
		if n := len(p.Records); n > 0 {
			err = errors.Join(err, emit("committed %d %d", p.Partition, p.Records[n-1].Offset+1))
		}
	})
	return err
}
