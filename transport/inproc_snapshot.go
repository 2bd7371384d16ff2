package transport

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
)

// SnapshotChunkReceiver is the non-blocking form of RPCHandler.InstallSnapshot, used by
// InprocNetwork. OnSnapshotChunk must call reply once, from any goroutine. Calling reply(nil, nil)
// asks for the next chunk.
type SnapshotChunkReceiver interface {
	OnSnapshotChunk(from uint64, req *raftv1.InstallSnapshotRequest, reply func(*raftv1.InstallSnapshotResponse, error))
}

// inprocSnapshotRetryDelay is the delay before a snapshot transfer resumes on a new stream.
const inprocSnapshotRetryDelay = 50 * time.Millisecond

// inprocSnapshotTransfer is a snapshot transfer in an InprocNetwork. It sends one request at a time
// and waits for the reply, so only one event is ever pending for it.
//
// streamAttemptNumber is incremented for each new stream, so that late events from a broken stream
// can be ignored.
type inprocSnapshotTransfer struct {
	net                   *InprocNetwork
	from                  *InprocEndpoint
	to                    uint64
	streamDestination     *InprocEndpoint // destination of the current stream; nil between streams
	streamAttemptNumber   int
	deliveredRequestCount int
	idle                  bool // no request was delivered within the idle timeout
	ended                 bool

	mu       sync.Mutex // guards transfer; net.mu guards the other fields
	transfer *snapshotTransfer
}

// SetSnapshotReceiver sets the receiver of the snapshots sent to this node. Without a receiver,
// snapshots are rejected.
func (l *InprocEndpoint) SetSnapshotReceiver(r SnapshotChunkReceiver) {
	l.net.mu.Lock()
	defer l.net.mu.Unlock()
	l.chunkReceiver = r
}

// SendSnapshot sends the snapshot s to the given node, like Transport.SendSnapshot. Each chunk gets
// the same simulated network delay as an ordinary frame.
func (l *InprocEndpoint) SendSnapshot(to uint64, s SnapshotSource) {
	n := l.net
	o := &inprocSnapshotTransfer{net: n, from: l, to: to, transfer: newSnapshotTransfer(s, l.identity.header())}
	n.mu.Lock()
	busy := 0

	for _, other := range n.snapshotTransfers {
		if other.from == l {
			busy++
		}
	}

	var evicted *inprocSnapshotTransfer
	if busy >= n.concurrentSnapshotsMax {
		evicted = n.pickSnapshotToEvict(l, to)
	}

	refused := busy >= n.concurrentSnapshotsMax && evicted == nil || n.endpointsByNode[l.identity.NodeID] != l
	if !refused {
		n.snapshotTransfers = append(n.snapshotTransfers, o)
	}
	n.mu.Unlock()

	n.schedule(0, func() {
		if refused {
			n.counters.SnapshotsRefused.Add(1)
			s.Ended(nil, fmt.Errorf("%w: %d snapshots are already being sent", ErrTooManySnapshots, busy))
			return
		}

		if evicted != nil {
			evicted.endTransfer(nil, ErrSnapshotStalled)
		}

		n.counters.SnapshotsSent.Add(1)
		o.scheduleIdleCheck(0)
		if err := o.transfer.openSource(); err != nil {
			o.endTransfer(nil, err)
			return
		}
		o.sendNextRequest()
	})
}

// pickSnapshotToEvict picks a stalled snapshot transfer that the endpoint l may cancel to make
// space for a new snapshot, or returns nil. It never picks a transfer that has the same destination
// node as the new snapshot. It clears the picked transfer's idle flag, so that the transfer is not
// picked twice. n.mu must be held.
func (n *InprocNetwork) pickSnapshotToEvict(l *InprocEndpoint, to uint64) *inprocSnapshotTransfer {
	i := slices.IndexFunc(n.snapshotTransfers, func(o *inprocSnapshotTransfer) bool {
		return o.from == l && o.to != to && o.idle
	})
	if i < 0 {
		return nil
	}
	n.snapshotTransfers[i].idle = false
	return n.snapshotTransfers[i]
}

