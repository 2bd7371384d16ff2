package grpcapi

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/actors"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func readRequestFromOffset(topic uint64, o int64) *multiraftv1.ReadRequest {
	return &multiraftv1.ReadRequest{TopicId: topic, From: &multiraftv1.ReadRequest_Offset{Offset: o}}
}

func TestReadStartAndEndPositions(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		n := newSingleNode(t)
		ctx := testkit.Context(t)
		topic := n.createTopic(ctx, "t", 1, 1)
		n.appendValues(ctx, topic, 0, "a", "b")

		between := time.Now().UnixMilli() + 2
		testkit.Eventually(t, "time passes", func() bool { return time.Now().UnixMilli() > between })
		n.appendValues(ctx, topic, 0, "c")
		n.appendValues(ctx, topic, 0, "d", "e")

		// Wait, because an append is acknowledged slightly before it becomes readable.
		testkit.Eventually(t, "the last record can be read", func() bool {
			rpc, err := n.logClient.Read(ctx, readRequestFromOffset(topic, 0))
			must(t, err)
			got, _, err := readAllRecords(t, rpc)
			must(t, err)
			return len(got) == 5
		})

		at := func(p multiraftv1.Position) *multiraftv1.ReadRequest {
			return &multiraftv1.ReadRequest{TopicId: topic, From: &multiraftv1.ReadRequest_Position{Position: p}}
		}
		to := func(r *multiraftv1.ReadRequest, o int64) *multiraftv1.ReadRequest {
			r.ToOffset = &o
			return r
		}
		small := at(multiraftv1.Position_POSITION_START)
		small.MaxBytes = 1

		for name, tc := range map[string]struct {
			req       *multiraftv1.ReadRequest
			want      []string // reads return whole batches; the client skips extra records
			next, end int64
		}{
			"from the start": {at(multiraftv1.Position_POSITION_START),
				[]string{"0:a", "1:b", "2:c", "3:d", "4:e"}, 0, 5},
			"batch by batch":           {small, []string{"0:a", "1:b", "2:c", "3:d", "4:e"}, 0, 5},
			"from the end":             {at(multiraftv1.Position_POSITION_END), nil, 5, 5},
			"from an offset":           {readRequestFromOffset(topic, 2), []string{"2:c", "3:d", "4:e"}, 2, 5},
			"from inside a batch":      {readRequestFromOffset(topic, 4), []string{"3:d", "4:e"}, 4, 5},
			"to an offset":             {to(readRequestFromOffset(topic, 0), 2), []string{"0:a", "1:b"}, 0, 2},
			"to the inside of a batch": {to(readRequestFromOffset(topic, 2), 4), []string{"2:c", "3:d", "4:e"}, 2, 4},
			"to beyond the end":        {to(readRequestFromOffset(topic, 2), 99), []string{"2:c", "3:d", "4:e"}, 2, 5},
			"to before the beginning":  {to(readRequestFromOffset(topic, 3), 1), nil, 3, 1},
			"from a time": {
				&multiraftv1.ReadRequest{
					TopicId: topic,
					From:    &multiraftv1.ReadRequest_TimestampMs{TimestampMs: between},
				},
				[]string{"2:c", "3:d", "4:e"},
				2,
				5,
			},
			"from a time in the future": {
				&multiraftv1.ReadRequest{
					TopicId: topic,
					From:    &multiraftv1.ReadRequest_TimestampMs{TimestampMs: between + 1e9},
				}, nil, 5, 5,
			},
		} {
			rpc, err := n.logClient.Read(ctx, tc.req)
			must(t, err)
			got, first, err := readAllRecords(t, rpc)
			must(t, err)

			if !slices.Equal(got, tc.want) || first.GetNextOffset() != tc.next || first.GetEndOffset() != tc.end ||
				first.GetHighWatermark() != 5 || first.GetLogStart() != 0 || len(first.GetBatches()) != 0 {
				t.Errorf("Read(%s) = %v with first response %v, want %v with next offset %d, end offset %d, "+
					"high watermark 5, log start 0 and no batches", name, got, first, tc.want, tc.next, tc.end)
			}
		}

		if n.routerCounters.ReadBatches.Load() == 0 || n.routerCounters.ReadBytes.Load() == 0 {
			t.Error("counter ReadBatches or ReadBytes is 0 after reads, want both positive")
		}
	})
}

func TestTailingReadWaitsUntilCanceled(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := newCluster(t, 3)
		topic := c.nodes[1].createTopic(testkit.Context(t), "t", 1, 3)
		_, other := c.leaderAndFollower()
		ctx, cancel := context.WithCancel(testkit.Context(t))
		defer cancel()

		waits := make(chan uint64, 100)
		canceled := make(chan uint64, 100)
		other.interceptingCore.setInterceptFunc(func(it dispatch.Routed) bool {
			switch m := it.Msg.(type) {
			case *actors.WaitReadableRequest:
				waits <- m.ID
			case *actors.CancelWaitReadable:
				canceled <- m.ID
			}
			return false
		})

		req := readRequestFromStart(topic, 0)
		req.Follow = true
		rpc, err := other.logClient.Read(ctx, req)
		must(t, err)

		first, err := rpc.Recv()
		must(t, err)
		if first.GetEndOffset() != -1 {
			t.Fatalf("first response of a tailing read = %v, want end offset -1", first)
		}

		for i := range 5 {
			<-waits
			c.nodes[1].appendValues(ctx, topic, 0, fmt.Sprint(i))
			resp, err := rpc.Recv()
			must(t, err)

			records, err := recordbatch.Decode(resp.GetBatches()[0])
			must(t, err)
			if len(resp.GetBatches()) != 1 || records[0].Offset != int64(i) ||
				string(records[0].Value) != fmt.Sprint(i) {
				t.Fatalf("tailing read returned %v, want one batch with offset and value %d", records, i)
			}
		}

		last := <-waits
		if len(canceled) != 0 {
			t.Error("tailing read sent CancelWaitReadable before the client canceled, want none")
		}

		cancel()
		if id := <-canceled; id != last {
			t.Errorf("canceling the read canceled wait ID %d, want %d", id, last)
		}
	})
}

