package grpcapi

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"google.golang.org/grpc"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/reason"
)

// forwardedRequestBytesMax limits the size of a forwarded message. A single larger item is sent on
// its own.
const forwardedRequestBytesMax = 1 << 20

// forwardStream forwards items from one client's Append stream to the node that leads their
// partitions, over a second Append stream. Its goroutines exit before the handler of the client's
// stream returns.
//
// If the second stream breaks, sent items without a result fail with OUTCOME_UNKNOWN. Unsent items
// fail with NO_LEADER, because they were definitely not stored. The next item for that node starts
// a new forwardStream.
type forwardStream struct {
	clientStream *appendStream
	leaderNode   raftcore.NodeID
	wakeSender   chan struct{}

	mu sync.Mutex
	// unsentItems holds the items that wait to be forwarded. Their request IDs were assigned by
	// this forwardStream.
	unsentItems []*multiraftv1.AppendItem
	// pendingByRequestID holds the items that have no result yet. The key is the request ID that
	// this forwardStream assigned, not the client's.
	pendingByRequestID    map[uint64]*pendingAppendItem
	lastSentRequestID     uint64 // the highest request ID that was passed to gRPC
	lastAssignedRequestID uint64
	streamFailed          bool
}

// forwardItemToNode counts an item against this node's in-flight limits and queues it for node n.
func (st *appendStream) forwardItemToNode(n raftcore.NodeID, pi *pendingAppendItem, it *multiraftv1.AppendItem) error {
	if err := st.pipeline.ReserveForForwarding(&pi.InFlightAppend, it); err != nil {
		return err
	}

	st.service.cfg.Counters.Forwarded.Add(1)
	if pi.Span != nil {
		pi.traceForward(n, it)
	}

	for {
		f := st.forwardStreamTo(n)
		if f == nil {
			pi.Release()
			return shuttingDownError() // the client has disconnected and will not receive this error
		}
		if f.enqueueItem(pi, it) {
			return nil
		}
		st.removeForwardStream(f)
	}
}

// forwardStreamTo returns the forwarding stream to node n, and starts it if necessary. It returns
// nil if the client's stream is closing.
func (st *appendStream) forwardStreamTo(n raftcore.NodeID) *forwardStream {
	st.mu.Lock()
	defer st.mu.Unlock()

	if st.closed {
		return nil
	}

	f := st.forwardStreams[n]
	if f == nil {
		f = &forwardStream{
			clientStream:       st,
			leaderNode:         n,
			wakeSender:         make(chan struct{}, 1),
			pendingByRequestID: map[uint64]*pendingAppendItem{},
		}
		st.forwardStreams[n] = f
		st.forwardGoroutines.Go(f.run)
	}

	return f
}

func (st *appendStream) removeForwardStream(f *forwardStream) {
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.forwardStreams[f.leaderNode] == f {
		delete(st.forwardStreams, f.leaderNode)
	}
}

func (f *forwardStream) enqueueItem(pi *pendingAppendItem, it *multiraftv1.AppendItem) bool {
	f.mu.Lock()
	defer f.mu.Unlock()

	if f.streamFailed {
		return false
	}

	f.lastAssignedRequestID++
	it.RequestId = f.lastAssignedRequestID
	f.unsentItems = append(f.unsentItems, it)
	f.pendingByRequestID[f.lastAssignedRequestID] = pi
	signalNonBlocking(f.wakeSender)
	return true
}

func (f *forwardStream) run() {
	ctx, cancel := context.WithCancel(f.clientStream.ctx)
	err := f.connectAndSend(ctx, cancel)
	cancel()
	f.clientStream.removeForwardStream(f)
	f.failPendingItems(err)
}

// connectAndSend connects to the other node and sends items until the stream breaks. A second
// goroutine receives the results.
func (f *forwardStream) connectAndSend(ctx context.Context, cancel context.CancelFunc) error {
	conn, err := f.clientStream.service.forwarder.connect(ctx, f.leaderNode)
	if err != nil {
		return err
	}

	rpc, err := multiraftv1.NewLogServiceClient(conn).Append(
		f.clientStream.service.forwarder.outgoingContext(ctx, f.clientStream.requestOrigin))
	if err != nil {
		return err
	}

	received := make(chan error, 1)
	go func() {
		received <- f.receiveLoop(rpc)
		cancel() // unblocks a Send in progress
	}()
	err = f.sendLoop(ctx, rpc)
	cancel()
	return cmp.Or(<-received, err)
}

