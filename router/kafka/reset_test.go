package kafka_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/client"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// awaitReadersAt waits until the group "readers" has that many members, and has committed end in every partition.
func (c *cluster) awaitReadersAt(members int, end int64) (coordinator raftcore.NodeID) {
	c.t.Helper()
	testkit.Eventually(c.t, "the members commit the end offsets", func() error {
		g, err := c.goClient.DescribeConsumerGroup(c.ctx, "readers")
		if err != nil || len(g.GetMembers()) != members || len(g.GetPositions()) == 0 ||
			g.GetState() != multiraftv1.ConsumerGroupState_CONSUMER_GROUP_STATE_STABLE {
			return errors.Join(err, fmt.Errorf("the group is %v", g))
		}

		coordinator = raftcore.NodeID(g.GetCoordinator())
		for _, p := range g.GetPositions() {
			if p.GetCommitted() != end {
				return fmt.Errorf("the position is %v", p)
			}
		}
		return nil
	})
	return coordinator
}

// fillForReset creates topic "t" with two partitions of ten records. It returns a reset to offset 6.
func (c *cluster) fillForReset() (reset []*multiraftv1.OffsetToCommit) {
	id, _, err := c.goClient.CreateTopic(c.ctx, "t", 2, uint32(len(c.Configs)))
	must(c.t, err)
	for p := range uint32(2) {
		for offset := range 10 {
			_, err := c.goClient.AppendOnce(c.ctx, "t", int(p), client.Record{Value: fmt.Append(nil, p, " ", offset)})
			must(c.t, err)
		}
		reset = append(reset, &multiraftv1.OffsetToCommit{TopicId: id, Partition: p, Offset: 6})
	}
	return reset
}

// Two members replay exactly the chosen range, although the coordinator restarts right after the reset. The
// test uses the real clock, because franz-go's automatic commit waits for a mutex while the member rejoins.
func TestResetReplaysInRunningGroup(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	for name, options := range map[string]func(member string) []kgo.Opt{ // the order does not matter
		"cooperative": func(string) []kgo.Opt { return nil },
		"eager":       func(string) []kgo.Opt { return []kgo.Opt{kgo.Balancers(kgo.RangeBalancer())} },
		"static":      func(m string) []kgo.Opt { return []kgo.Opt{kgo.InstanceID(m)} },
		"KIP-848":     func(string) []kgo.Opt { return []kgo.Opt{kgo.ServerSideBalancer()} },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := startCluster(t, 3)
			reset := c.fillForReset()
			ctx, cancel := context.WithCancel(c.ctx)
			defer cancel()

			read := newConsumedValueCounter(20)
			for _, member := range []string{"a", "b"} {
				c.startGroupConsumer(ctx, read, append(options(member), kgo.ConsumeTopics("t"))...)
			}
			coordinator := c.awaitReadersAt(2, 10)

			must(t, c.goClient.ResetOffsets(c.ctx, "readers", reset...))
			c.Stop(coordinator)
			c.Start(coordinator) // an idle KIP-848 member of franz-go keeps dialing a coordinator that is down
			c.awaitReadersAt(2, 10)

			read.mu.Lock()
			defer read.mu.Unlock()
			for i := range 20 {
				value, want := fmt.Sprint(i/10, " ", i%10), 1+i%10/6
				if got := read.readCountByValue[value]; got != want {
					t.Errorf("record %q was read %d times, want %d", value, got, want)
				}
			}
		})
	}
}

func TestResetReplaysInGoConsumer(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 1)
		reset := c.fillForReset()
		consumer, _ := c.newConsumer(client.ConsumerConfig{})
		for range 20 {
			_, err := consumer.Next(c.ctx)
			must(t, err)
		}
		must(t, consumer.Commit(c.ctx))

		must(t, c.goClient.ResetOffsets(c.ctx, "readers", reset[0]))
		for offset := 6; offset < 10; offset++ {
			record, err := consumer.Next(c.ctx)
			if want := fmt.Sprint("0 ", offset); err != nil || string(record.Value) != want {
				t.Fatalf("Next() after the reset = %q, %v, want %q", record.Value, err, want)
			}
		}
		must(t, consumer.Commit(c.ctx))
		must(t, consumer.Close())
	})
}

