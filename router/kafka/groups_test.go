package kafka_test

import (
	"context"
	"fmt"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func (c *cluster) fill(topic string, records int) {
	c.t.Helper()
	cl := c.kafka(kgo.DefaultProduceTopic(topic))
	for i := range records {
		cl.Produce(c.ctx, kgo.StringRecord(fmt.Sprint(i)), nil)
	}
	must(c.t, cl.Flush(c.ctx))
}

// reading counts what members of a group have read, each record once.
type reading struct {
	mu   sync.Mutex
	seen map[string]int
	all  chan struct{} // closed when there are so many
	want int
}

func newReading(want int) *reading {
	return &reading{seen: map[string]int{}, all: make(chan struct{}), want: want}
}

func (r *reading) note(rec *kgo.Record) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.seen[string(rec.Value)]++; r.seen[string(rec.Value)] == 1 && len(r.seen) == r.want {
		close(r.all)
	}
}

// consume reads with one more member until ctx ends, and commits what it has read before another member gets its partitions.
func (c *cluster) consume(ctx context.Context, r *reading, opts ...kgo.Opt) *kgo.Client {
	cl := c.kafka(append([]kgo.Opt{kgo.ConsumerGroup("readers"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.GreedyAutoCommit()}, opts...)...)
	go func() {
		for ctx.Err() == nil {
			cl.PollFetches(ctx).EachRecord(r.note)
		}
	}()
	return cl
}

func TestTheMembersOfAGroupReadEachRecordOnceAndTheNextOnesGoOn(t *testing.T) {
	t.Parallel()
	c := start(t, 3)
	c.topic("t", 6)
	c.fill("t", 1000)
	ctx, cancel := context.WithCancel(c.ctx)
	first := newReading(1000)
	a, b := c.consume(ctx, first, kgo.ConsumeTopics("t")), c.consume(ctx, first, kgo.ConsumeTopics("t"))
	<-first.all
	must(t, a.CommitUncommittedOffsets(c.ctx))
	must(t, b.CommitUncommittedOffsets(c.ctx))
	cancel()
	a.Close()
	b.Close()
	for v, n := range first.seen {
		if n != 1 {
			t.Errorf("%s was read %d times", v, n)
		}
	}
	c.fill("t", 10)
	ctx, cancel = context.WithCancel(c.ctx)
	defer cancel()
	second := newReading(10)
	c.consume(ctx, second, kgo.ConsumeTopics("t"))
	<-second.all
	second.mu.Lock()
	defer second.mu.Unlock()
	if len(second.seen) != 10 {
		t.Errorf("the next member has read %v", second.seen)
	}
}

func ask[T kmsg.Response](c *cluster, cl *kgo.Client, req kmsg.Request) T {
	c.t.Helper()
	resp, err := cl.Request(c.ctx, req)
	must(c.t, err)
	return resp.(T)
}

func TestGroupsAreListedDescribedAndDeleted(t *testing.T) {
	t.Parallel()
	c := start(t, 1)
	c.topic("t", 2)
	c.fill("t", 10)
	ctx, cancel := context.WithCancel(c.ctx)
	r := newReading(10)
	member := c.consume(ctx, r, kgo.ConsumeTopics("t"), kgo.ClientID("me"))
	<-r.all
	cl := c.kafka()
	list := ask[*kmsg.ListGroupsResponse](c, cl, kmsg.NewPtrListGroupsRequest())
	if len(list.Groups) != 1 || list.Groups[0].Group != "readers" || list.Groups[0].ProtocolType != "consumer" || list.Groups[0].GroupState != "Stable" {
		t.Errorf("listed %+v", list.Groups)
	}
	describe := kmsg.NewPtrDescribeGroupsRequest()
	describe.Groups = []string{"readers", "nobody"}
	described := ask[*kmsg.DescribeGroupsResponse](c, cl, describe)
	if g := described.Groups[0]; g.State != "Stable" || len(g.Members) != 1 || g.Members[0].ClientID != "me" || g.Members[0].ClientHost != "/127.0.0.1" || len(g.Members[0].MemberAssignment) == 0 {
		t.Errorf("described %+v", g)
	}
	if g := described.Groups[1]; g.State != "Dead" || g.ErrorCode != 0 {
		t.Errorf("nobody is %+v", g)
	}
	drop := kmsg.NewPtrDeleteGroupsRequest()
	drop.Groups = []string{"readers"}
	if code := ask[*kmsg.DeleteGroupsResponse](c, cl, drop).Groups[0].ErrorCode; code != kerr.NonEmptyGroup.Code {
		t.Errorf("with a member: %v", kerr.ErrorForCode(code))
	}
	must(t, member.CommitUncommittedOffsets(c.ctx))
	cancel()
	member.Close()
	fetch := kmsg.NewPtrOffsetFetchRequest()
	fetch.Group, fetch.Groups = "readers", []kmsg.OffsetFetchRequestGroup{{Group: "readers"}}
	if got := ask[*kmsg.OffsetFetchResponse](c, cl, fetch); len(got.Groups) != 1 || len(got.Groups[0].Topics) != 1 || got.Groups[0].Topics[0].Topic != "t" {
		t.Errorf("committed %+v", got)
	}
	if code := ask[*kmsg.DeleteGroupsResponse](c, cl, drop).Groups[0].ErrorCode; code != 0 {
		t.Errorf("without members: %v", kerr.ErrorForCode(code))
	}
	if code := ask[*kmsg.DeleteGroupsResponse](c, cl, drop).Groups[0].ErrorCode; code != kerr.GroupIDNotFound.Code {
		t.Errorf("once more: %v", kerr.ErrorForCode(code))
	}
}
