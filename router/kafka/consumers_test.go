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

func TestTheCoordinatorAssignsToMembersOfTheConsumerProtocol(t *testing.T) {
	t.Parallel()
	c := start(t, 3)
	c.topic("t", 6)
	c.fill("t", 1000)
	ctx, cancel := context.WithCancel(c.ctx)
	first := newReading(1000)
	a, b := c.consume(ctx, first, kgo.ConsumeTopics("t"), kgo.ServerSideBalancer()), c.consume(ctx, first, kgo.ConsumeRegex(), kgo.ConsumeTopics("^t$"), kgo.ServerSideBalancer())
	<-first.all
	cl := c.kafka()
	describe := kmsg.NewPtrConsumerGroupDescribeRequest()
	describe.Groups = []string{"readers"}
	testkit.Eventually(t, "two members share all partitions", func() bool {
		reads := 0
		g := ask[*kmsg.ConsumerGroupDescribeResponse](c, cl, describe).Groups[0]
		if g.ErrorCode != 0 || g.AssignorName != "uniform" {
			t.Fatalf("described %+v", g)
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
	c.fill("t", 10)
	ctx, cancel = context.WithCancel(c.ctx)
	defer cancel()
	second := newReading(10)
	c.consume(ctx, second, kgo.ConsumeTopics("t"), kgo.ServerSideBalancer())
	<-second.all
	second.mu.Lock()
	defer second.mu.Unlock()
	if len(second.seen) != 10 {
		t.Errorf("the next member has read %v", second.seen)
	}
}

// rolling is a member that commits what it has read before it lets go of anything. Without GreedyAutoCommit franz-go would leave out what
// the last poll returned when a rebalance comes between two polls.
func (c *cluster) rolling(r *reading, opts ...kgo.Opt) (stop func()) {
	ctx, cancel := context.WithCancel(c.ctx)
	cl := c.kafka(append([]kgo.Opt{kgo.ConsumerGroup("readers"), kgo.ConsumeTopics("t"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.BlockRebalanceOnPoll(), kgo.GreedyAutoCommit(), kgo.HeartbeatInterval(100 * time.Millisecond)}, opts...)...)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for ctx.Err() == nil {
			cl.PollFetches(ctx).EachRecord(r.note)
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

func TestAGroupIsRolledOverToTheOtherProtocolAndBack(t *testing.T) {
	t.Parallel()
	c := start(t, 3)
	c.topic("t", 6)
	const each, steps = 300, 7
	r := newReading(each * steps)
	classic, balanced := []kgo.Opt{kgo.Balancers(kgo.CooperativeStickyBalancer())}, []kgo.Opt{kgo.ServerSideBalancer()}
	members := []func(){c.rolling(r, classic...), c.rolling(r, classic...), c.rolling(r, kgo.Balancers(kgo.RangeBalancer(), kgo.CooperativeStickyBalancer()))}
	produced := 0
	produce := func() {
		cl := c.kafka(kgo.DefaultProduceTopic("t"))
		for range each {
			cl.Produce(c.ctx, kgo.StringRecord(strconv.Itoa(produced)), nil)
			produced++
		}
		must(t, cl.Flush(c.ctx))
	}
	produce()
	for _, protocol := range [][]kgo.Opt{balanced, balanced, balanced, classic, classic, classic} {
		members[0]()
		members = append(members[1:], c.rolling(r, protocol...))
		produce()
	}
	select {
	case <-r.all:
	case <-c.ctx.Done():
		t.Errorf("%d of %d records were read", len(r.seen), produced)
	}
	for _, stop := range members {
		stop()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for v, n := range r.seen { // any of them: the order does not matter
		if n != 1 {
			t.Errorf("%s was read %d times", v, n)
		}
	}
}
