package kafka_test

import (
	"context"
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
		a, b := c.startGroupConsumer(ctx, first, kgo.ConsumeTopics("t"), kgo.ServerSideBalancer()), c.startGroupConsumer(ctx, first, kgo.ConsumeRegex(), kgo.ConsumeTopics("^t$"), kgo.ServerSideBalancer())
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
				if n := len(m.Assignment.TopicPartitions); n > 0 && len(g.Members) == 2 && m.MemberType == 1 && g.State == "Stable" {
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
			t.Errorf("a new member read %v, want only the 10 records after the committed offsets", second.readCountByValue)
		}
	})
}

// startGreedyCommitConsumer starts a consumer group member that commits all records it has read
// before it releases a partition. It needs GreedyAutoCommit, because franz-go otherwise leaves the
// last poll's records uncommitted during a rebalance.
func (c *cluster) startGreedyCommitConsumer(r *consumedValueCounter, opts ...kgo.Opt) (stop func()) {
	ctx, cancel := context.WithCancel(c.ctx)
	cl := c.kafkaClient(append([]kgo.Opt{kgo.ConsumerGroup("readers"), kgo.ConsumeTopics("t"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.BlockRebalanceOnPoll(), kgo.GreedyAutoCommit(), kgo.HeartbeatInterval(100 * time.Millisecond)}, opts...)...)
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

func TestConsumerGroupMigratesBetweenProtocols(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 3)
		c.createTopic("t", 6)
		const each, steps = 300, 7
		r := newConsumedValueCounter(each * steps)
		classic, balanced := []kgo.Opt{kgo.Balancers(kgo.CooperativeStickyBalancer())}, []kgo.Opt{kgo.ServerSideBalancer()}
		members := []func(){c.startGreedyCommitConsumer(r, classic...), c.startGreedyCommitConsumer(r, classic...), c.startGreedyCommitConsumer(r, kgo.Balancers(kgo.RangeBalancer(), kgo.CooperativeStickyBalancer()))}
		produced := 0
		produce := func() {
			cl := c.kafkaClient(kgo.DefaultProduceTopic("t"))
			for range each {
				cl.Produce(c.ctx, kgo.StringRecord(strconv.Itoa(produced)), nil)
				produced++
			}
			must(t, cl.Flush(c.ctx))
		}
		produce()
		for _, protocol := range [][]kgo.Opt{balanced, balanced, balanced, classic, classic, classic} {
			members[0]()
			members = append(members[1:], c.startGreedyCommitConsumer(r, protocol...))
			produce()
		}
		select {
		case <-r.allValuesRead:
		case <-c.ctx.Done():
			t.Errorf("the group read %d records before the timeout, want %d", len(r.readCountByValue), produced)
		}
		for _, stop := range members {
			stop()
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		for v, n := range r.readCountByValue { // order does not matter
			if n != 1 {
				t.Errorf("record %s was read %d times, want once", v, n)
			}
		}
	})
}
