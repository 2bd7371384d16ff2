package kafka_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/node"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// newConsumer adds a consumer group member that uses the Go client, with its own connections.
// Closing the returned client simulates a crash of the member.
func (c *cluster) newConsumer(cfg client.ConsumerConfig) (*client.Consumer, *client.Client) {
	c.t.Helper()
	conns := c.Client(client.Config{})
	k, err := conns.NewConsumer(c.ctx, "readers", []string{"t"}, cfg)
	must(c.t, err)
	return k, conns
}

// awaitAssignment waits until the consumer group has the given number of members, each with the
// given number of partitions. It returns the coordinator's node ID.
func (c *cluster) awaitAssignment(members, partitions int) (coordinator uint64) {
	c.t.Helper()
	testkit.Eventually(c.t, fmt.Sprintf("%d members have %d partitions each", members, partitions), func() bool {
		d, err := c.goClient.DescribeConsumerGroup(c.ctx, "readers")
		must(c.t, err)
		coordinator = d.GetCoordinator()
		return len(d.GetMembers()) == members &&
			!slices.ContainsFunc(d.GetMembers(), func(m *multiraftv1.ConsumerGroupMember) bool {
				return len(m.GetPartitions()) != partitions
			})
	})
	return coordinator
}

// runConsumer reads from consumer k and counts the records in r. When ctx is canceled, it closes k
// and then the returned channel.
func (c *cluster) runConsumer(ctx context.Context, k *client.Consumer, r *consumedValueCounter) (ended chan struct{}) {
	ended = make(chan struct{})
	go func() {
		defer close(ended)
		for rec, err := range k.All(ctx) {
			if err != nil {
				break
			}
			r.add(&kgo.Record{Value: rec.Value})
		}

		if err := k.Close(); err != nil {
			c.t.Errorf("Consumer.Close() = %v, want nil", err)
		}
		if err := context.Cause(ctx); !errors.Is(err, context.Canceled) {
			c.t.Errorf("the consumer stopped with %v, want context.Canceled", err)
		}
	}()
	return ended
}

func TestConsumerCrashRedeliversUncommitted(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 3, func(cfg *node.Config) { cfg.ConsumerSessionTimeout = 6 * time.Second })
		c.createTopic("t", 8)
		killed, conns := c.newConsumer(client.ConsumerConfig{ReleaseTimeout: time.Second})
		stays, _ := c.newConsumer(client.ConsumerConfig{})
		c.awaitAssignment(2, 4)

		for p := range 8 {
			var records []client.Record
			for i := range 250 {
				records = append(records, client.Record{Value: fmt.Appendf(nil, "%d/%d", p, i)})
			}
			_, err := c.goClient.AppendOnce(c.ctx, "t", p, records...)
			must(t, err)
		}

		committed := map[string]bool{}
		for range 100 {
			rec, err := killed.Next(c.ctx)
			must(t, err)
			committed[string(rec.Value)] = true
		}

		must(t, killed.Commit(c.ctx))
		_, err := killed.Next(c.ctx)
		must(t, err)
		must(t, conns.Close())
		if err := killed.Close(); !errors.Is(err, client.ErrClosed) {
			t.Errorf("Consumer.Close() after Client.Close() = %v, want ErrClosed", err)
		}

		rest := newConsumedValueCounter(2000 - len(committed))
		ctx, cancel := context.WithCancel(c.ctx)
		first := c.runConsumer(ctx, stays, rest)

		// A new member triggers a rebalance. The rebalance must complete even though the crashed member
		// never releases its partitions.
		again, _ := c.newConsumer(client.ConsumerConfig{})
		second := c.runConsumer(ctx, again, rest)
		<-rest.allValuesRead
		cancel()
		<-first
		<-second

		for v, n := range rest.readCountByValue {
			if committed[v] || n != 1 {
				t.Errorf("record %s (committed: %v) was read %d times after the crash, "+
					"want only uncommitted records, once each", v, committed[v], n)
			}
		}
	})
}

func TestConsumerGroupMixesGoAndKafkaClients(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	for name, balancer := range map[string]kgo.GroupOpt{
		"classic":  kgo.Balancers(kgo.CooperativeStickyBalancer()),
		"consumer": kgo.ServerSideBalancer(),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testkit.WithFakeClock(t, func(t *testing.T) { testMixedGroup(t, balancer) })
		})
	}
}

func testMixedGroup(t *testing.T, balancer kgo.GroupOpt) {
	c := startCluster(t, 3)
	c.createTopic("t", 6)
	ctx, cancel := context.WithCancel(c.ctx)
	r := newConsumedValueCounter(1000)
	ours, _ := c.newConsumer(client.ConsumerConfig{})
	ended := c.runConsumer(ctx, ours, r)
	stop := c.startGreedyCommitConsumer(r, balancer)
	c.awaitAssignment(2, 3)
	c.produceRecords("t", 1000)
	<-r.allValuesRead
	stop()
	c.awaitAssignment(1, 6)
	cancel()
	<-ended

	for v, n := range r.readCountByValue {
		if n != 1 {
			t.Errorf("record %s was read %d times, want once", v, n)
		}
	}
}

func TestConsumerSurvivesCoordinatorFailover(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 3)
		c.createTopic("t", 6)
		c.produceRecords("t", 1000)
		k, _ := c.newConsumer(client.ConsumerConfig{})
		r := newConsumedValueCounter(2000)

		for range 500 {
			rec, err := k.Next(c.ctx)
			must(t, err)
			r.add(&kgo.Record{Value: rec.Value})
		}

		coordinator := c.awaitAssignment(1, 6)
		c.Stop(raftcore.NodeID(coordinator))
		must(t, k.Commit(c.ctx))
		for range 500 {
			rec, err := k.Next(c.ctx)
			must(t, err)
			r.add(&kgo.Record{Value: rec.Value})
		}

		must(t, k.Commit(c.ctx))
		must(t, k.Close())
		if len(r.readCountByValue) != 1000 {
			t.Errorf("read %d distinct records across the coordinator failover, want 1000", len(r.readCountByValue))
		}

		next, _ := c.newConsumer(client.ConsumerConfig{ToEnd: true})
		for rec, err := range next.All(c.ctx) {
			t.Errorf("a new consumer read %q, %v, want no records after the final commit", rec.Value, err)
		}
		must(t, next.Close())
	})
}