func TestEmptyReplicaReturnsLeaderWatermark(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		n := newSingleNode(t)
		ctx := testkit.Context(t)
		topic := n.createTopic(ctx, "t", 1, 1)

		// Make reads see an empty store, like that of a replica that awaits its first snapshot.
		unfreeze := n.interceptingCore.freezeStore(t)
		n.appendValues(ctx, topic, 0, "a")
		req := readRequestFromStart(topic, 0)
		req.Follow = true

		rctx, cancel := context.WithCancel(ctx)
		rpc, err := n.logClient.Read(rctx, req)
		must(t, err)
		first, err := rpc.Recv()
		must(t, err)

		// The response must have the leader's high watermark, so that the reader knows that records
		// exist.
		if first.GetHighWatermark() != 1 {
			t.Errorf("first Read() response from an empty replica = %v, want the leader's high watermark 1", first)
		}

		cancel()
		testkit.Eventually(t, "the reader has gone", func() bool { return n.activeReadCount() == 0 })
		unfreeze()
	})
}

func TestReadOnLaggingReplicaWaits(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := newCluster(t, 3)
		ctx := testkit.Context(t)
		topic := c.nodes[1].createTopic(ctx, "t", 1, 3)
		c.nodes[1].appendValues(ctx, topic, 0, "a")

		_, behind := c.leaderAndFollower()
		ask := func() *multiraftv1.ReadResponse {
			rpc, err := behind.logClient.Read(ctx, readRequestFromOffset(topic, 0))
			must(t, err)
			_, first, err := readAllRecords(t, rpc)
			must(t, err)
			return first
		}

		testkit.Eventually(t, "the first record is here", func() bool {
			return ask().GetHighWatermark() == 1 && firstPartitionReplica(behind).Status.Load().HighWatermark == 1
		})
		unfreeze := behind.interceptingCore.freezeStore(t)
		waits := make(chan *actors.WaitReadableRequest, 100)
		behind.interceptingCore.setInterceptFunc(func(it dispatch.Routed) bool {
			m, ok := it.Msg.(*actors.WaitReadableRequest)
			if ok {
				waits <- m
			}
			return ok
		})

		for _, v := range []string{"b", "c"} {
			c.nodes[1].appendValues(ctx, topic, 0, v)
		}

		testkit.Eventually(t, "the replica has applied what its store lacks", func() bool {
			return firstPartitionReplica(behind).Status.Load().HighWatermark == 3
		})

		// The read must include the last two records, although the lagging replica cannot read them yet.
		rpc, err := behind.logClient.Read(ctx, readRequestFromOffset(topic, 0))
		must(t, err)

		first, err := rpc.Recv()
		must(t, err)
		second, err := rpc.Recv()
		must(t, err)

		if first.GetEndOffset() != 3 || second.GetNextOffset() != 1 || second.GetHighWatermark() != 3 {
			t.Fatalf(
				"Read() on a lagging replica = %v, then %v, want end offset 3, "+
					"then next offset 1 and high watermark 3", first, second)
		}

		wait := <-waits
		if wait.Offset != 1 {
			t.Fatalf("Read() on a lagging replica waits for offset %d, want 1", wait.Offset)
		}

		testkit.Eventually(t, "the records are here", func() bool {
			return firstPartitionReplica(behind).Status.Load().HighWatermark == 3
		})
		behind.interceptingCore.setInterceptFunc(nil)
		unfreeze()
		wait.Reply <- nil

		rest, _, err := readAllRecords(t, rpc)
		must(t, err)
		if !slices.Equal(rest, []string{"1:b", "2:c"}) {
			t.Fatalf("records read after the replica caught up = %v, want [1:b 2:c]", rest)
		}
	})
}

func TestReadConcurrencyLimit(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		n := newSingleNode(t)
		ctx := testkit.Context(t)
		topic := n.createTopic(ctx, "t", 1, 1)
		n.services.broker.CallTracker.ConcurrentReadsMax = 1

		req := readRequestFromStart(topic, 0)
		req.Follow = true
		cctx, cancel := context.WithCancel(ctx)
		rpc, err := n.logClient.Read(cctx, req)
		must(t, err)
		_, err = rpc.Recv()
		must(t, err)

		again, err := n.logClient.Read(ctx, proto.CloneOf(req))
		must(t, err)
		_, err = again.Recv()
		wantReason(t, err, reason.Overloaded)
		cancel()
		testkit.Eventually(t, "the first has ended", func() bool { return n.activeReadCount() == 0 })
		_, err = n.logClient.Describe(ctx, &multiraftv1.DescribeRequest{
			Topic: &multiraftv1.DescribeRequest_TopicId{TopicId: topic},
		})
		must(t, err)
	})
}