// Kafka's own reset is still refused while the group has members, and it delays a reset of an empty group.
func TestResetAndCommitsOfNonMembers(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 1)
		reset := c.fillForReset()
		commit := func(cl *kgo.Client, group string) error {
			metadata := mustSendRequest[*kmsg.MetadataResponse](c, cl,
				&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new("t")}}})
			req := kmsg.NewPtrOffsetCommitRequest()
			req.Group, req.Topics = group, []kmsg.OffsetCommitRequestTopic{{
				Topic:      "t",
				TopicID:    metadata.Topics[0].TopicID,
				Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 1}},
			}}
			resp := mustSendRequest[*kmsg.OffsetCommitResponse](c, cl, req)
			return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
		}

		ctx, cancel := context.WithCancel(c.ctx)
		defer cancel()
		c.startGroupConsumer(ctx, newConsumedValueCounter(20), kgo.ConsumeTopics("t"), kgo.ClientID("app"))
		c.awaitReadersAt(1, 10)
		tool := c.kafkaClient()
		if err := commit(tool, "readers"); !errors.Is(err, kerr.UnknownMemberID) {
			t.Errorf("OffsetCommit of a tool in a running group = %v, want UNKNOWN_MEMBER_ID", err)
		}

		must(t, c.goClient.ResetOffsets(c.ctx, "readers", reset...))
		if err := commit(c.kafkaClient(kgo.ClientID("app")), "readers"); !errors.Is(err, kerr.UnknownMemberID) {
			t.Errorf("OffsetCommit of a removed member without its ID = %v, want UNKNOWN_MEMBER_ID", err)
		}

		must(t, commit(tool, "assigning"))
		err := c.goClient.ResetOffsets(c.ctx, "assigning", reset...)
		if !errors.Is(err, client.ConsumerGroupInUse) || !strings.Contains(err.Error(), "assigns its own partitions") {
			t.Errorf("ResetOffsets() after a commit of a non-member = %v, want ConsumerGroupInUse with the cause", err)
		}
	})
}

func TestResetSkipsNothingInPartitionWithoutCommit(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 1)
		reset := c.fillForReset()
		c.createTopic("empty", 1)
		c.kafkaClient(kgo.ConsumerGroup("readers"), kgo.ConsumeTopics("t", "empty"), kgo.DisableAutoCommit())
		testkit.AdvanceClock(t, 10*time.Second)

		err := c.goClient.ResetOffsets(c.ctx, "readers", reset[0])
		if !errors.Is(err, client.ConsumerGroupInUse) || !strings.Contains(err.Error(), "no committed offset") {
			t.Errorf("ResetOffsets() of one partition = %v, want ConsumerGroupInUse with the cause", err)
		}

		must(t, c.goClient.ResetOffsets(c.ctx, "readers", reset...))
		g, err := c.goClient.DescribeConsumerGroup(c.ctx, "readers")
		must(t, err)
		if p := g.GetPositions(); len(p) != 3 || p[0].Committed == nil || p[0].GetTopic() != "empty" {
			t.Errorf("the positions after the reset = %v, want an offset in the empty topic too", p)
		}
	})
}

func TestResetWaitsForIdleNonMemberToStop(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 1)
		reset := c.fillForReset()
		atEnd := kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"t": {0: kgo.NewOffset().At(10)}})
		consumer := c.kafkaClient(atEnd, kgo.ClientID("app"))
		c.kafkaClient(atEnd, kgo.ClientID("other"))

		w := c.dialGroupConn(t, "assigning")
		topic := kmsg.OffsetCommitRequestTopic{
			Topic: "t", TopicID: w.topicID("t"), Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 10}},
		}
		req := kmsg.NewPtrOffsetCommitRequest()
		req.Group, req.Topics = "assigning", []kmsg.OffsetCommitRequestTopic{topic}
		resp := mustSendRequest[*kmsg.OffsetCommitResponse](c, consumer, req)
		must(t, kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode))

		testkit.AdvanceClock(t, 15*time.Second)
		err := c.goClient.ResetOffsets(c.ctx, "assigning", reset...)
		if !errors.Is(err, client.ConsumerGroupInUse) || !strings.Contains(err.Error(), `"app"`) {
			t.Errorf("ResetOffsets() while the client fetches = %v, want ConsumerGroupInUse with its ID", err)
		}

		consumer.Close()
		testkit.AdvanceClock(t, 11*time.Second)
		must(t, c.goClient.ResetOffsets(c.ctx, "assigning", reset...))

		c.kafkaClient(atEnd, kgo.ClientID("app"))
		testkit.AdvanceClock(t, time.Second)
		if err := c.goClient.ResetOffsets(c.ctx, "assigning", reset...); !errors.Is(err, client.ConsumerGroupInUse) {
			t.Errorf("ResetOffsets() after the client has restarted = %v, want ConsumerGroupInUse", err)
		}
	})
}
