package grpcapi

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/multiraftd/multiraftd/actors"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/router/broker"
	"github.com/multiraftd/multiraftd/router/broker/flow"
	"github.com/multiraftd/multiraftd/test/testkit"
)

const hostBufferBytesMax = flow.ResponseBufferBytesMax / flow.HostBufferLimitDivisor

// viewCountingKV counts the open read views of a store.
type viewCountingKV struct {
	store.KV
	openViews *atomic.Int64
}

func (c viewCountingKV) View() (store.View, error) {
	v, err := c.KV.View()
	if err == nil {
		c.openViews.Add(1)
	}
	return countedView{v, c.openViews}, err
}

type countedView struct {
	store.View
	openViews *atomic.Int64
}

func (c countedView) Close() error {
	c.openViews.Add(-1)
	return c.View.Close()
}

// newNodeWithRecords starts a node with a topic that holds the given number of 1000-byte records.
func newNodeWithRecords(t *testing.T, views *atomic.Int64, records int64) (n *testNode, topic uint64) {
	t.Helper()
	c := newEmptyCluster(t)
	n = c.startNode(1, c.metadataMembers(1), func(kv store.KV) store.KV { return viewCountingKV{kv, views} })
	ctx := testkit.Context(t)
	n.registerInMetadata(ctx)
	topic = n.createTopic(ctx, "t", 1, 1)
	n.fillTopic(ctx, topic, records)

	// Wait until all records are readable, which happens shortly after they are acknowledged. An
	// earlier read would get responses of sizes that the tests do not expect.
	g := firstPartitionReplica(n).Status.Load().Group
	testkit.Eventually(t, "all records are readable", func() bool {
		v, err := n.kv.View()
		must(t, err)
		defer func() { must(t, v.Close()) }()
		generation, err := store.CurrentKeyGeneration(v, g)
		must(t, err)
		_, high, err := partition.ReadBounds(v, store.StateMachineKeyPrefix(g, generation))
		must(t, err)
		return int64(high) == records
	})
	return n, topic
}

const prefilledRecordCount = 3000 // each record has 1000 bytes

func (n *testNode) fillTopic(ctx context.Context, topic uint64, records int64) {
	n.t.Helper()
	rpc, err := n.logClient.Append(ctx)
	must(n.t, err)
	record := strings.Repeat("x", testRecordBytesMax)
	b := encodeBatch(n.t, recordbatch.None, record, record, record)
	for i := range uint64(records / 3) {
		must(n.t, rpc.Send(&multiraftv1.AppendRequest{Items: []*multiraftv1.AppendItem{newAppendItem(i, topic, 0, b)}}))
	}

	must(n.t, rpc.CloseSend())
	for _, r := range readAllAppendResults(n.t, rpc) {
		if r.GetReceipt() == nil {
			n.t.Fatalf("Append result while filling the topic = %v, want a receipt", r)
		}
	}
}

// startSlowRead starts a read on a new connection with the smallest possible flow control window.
func (n *testNode) startSlowRead(
	ctx context.Context, topic uint64,
) grpc.ServerStreamingClient[multiraftv1.ReadResponse] {
	n.t.Helper()
	conn := dialServer(n.t, n.addr, grpc.WithStaticStreamWindowSize(64<<10))
	n.t.Cleanup(func() { must(n.t, conn.Close()) })
	rpc, err := multiraftv1.NewLogServiceClient(conn).Read(ctx, &multiraftv1.ReadRequest{
		TopicId: topic,
		From:    &multiraftv1.ReadRequest_Offset{},
		Follow:  true,
	})
	must(n.t, err)
	return rpc
}

// A read whose client has stopped receiving must not keep a read view of the store open. The node
// disconnects that client when another call needs the response buffer space.
func TestSlowReaderIsDisconnected(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		var views atomic.Int64
		n, topic := newNodeWithRecords(t, &views, prefilledRecordCount)
		ctx := testkit.Context(t)
		rpc := n.startSlowRead(ctx, topic)
		testkit.Eventually(t, "the reader is stuck", func() bool {
			bytes, sending := n.responseBufferUsage()
			return sending == 1 && bytes > broker.ReadBytesDefault
		})
		if v := views.Load(); v != 0 {
			t.Errorf("blocked read keeps %d store read views open, want 0", v)
		}
		if bytes, _ := n.responseBufferUsage(); bytes > 2*broker.ReadBytesDefault {
			t.Errorf("blocked read holds %d bytes of the response buffer, want at most %d",
				bytes, 2*broker.ReadBytesDefault)
		}

		waiting := n.services.broker.ResponseBuffer.NewReservation(ctx, "127.0.0.1", false)
		must(t, waiting.Take(ctx, hostBufferBytesMax))
		waiting.Close()
		var err error
		for err == nil {
			_, err = rpc.Recv()
		}

		wantCode(t, err, codes.Unavailable)
		if got := n.routerCounters.Shed.Severed.Load(); got != 1 {
			t.Errorf("Shed.Severed after disconnecting a slow reader = %d, want 1", got)
		}
	})
}