func (f *forwardStream) sendLoop(
	ctx context.Context, rpc grpc.BidiStreamingClient[multiraftv1.AppendRequest, multiraftv1.AppendResponse],
) error {
	for {
		items := f.takeItemsToSend()
		if len(items) == 0 {
			select {
			case <-f.wakeSender:
				continue
			case <-ctx.Done():
				return ctx.Err()
			}
		}

		if err := rpc.Send(&multiraftv1.AppendRequest{Items: items}); err != nil {
			return err
		}
	}
}

// takeItemsToSend removes as many items from the queue as fit in one message, and marks them as
// sent. The other node rejects a message of more than pendingItemsPerStreamMax items.
func (f *forwardStream) takeItemsToSend() []*multiraftv1.AppendItem {
	f.mu.Lock()
	defer f.mu.Unlock()

	n := 0
	size := int64(0)
	for n < min(len(f.unsentItems), pendingItemsPerStreamMax) &&
		(n == 0 || size+f.pendingByRequestID[f.unsentItems[n].RequestId].Bytes <= forwardedRequestBytesMax) {
		size += f.pendingByRequestID[f.unsentItems[n].RequestId].Bytes
		n++
	}

	if n == 0 {
		return nil
	}

	items := f.unsentItems[:n:n]
	f.unsentItems = f.unsentItems[n:]
	f.lastSentRequestID = items[n-1].RequestId
	return items
}

func (f *forwardStream) receiveLoop(
	rpc grpc.BidiStreamingClient[multiraftv1.AppendRequest, multiraftv1.AppendResponse],
) error {
	for {
		resp, err := rpc.Recv()
		if err != nil {
			return err
		}
		for _, r := range resp.GetResults() {
			f.handleResult(r)
		}
	}
}

func (f *forwardStream) handleResult(r *multiraftv1.AppendResult) {
	f.mu.Lock()
	pi, ok := f.pendingByRequestID[r.GetRequestId()]
	ok = ok && r.GetRequestId() <= f.lastSentRequestID
	if ok {
		delete(f.pendingByRequestID, r.GetRequestId())
	}
	f.mu.Unlock()

	if !ok {
		return // ignore a duplicate result, or one for an item that was never sent
	}

	pi.Release()
	switch o := r.GetOutcome().(type) {
	case *multiraftv1.AppendResult_Receipt:
		pi.observeLatency(f.clientStream.service.cfg.Counters.Now())
		pi.setResult(o.Receipt, nil)
	case *multiraftv1.AppendResult_Error:
		pi.setResult(nil, translateRemoteError(f.leaderNode, rpcErrorFromAppendError(o.Error)))
	default:
		pi.setResult(nil, rpcErrorf(reason.OutcomeUnknown,
			"node %d returned no result for the forwarded append; the batch may or may not be stored", f.leaderNode))
	}
}

// failPendingItems marks the stream as failed and fails every item that has no result yet.
func (f *forwardStream) failPendingItems(err error) {
	f.mu.Lock()
	f.streamFailed = true
	var ids []uint64
	for id := range f.pendingByRequestID {
		ids = append(ids, id)
	}
	f.mu.Unlock()

	slices.Sort(ids)
	maybeStored := f.lastSentRequestID

	// WRONG_CLUSTER means that the leader's address now belongs to a node of another cluster. That
	// node rejected the whole stream, so no item was stored.
	if rpcErrorFromStatus(err).reason == reason.WrongCluster {
		maybeStored = 0
	}

	// No lock is needed, because no other goroutine uses the items of a failed stream.
	for _, id := range ids {
		pi := f.pendingByRequestID[id]
		pi.Release()
		if id <= maybeStored {
			pi.setResult(nil, rpcErrorf(reason.OutcomeUnknown,
				"the append was forwarded to node %d, but the stream failed before a response arrived: %v",
				f.leaderNode, err))
			continue
		}
		pi.setResult(nil, rpcErrorf(reason.NoLeader, "cannot forward the append to node %d: %v", f.leaderNode, err))
	}

	clear(f.pendingByRequestID)
}
