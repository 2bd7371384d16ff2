package kafka_test

import (
	"context"
	"fmt"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/test/testkit"
)

func (c *cluster) produceRecords(topic string, records int) {
	c.t.Helper()
	cl := c.kafkaClient(kgo.DefaultProduceTopic(topic))
	for i := range records {
		cl.Produce(c.ctx, kgo.StringRecord(fmt.Sprint(i)), nil)
	}
	must(c.t, cl.Flush(c.ctx))
}

// consumedValueCounter counts how often the members of a consumer group have read each record
// value.
type consumedValueCounter struct {
	mu                 sync.Mutex
	readCountByValue   map[string]int
	allValuesRead      chan struct{} // closed when wantDistinctValues values have been read
	wantDistinctValues int
}

func newConsumedValueCounter(want int) *consumedValueCounter {
	return &consumedValueCounter{
		readCountByValue:   map[string]int{},
		allValuesRead:      make(chan struct{}),
		wantDistinctValues: want,
	}
}

func (r *consumedValueCounter) add(rec *kgo.Record) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.readCountByValue[string(rec.Value)]++
	if r.readCountByValue[string(rec.Value)] == 1 && len(r.readCountByValue) == r.wantDistinctValues {
		close(r.allValuesRead)
	}
}

// startGroupConsumer starts a consumer group member that reads until ctx is canceled. It commits
// what it has read before another member takes over its partitions.
func (c *cluster) startGroupConsumer(ctx context.Context, r *consumedValueCounter, opts ...kgo.Opt) *kgo.Client {
	cl := c.kafkaClient(append([]kgo.Opt{
		kgo.ConsumerGroup("readers"),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.GreedyAutoCommit(),
	}, opts...)...)

	go func() {
		for ctx.Err() == nil {
			cl.PollFetches(ctx).EachRecord(r.add)
		}
	}()
	return cl
}

func TestConsumerGroupReadsOnceAndResumes(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 3)
		c.createTopic("t", 6)
		c.produceRecords("t", 1000)
		ctx, cancel := context.WithCancel(c.ctx)
		first := newConsumedValueCounter(1000)
		a := c.startGroupConsumer(ctx, first, kgo.ConsumeTopics("t"))
		b := c.startGroupConsumer(ctx, first, kgo.ConsumeTopics("t"))
		<-first.allValuesRead
		must(t, a.CommitUncommittedOffsets(c.ctx))
		must(t, b.CommitUncommittedOffsets(c.ctx))
		cancel()
		a.Close()
		b.Close()

		for v, n := range first.readCountByValue {
			if n != 1 {
				t.Errorf("record %s was read %d times, want once", v, n)
			}
		}

		c.produceRecords("t", 10)
		ctx, cancel = context.WithCancel(c.ctx)
		defer cancel()

		second := newConsumedValueCounter(10)
		c.startGroupConsumer(ctx, second, kgo.ConsumeTopics("t"))
		<-second.allValuesRead
		second.mu.Lock()
		defer second.mu.Unlock()

		if len(second.readCountByValue) != 10 {
			t.Errorf("a new member read %v, want only the 10 records after the committed offsets",
				second.readCountByValue)
		}
	})
}

func mustSendRequest[T kmsg.Response](c *cluster, cl *kgo.Client, req kmsg.Request) T {
	c.t.Helper()
	resp, err := cl.Request(c.ctx, req)
	must(c.t, err)
	return resp.(T)
}

func TestConsumerGroupsListDescribeDelete(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 1)
		c.createTopic("t", 2)
		c.produceRecords("t", 10)
		ctx, cancel := context.WithCancel(c.ctx)
		r := newConsumedValueCounter(10)
		member := c.startGroupConsumer(ctx, r, kgo.ConsumeTopics("t"), kgo.ClientID("me"))
		<-r.allValuesRead

		cl := c.kafkaClient()
		list := mustSendRequest[*kmsg.ListGroupsResponse](c, cl, kmsg.NewPtrListGroupsRequest())
		if len(list.Groups) != 1 || list.Groups[0].Group != "readers" || list.Groups[0].ProtocolType != "consumer" ||
			list.Groups[0].GroupState != "Stable" {
			t.Errorf("ListGroups = %+v, want only the Stable consumer group readers", list.Groups)
		}

		describe := kmsg.NewPtrDescribeGroupsRequest()
		describe.Groups = []string{"readers", "nobody"}
		described := mustSendRequest[*kmsg.DescribeGroupsResponse](c, cl, describe)
		if g := described.Groups[0]; g.State != "Stable" || len(g.Members) != 1 || g.Members[0].ClientID != "me" ||
			g.Members[0].ClientHost != "/127.0.0.1" || len(g.Members[0].MemberAssignment) == 0 {
			t.Errorf("DescribeGroups = %+v, want Stable with one assigned member, client ID \"me\" at /127.0.0.1", g)
		}
		if g := described.Groups[1]; g.State != "Dead" || g.ErrorCode != kerr.GroupIDNotFound.Code {
			t.Errorf("DescribeGroups(unknown group) = %+v, want state Dead and GROUP_ID_NOT_FOUND", g)
		}

		drop := kmsg.NewPtrDeleteGroupsRequest()
		drop.Groups = []string{"readers"}
		if code := mustSendRequest[*kmsg.DeleteGroupsResponse](c, cl, drop).
			Groups[0].ErrorCode; code != kerr.NonEmptyGroup.Code {
			t.Errorf("DeleteGroups(group with a member) = %v, want NON_EMPTY_GROUP", kerr.ErrorForCode(code))
		}

		must(t, member.CommitUncommittedOffsets(c.ctx))
		cancel()
		member.Close()
		fetch := kmsg.NewPtrOffsetFetchRequest()
		fetch.Group = "readers"
		fetch.Groups = []kmsg.OffsetFetchRequestGroup{{Group: "readers"}}

		got := mustSendRequest[*kmsg.OffsetFetchResponse](c, cl, fetch)
		if len(got.Groups) != 1 || len(got.Groups[0].Topics) != 1 || got.Groups[0].Topics[0].Topic != "t" {
			t.Errorf("OffsetFetch = %+v, want one group with offsets for topic t only", got)
		}
		if code := mustSendRequest[*kmsg.DeleteGroupsResponse](c, cl, drop).Groups[0].ErrorCode; code != 0 {
			t.Errorf("DeleteGroups(empty group) = %v, want success", kerr.ErrorForCode(code))
		}

		code := mustSendRequest[*kmsg.DeleteGroupsResponse](c, cl, drop).Groups[0].ErrorCode
		if code != kerr.GroupIDNotFound.Code {
			t.Errorf("DeleteGroups(deleted group) = %v, want GROUP_ID_NOT_FOUND", kerr.ErrorForCode(code))
		}
	})
}
