package kafka_test

import (
	"context"
	"fmt"
	"maps"
	"strconv"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestConsumerProtocolAssignsPartitions(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 3)
		c.createTopic("t", 6)
		c.produceRecords("t", 1000)
		ctx, cancel := context.WithCancel(c.ctx)
		first := newConsumedValueCounter(1000)
		a := c.startGroupConsumer(ctx, first, kgo.ConsumeTopics("t"), kgo.ServerSideBalancer())
		b := c.startGroupConsumer(ctx, first, kgo.ConsumeRegex(), kgo.ConsumeTopics("^t$"), kgo.ServerSideBalancer())
		<-first.allValuesRead

		cl := c.kafkaClient()
		describe := kmsg.NewPtrConsumerGroupDescribeRequest()
		describe.Groups = []string{"readers"}
		testkit.Eventually(t, "two members share all partitions", func() bool {
			reads := 0
			g := mustSendRequest[*kmsg.ConsumerGroupDescribeResponse](c, cl, describe).Groups[0]
			if g.ErrorCode != 0 || g.AssignorName != "uniform" {
				t.Fatalf("ConsumerGroupDescribe = %+v, want code 0 and the uniform assignor", g)
			}

			for _, m := range g.Members {
				n := len(m.Assignment.TopicPartitions)
				if n > 0 && len(g.Members) == 2 && m.MemberType == 1 && g.State == "Stable" {
					reads += len(m.Assignment.TopicPartitions[0].Partitions)
				}
			}

			return reads >= 6
		})
		must(t, a.CommitUncommittedOffsets(c.ctx))
		must(t, b.CommitUncommittedOffsets(c.ctx))
		cancel()
		a.Close()
		b.Close()
		c.produceRecords("t", 10)
		ctx, cancel = context.WithCancel(c.ctx)
		defer cancel()

		second := newConsumedValueCounter(10)
		c.startGroupConsumer(ctx, second, kgo.ConsumeTopics("t"), kgo.ServerSideBalancer())
		<-second.allValuesRead
		second.mu.Lock()
		defer second.mu.Unlock()

		if len(second.readCountByValue) != 10 {
			t.Errorf("a new member read %v, want only the 10 records after the committed offsets",
				second.readCountByValue)
		}
	})
}

// startGreedyCommitConsumer starts a consumer group member that commits all records it has read
// before it releases a partition. It needs GreedyAutoCommit, because franz-go otherwise leaves the
// last poll's records uncommitted during a rebalance.
func (c *cluster) startGreedyCommitConsumer(r *consumedValueCounter, opts ...kgo.Opt) (stop func()) {
	ctx, cancel := context.WithCancel(c.ctx)
	cl := c.kafkaClient(append([]kgo.Opt{
		kgo.ConsumerGroup("readers"), kgo.ConsumeTopics("t"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.BlockRebalanceOnPoll(), kgo.GreedyAutoCommit(), kgo.HeartbeatInterval(100 * time.Millisecond),
		// A newly assigned partition is not read until the pending fetch returns.
		kgo.FetchMaxWait(250 * time.Millisecond),
	}, opts...)...)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for ctx.Err() == nil {
			cl.PollFetches(ctx).EachRecord(r.add)
			cl.AllowRebalance()
		}
	}()

	return func() {
		cancel()
		<-ended
		must(c.t, cl.CommitUncommittedOffsets(c.ctx))
		cl.Close()
	}
}

// The members of a consumer group are replaced one by one, from the classic protocol to KIP-848 and
// back. Every record must be read exactly once.
func TestConsumerGroupMigratesBetweenProtocols(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	for name, settle := range map[string]bool{"overlapping rebalances": false, "one rebalance at a time": true} {
		t.Run(name, func(t *testing.T) {
			testkit.WithFakeClock(t, func(t *testing.T) { testProtocolMigration(t, settle) })
		})
	}
}

// testProtocolMigration replaces six members. With settle, each new member joins before an old one
// leaves, and takes a partition with uncommitted records from every other member.
func testProtocolMigration(t *testing.T, settle bool) {
	const partitions, recordsPerStep, steps = 12, 300, 7
	c := startCluster(t, 3)
	c.createTopic("t", partitions)
	r := newConsumedValueCounter(recordsPerStep * steps)

	var stops []func()
	join := func(opts ...kgo.Opt) {
		if settle {
			opts = append(opts, commitOnlyWhenLosingPartitions(t))
		}
		stops = append(stops, c.startGreedyCommitConsumer(r, opts...))
	}

	stopOldest := func() {
		stops[0]()
		stops = stops[1:]
	}

	producer := c.kafkaClient(kgo.DefaultProduceTopic("t"), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
	produced := 0
	produce := func() {
		for range recordsPerStep {
			producer.Produce(c.ctx, kgo.StringRecord(strconv.Itoa(produced)), nil)
			produced++
		}
		must(t, producer.Flush(c.ctx))
	}

	awaitRead := func() {
		testkit.Eventually(t, fmt.Sprintf("the consumer group has read %d records", produced), func() bool {
			r.mu.Lock()
			defer r.mu.Unlock()
			return len(r.readCountByValue) == produced
		})
	}

	classic := kgo.Balancers(kgo.CooperativeStickyBalancer())
	serverSide := kgo.ServerSideBalancer()
	join(classic)
	join(classic)

	// This member lists the partitions that it owns only under its second protocol.
	join(kgo.Balancers(kgo.RangeBalancer(), kgo.CooperativeStickyBalancer()))
	produce()

	for _, protocol := range []kgo.Opt{serverSide, serverSide, serverSide, classic, classic, classic} {
		if settle {
			awaitRead()
			c.awaitAssignment(3, partitions/3)
			join(protocol)
			c.awaitAssignment(4, partitions/4)
			stopOldest()
		} else {
			stopOldest()
			join(protocol)
		}
		produce()
	}

	awaitRead()
	for range len(stops) {
		stopOldest()
	}

	maps.DeleteFunc(r.readCountByValue, func(_ string, reads int) bool { return reads == 1 })
	if len(r.readCountByValue) > 0 {
		t.Errorf("reads by record = %v, want each record read once", r.readCountByValue)
	}
}

// commitOnlyWhenLosingPartitions replaces franz-go's default, which also commits before every
// JoinGroup and so rarely leaves anything to commit when a partition is revoked.
func commitOnlyWhenLosingPartitions(t *testing.T) kgo.Opt {
	return kgo.OnPartitionsRevoked(func(ctx context.Context, cl *kgo.Client, lost map[string][]int32) {
		if len(lost) == 0 {
			return
		}

		if err := cl.CommitUncommittedOffsets(ctx); err != nil {
			t.Errorf("CommitUncommittedOffsets() before releasing %v = %v, want nil", lost, err)
		}
	})
}