// scheduleIdleCheck sets a timer that marks the transfer as idle if no further request is delivered
// within the idle timeout. The caller passes the current value of o.deliveredRequestCount.
func (o *inprocSnapshotTransfer) scheduleIdleCheck(delivered int) {
	o.net.schedule(snapshotStallTimeout/snapshotIdleTimeoutDivisor, func() {
		o.net.mu.Lock()
		defer o.net.mu.Unlock()
		o.idle = o.idle || o.deliveredRequestCount == delivered
	})
}

// sendNextRequest sends the next request, and opens a new stream first if necessary.
func (o *inprocSnapshotTransfer) sendNextRequest() {
	n := o.net
	n.mu.Lock()
	if o.ended {
		n.mu.Unlock()
		return
	}

	if n.endpointsByNode[o.from.identity.NodeID] != o.from {
		n.mu.Unlock()
		o.endTransfer(nil, ErrClosed)
		return
	}

	if o.streamDestination == nil && n.reachable(o.from, o.to) {
		o.streamDestination = n.endpointsByNode[o.to]
	}

	reached := o.streamDestination != nil
	n.mu.Unlock()

	if !reached {
		o.handleStreamError(ErrPeerClosedStream)
		return
	}

	o.mu.Lock()
	req, _, err := o.transfer.nextRequest()
	o.mu.Unlock()

	if err != nil {
		o.handleStreamError(err)
		return
	}

	n.counters.SnapshotChunksSent.Add(1)
	n.mu.Lock()
	b := n.marshalChunkWithFaults(req)
	lost := n.shouldInjectFault(n.faults.ChunkLossPerMille)
	delay := n.randomDelay(n.faults.LongDelayPerMille)
	attempt := o.streamAttemptNumber
	n.mu.Unlock()
	n.schedule(delay, func() { o.deliverRequest(b, lost, attempt) })
}

// marshalChunkWithFaults marshals req. With a chance of ChunkCorruptPerMille in 1000, it first
// flips a bit of the chunk's data. n.mu must be held.
func (n *InprocNetwork) marshalChunkWithFaults(req *raftv1.InstallSnapshotRequest) []byte {
	if len(req.GetData()) > 0 && n.shouldInjectFault(n.faults.ChunkCorruptPerMille) {
		n.counters.SnapshotChunksCorrupted.Add(1)
		req.Data = slices.Clone(req.GetData())
		req.Data[n.rand(uint64(len(req.GetData())))] ^= 1 << n.rand(8)
	}

	b, err := proto.Marshal(req)
	if err != nil {
		panic(fmt.Sprintf("transport: cannot marshal a snapshot chunk: %v", err))
	}
	return b
}

// deliverRequest delivers a marshaled request to the receiver and schedules the reply.
func (o *inprocSnapshotTransfer) deliverRequest(b []byte, lost bool, attempt int) {
	to := o.currentStreamDestination(attempt)
	switch {
	case to == nil:
		return
	case lost:
		o.net.counters.SnapshotChunksLost.Add(1)
		o.handleStreamError(ErrPeerClosedStream)
		return
	case to.chunkReceiver == nil:
		o.handleStreamError(toGRPCStatus(ErrNotStarted))
		return
	}

	req := &raftv1.InstallSnapshotRequest{}
	if err := proto.Unmarshal(b, req); err != nil {
		panic(fmt.Sprintf("transport: cannot unmarshal a snapshot chunk that was just marshaled: %v", err))
	}

	o.net.counters.SnapshotChunksReceived.Add(1)
	o.watchForStall(attempt)
	to.chunkReceiver.OnSnapshotChunk(o.from.identity.NodeID, req,
		func(resp *raftv1.InstallSnapshotResponse, err error) {
			o.net.mu.Lock()
			lost := o.net.shouldInjectFault(o.net.faults.ChunkLossPerMille)
			delay := o.net.randomDelay(o.net.faults.LongDelayPerMille)
			o.net.mu.Unlock()
			o.net.schedule(delay, func() { o.handleReply(resp, err, lost, attempt) })
		})
}

