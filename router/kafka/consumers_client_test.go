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

// consumer adds a member that uses our client, over connections of its own: when they are closed, the member is as good as killed.
func (c *cluster) consumer(cfg client.ConsumerConfig) (*client.Consumer, *client.Client) {
	c.t.Helper()
	conns := c.Client(client.Config{})
	k, err := conns.NewConsumer(c.ctx, "readers", []string{"t"}, cfg)
	must(c.t, err)
	return k, conns
}

// shared waits until so many members read so many partitions each.
func (c *cluster) shared(members, partitions int) (coordinator uint64) {
	c.t.Helper()
	testkit.Eventually(c.t, fmt.Sprintf("%d members have %d partitions each", members, partitions), func() bool {
		d, err := c.ours.DescribeConsumerGroup(c.ctx, "readers")
		must(c.t, err)
		coordinator = d.GetCoordinator()
		return len(d.GetMembers()) == members && !slices.ContainsFunc(d.GetMembers(), func(m *multiraftv1.ConsumerGroupMember) bool { return len(m.GetPartitions()) != partitions })
	})
	return coordinator
}

// work notes what k reads, until ctx ends; then it leaves.
func (c *cluster) work(ctx context.Context, k *client.Consumer, r *reading) (ended chan struct{}) {
	ended = make(chan struct{})
	go func() {
		defer close(ended)
		for rec, err := range k.All(ctx) {
			if err != nil {
				break
			}
			r.note(&kgo.Record{Value: rec.Value})
		}
		if err := errors.Join(context.Cause(ctx), k.Close()); !errors.Is(err, context.Canceled) {
			c.t.Error(err)
		}
	}()
	return ended
}

func TestWhatAKilledConsumerHasNotCommittedComesToTheOthers(t *testing.T) {
	t.Parallel()
	c := start(t, 3, func(cfg *node.Config) { cfg.ConsumerSessionTimeout = 6 * time.Second })
	c.topic("t", 8)
	killed, conns := c.consumer(client.ConsumerConfig{ReleaseTimeout: time.Second})
	stays, _ := c.consumer(client.ConsumerConfig{})
	c.shared(2, 4)
	for p := range 8 {
		var records []client.Record
		for i := range 250 {
			records = append(records, client.Record{Value: fmt.Appendf(nil, "%d/%d", p, i)})
		}
		_, err := c.ours.AppendOnce(c.ctx, "t", p, records...)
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
		t.Errorf("a Consumer without its Client ends with %v", err)
	}

	rest := newReading(2000 - len(committed))
	ctx, cancel := context.WithCancel(c.ctx)
	first := c.work(ctx, stays, rest)
	again, _ := c.consumer(client.ConsumerConfig{}) // the dead one has to let go, and does not
	second := c.work(ctx, again, rest)
	<-rest.all
	cancel()
	<-first
	<-second
	for v, n := range rest.seen {
		if committed[v] || n != 1 {
			t.Errorf("%s came %d times, and was committed before: %v", v, n, committed[v])
		}
	}
}

func TestAGroupHasMembersThatUseOurClientAndSuchThatUseKafkas(t *testing.T) {
	t.Parallel()
	for name, balancer := range map[string]kgo.GroupOpt{"classic": kgo.Balancers(kgo.CooperativeStickyBalancer()), "consumer": kgo.ServerSideBalancer()} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			sharesWith(t, balancer)
		})
	}
}

func sharesWith(t *testing.T, balancer kgo.GroupOpt) {
	c := start(t, 3)
	c.topic("t", 6)
	ctx, cancel := context.WithCancel(c.ctx)
	r := newReading(1000)
	ours, _ := c.consumer(client.ConsumerConfig{})
	ended := c.work(ctx, ours, r)
	stop := c.rolling(r, balancer)
	c.shared(2, 3)
	c.fill("t", 1000)
	<-r.all
	stop()
	c.shared(1, 6)
	cancel()
	<-ended
	for v, n := range r.seen {
		if n != 1 {
			t.Errorf("%s came %d times", v, n)
		}
	}
}

func TestAConsumerOutlivesItsCoordinator(t *testing.T) {
	t.Parallel()
	c := start(t, 3)
	c.topic("t", 6)
	c.fill("t", 1000)
	k, _ := c.consumer(client.ConsumerConfig{})
	r := newReading(2000)
	for range 500 {
		rec, err := k.Next(c.ctx)
		must(t, err)
		r.note(&kgo.Record{Value: rec.Value})
	}
	coordinator := c.shared(1, 6)
	c.Stop(raftcore.NodeID(coordinator))
	must(t, k.Commit(c.ctx))
	for range 500 {
		rec, err := k.Next(c.ctx)
		must(t, err)
		r.note(&kgo.Record{Value: rec.Value})
	}
	must(t, k.Commit(c.ctx))
	must(t, k.Close())
	if len(r.seen) != 1000 {
		t.Errorf("%d records came, of 1000", len(r.seen))
	}
	next, _ := c.consumer(client.ConsumerConfig{ToEnd: true})
	for rec, err := range next.All(c.ctx) {
		t.Errorf("%q comes again, %v", rec.Value, err)
	}
	must(t, next.Close())
}