func TestCaughtUpReaderHoldsNoBuffer(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		var views atomic.Int64
		// These records fit in one response. That response is larger than trackedResponseBytesMin, so
		// it holds buffer space until the client has read it.
		const records = 600

		n, topic := newNodeWithRecords(t, &views, records)
		ctx := testkit.Context(t)
		rpc := n.startSlowRead(ctx, topic)
		_, err := rpc.Recv() // the first response only reports the start position
		must(t, err)

		resp, err := rpc.Recv()
		must(t, err)
		if resp.GetNextOffset() != records {
			t.Fatalf("the response ends at offset %d, want %d", resp.GetNextOffset(), records)
		}

		// After the records, the node sends an empty response. That send blocks until the records are
		// written out, which is how the node detects that the client has read them.
		resp, err = rpc.Recv()
		must(t, err)

		if len(resp.GetBatches()) != 0 || resp.GetNextOffset() != records || resp.GetHighWatermark() != records ||
			resp.GetEndOffset() != -1 {
			t.Errorf("Read() response after catching up = %v, want no batches, next offset and high watermark %d, "+
				"and end offset -1", resp, records)
		}

		testkit.Eventually(t, "nothing is held", func() bool {
			bytes, sending := n.responseBufferUsage()
			return bytes == 0 && sending == 0
		})
		n.appendValues(ctx, topic, 0, "one more")
		resp, err = rpc.Recv()
		must(t, err)
		if len(resp.GetBatches()) != 1 || resp.GetNextOffset() != records+1 {
			t.Errorf("Read() response after one more append = %v, want 1 batch and next offset %d", resp, records+1)
		}
	})
}

func TestRelayedReadUsesResponseBuffer(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := newCluster(t, 2)
		ctx := testkit.Context(t)
		topic := c.nodes[1].createTopic(ctx, "t", 2, 1)
		c.nodes[1].fillTopic(ctx, topic, prefilledRecordCount)
		var at, other *testNode

		for _, n := range c.nodes {
			if _, ok := n.core.Table().Replica(2); ok {
				at = n
			} else {
				other = n
			}
		}

		if at == nil || other == nil {
			t.Fatal("setup: partition 0 is on both nodes or neither, want exactly one")
		}

		rpc := other.startSlowRead(ctx, topic)
		// The relaying node buffers as much data as the gRPC window between the two nodes allows.
		testkit.Eventually(t, "the node that passes it on holds something", func() bool {
			bytes, _ := other.responseBufferUsage()
			return bytes > 0
		})

		for next := int64(0); next < prefilledRecordCount; {
			resp, err := rpc.Recv()
			must(t, err)
			next = resp.GetNextOffset()
		}

		for _, n := range c.nodes {
			testkit.Eventually(t, fmt.Sprintf("node %d holds nothing", n.id), func() bool {
				bytes, _ := n.responseBufferUsage()
				return bytes == 0
			})
		}
	})
}

func TestAppendResultsUseResponseBuffer(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		n := newSingleNode(t)
		ctx := testkit.Context(t)
		topic := n.createTopic(ctx, "t", 1, 1)
		rpc, err := n.logClient.Append(ctx)
		must(t, err)

		k := &proposalHolder{}
		n.interceptingCore.setInterceptFunc(k.holdIfProposal)
		const items = 100
		for i := range uint64(items) {
			must(t, rpc.Send(&multiraftv1.AppendRequest{
				Items: []*multiraftv1.AppendItem{newAppendItem(i, topic, 0, encodeBatch(t, recordbatch.None, "v"))},
			}))
		}

		testkit.Eventually(t, "all results have their room", func() bool {
			bytes, _ := n.responseBufferUsage()
			return bytes == items*reservedBytesPerResult
		})
		testkit.Eventually(t, "all are on their way", func() bool { return k.len() == items })
		k.completeHeldProposals(actors.ProposeResult{Err: actors.ErrOverloaded})
		must(t, rpc.CloseSend())
		if got := len(readAllAppendResults(t, rpc)); got != items {
			t.Errorf("Append returned %d results, want %d", got, items)
		}

		testkit.Eventually(t, "nothing is held", func() bool {
			bytes, _ := n.responseBufferUsage()
			return bytes == 0
		})
	})
}