// watchForStall breaks the stream if the receiver does not reply within the stall timeout.
func (o *inprocSnapshotTransfer) watchForStall(attempt int) {
	o.net.mu.Lock()
	o.deliveredRequestCount++
	o.idle = false
	delivered := o.deliveredRequestCount
	o.net.mu.Unlock()

	o.scheduleIdleCheck(delivered)
	o.net.schedule(snapshotStallTimeout, func() {
		o.net.mu.Lock()
		stalled := o.streamDestination != nil && o.streamAttemptNumber == attempt &&
			o.deliveredRequestCount == delivered && !o.ended
		o.net.mu.Unlock()
		if stalled {
			o.handleStreamError(ErrSnapshotStalled)
		}
	})
}

// currentStreamDestination returns the endpoint that receives the snapshot. It returns nil if the
// stream with the given attempt number is no longer open.
func (o *inprocSnapshotTransfer) currentStreamDestination(attempt int) *InprocEndpoint {
	o.net.mu.Lock()
	defer o.net.mu.Unlock()
	if o.ended || o.streamAttemptNumber != attempt {
		return nil
	}
	return o.streamDestination
}

func (o *inprocSnapshotTransfer) handleReply(resp *raftv1.InstallSnapshotResponse, err error, lost bool, attempt int) {
	switch {
	case o.currentStreamDestination(attempt) == nil:
	case lost:
		o.net.counters.SnapshotChunksLost.Add(1)
		o.handleStreamError(ErrPeerClosedStream)
	case err != nil:
		o.handleStreamError(err)
	case resp == nil:
		o.sendNextRequest()
	default:
		o.mu.Lock()
		finished, err := o.transfer.handleResponse(resp)
		isRetrying := o.transfer.isRetrying()
		o.mu.Unlock()

		if !finished && !isRetrying {
			o.sendNextRequest()
			return
		}
		o.finishOrResume(finished, resp, err)
	}
}

func (o *inprocSnapshotTransfer) handleStreamError(cause error) {
	o.mu.Lock()
	finished, err := o.transfer.handleStreamError(cause)
	o.mu.Unlock()
	o.finishOrResume(finished, nil, err)
}

// finishOrResume ends the transfer if it has finished, and otherwise schedules a new stream.
func (o *inprocSnapshotTransfer) finishOrResume(finished bool, resp *raftv1.InstallSnapshotResponse, err error) {
	if finished {
		o.endTransfer(resp, err)
		return
	}

	o.net.counters.SnapshotStreamsResumed.Add(1)
	o.net.mu.Lock()
	o.streamDestination = nil
	o.streamAttemptNumber++
	o.net.mu.Unlock()
	o.net.schedule(inprocSnapshotRetryDelay, o.sendNextRequest)
}

func (o *inprocSnapshotTransfer) endTransfer(resp *raftv1.InstallSnapshotResponse, err error) {
	n := o.net
	n.mu.Lock()
	first := !o.ended
	o.ended = true
	n.snapshotTransfers = slices.DeleteFunc(n.snapshotTransfers, func(other *inprocSnapshotTransfer) bool {
		return other == o
	})
	n.mu.Unlock()

	if !first {
		return
	}
	if err != nil {
		n.counters.SnapshotsInterrupted.Add(1)
	}
	o.transfer.source.Ended(resp, err)
}

// disconnectSnapshotStreams breaks the streams whose destination is unreachable or has restarted,
// and returns their transfers. n.mu must be held. The caller must pass the result to
// scheduleSnapshotStreamErrors after unlocking.
func (n *InprocNetwork) disconnectSnapshotStreams() []*inprocSnapshotTransfer {
	var broken []*inprocSnapshotTransfer
	for _, o := range n.snapshotTransfers {
		if o.streamDestination != nil &&
			(n.endpointsByNode[o.to] != o.streamDestination || !n.reachable(o.from, o.to)) {
			o.streamDestination = nil
			o.streamAttemptNumber++
			broken = append(broken, o)
		}
	}
	return broken
}

func (n *InprocNetwork) scheduleSnapshotStreamErrors(broken []*inprocSnapshotTransfer) {
	for _, o := range broken {
		n.schedule(0, func() { o.handleStreamError(ErrPeerClosedStream) })
	}
}
