package transport

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
)

// ChunkReceiver is the non-blocking form of RPC.InstallSnapshot, used by Inproc. It must call reply
// once, from any goroutine. A nil response with a nil error asks for the next request.
type ChunkReceiver interface {
	SnapshotChunk(from uint64, req *raftv1.InstallSnapshotRequest, reply func(*raftv1.InstallSnapshotResponse, error))
}

// inprocSnapshotRetryDelay is the delay before a snapshot transfer resumes on a new stream.
const inprocSnapshotRetryDelay = 50 * time.Millisecond

// inprocSnapshot is a snapshot transfer in an Inproc network. Each step sends one request and waits
// for the reply.
//
// Invariant: exactly one of these is outstanding: a scheduled step, a request or reply in flight,
// or the receiver's handling of a request. attempt numbers the streams, so that late events from a
// broken stream are ignored.
type inprocSnapshot struct {
	net               *Inproc
	from              *InprocLink
	to                uint64
	peer              *InprocLink // destination of the current stream; nil between streams
	attempt           int
	deliveredRequests int  // number of requests delivered
	idle              bool // no request has been delivered recently
	ended             bool

	mu       sync.Mutex // guards transfer; net.mu guards the other fields
	transfer *snapshotTransfer
}

// ServeSnapshots sets the receiver of the snapshots sent to this node. Without a receiver,
// snapshots are rejected.
func (l *InprocLink) ServeSnapshots(r ChunkReceiver) {
	l.net.mu.Lock()
	defer l.net.mu.Unlock()
	l.chunkReceiver = r
}

// SendSnapshot sends s to node to, like Transport.SendSnapshot. A chunk has the latency of a frame.
func (l *InprocLink) SendSnapshot(to uint64, s SnapshotSource) {
	n := l.net
	o := &inprocSnapshot{net: n, from: l, to: to, transfer: newSnapshotTransfer(s, l.identity.header())}
	n.mu.Lock()
	busy := 0
	for _, other := range n.snapshots {
		if other.from == l {
			busy++
		}
	}
	var evicted *inprocSnapshot
	if busy >= n.snapshotsMax {
		evicted = n.takeIdleSnapshot(l, to)
	}
	refused := busy >= n.snapshotsMax && evicted == nil || n.links[l.identity.Node] != l
	if !refused {
		n.snapshots = append(n.snapshots, o)
	}
	n.mu.Unlock()
	n.schedule(0, func() {
		if refused {
			n.counters.SnapshotsRefused.Add(1)
			s.Ended(nil, fmt.Errorf("%w: %d snapshots are already being sent", ErrTooManySnapshots, busy))
			return
		}
		if evicted != nil {
			evicted.end(nil, ErrSnapshotStalled)
		}
		n.counters.SnapshotsSent.Add(1)
		o.scheduleIdleCheck(0)
		if err := o.transfer.open(); err != nil {
			o.end(nil, err)
			return
		}
		o.sendNextRequest()
	})
}

// takeIdleSnapshot returns an idle transfer from l to a node other than to, or nil. It clears the
// idle flag so that the transfer is not returned twice. n.mu must be held.
func (n *Inproc) takeIdleSnapshot(l *InprocLink, to uint64) *inprocSnapshot {
	i := slices.IndexFunc(n.snapshots, func(o *inprocSnapshot) bool { return o.from == l && o.to != to && o.idle })
	if i < 0 {
		return nil
	}
	n.snapshots[i].idle = false
	return n.snapshots[i]
}

// scheduleIdleCheck marks the transfer as idle if no further request is delivered within the idle
// timeout.
func (o *inprocSnapshot) scheduleIdleCheck(delivered int) {
	o.net.schedule(snapshotStallTimeout/snapshotIdleDivisor, func() {
		o.net.mu.Lock()
		defer o.net.mu.Unlock()
		o.idle = o.idle || o.deliveredRequests == delivered
	})
}

// sendNextRequest sends the next request, and opens a new stream first if necessary.
func (o *inprocSnapshot) sendNextRequest() {
	n := o.net
	n.mu.Lock()
	if o.ended {
		n.mu.Unlock()
		return
	}
	if n.links[o.from.identity.Node] != o.from {
		n.mu.Unlock()
		o.end(nil, ErrClosed)
		return
	}
	if o.peer == nil && n.reachable(o.from, o.to) {
		o.peer = n.links[o.to]
	}
	reached := o.peer != nil
	n.mu.Unlock()
	if !reached {
		o.handleStreamError(ErrPeerEnded)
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
	b := n.marshalChunk(req)
	lost, delay, attempt := n.shouldInjectFault(n.faults.ChunkLossPerMille), n.randomDelay(n.faults.LatePerMille), o.attempt
	n.mu.Unlock()
	n.schedule(delay, func() { o.arrive(b, lost, attempt) })
}

// marshalChunk marshals req, and flips a bit of its data if that fault fires. n.mu must be held.
func (n *Inproc) marshalChunk(req *raftv1.InstallSnapshotRequest) []byte {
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

// arrive delivers a marshaled request to the receiver and schedules the reply.
func (o *inprocSnapshot) arrive(b []byte, lost bool, attempt int) {
	to := o.streamPeer(attempt)
	switch {
	case to == nil:
		return
	case lost:
		o.net.counters.SnapshotChunksLost.Add(1)
		o.handleStreamError(ErrPeerEnded)
		return
	case to.chunkReceiver == nil:
		o.handleStreamError(toStatus(ErrNotStarted))
		return
	}
	req := &raftv1.InstallSnapshotRequest{}
	if err := proto.Unmarshal(b, req); err != nil {
		panic(fmt.Sprintf("transport: cannot unmarshal a snapshot chunk that was just marshaled: %v", err))
	}
	o.net.counters.SnapshotChunksReceived.Add(1)
	o.watchForStall(attempt)
	to.chunkReceiver.SnapshotChunk(o.from.identity.Node, req, func(resp *raftv1.InstallSnapshotResponse, err error) {
		o.net.mu.Lock()
		lost, delay := o.net.shouldInjectFault(o.net.faults.ChunkLossPerMille), o.net.randomDelay(o.net.faults.LatePerMille)
		o.net.mu.Unlock()
		o.net.schedule(delay, func() { o.handleReply(resp, err, lost, attempt) })
	})
}

// watchForStall breaks the stream if the receiver does not reply within the stall timeout.
func (o *inprocSnapshot) watchForStall(attempt int) {
	o.net.mu.Lock()
	o.deliveredRequests++
	o.idle = false
	delivered := o.deliveredRequests
	o.net.mu.Unlock()
	o.scheduleIdleCheck(delivered)
	o.net.schedule(snapshotStallTimeout, func() {
		o.net.mu.Lock()
		stalled := o.peer != nil && o.attempt == attempt && o.deliveredRequests == delivered && !o.ended
		o.net.mu.Unlock()
		if stalled {
			o.handleStreamError(ErrSnapshotStalled)
		}
	})
}

// streamPeer returns the destination of the given attempt's stream, or nil if that stream is
// broken.
func (o *inprocSnapshot) streamPeer(attempt int) *InprocLink {
	o.net.mu.Lock()
	defer o.net.mu.Unlock()
	if o.ended || o.attempt != attempt {
		return nil
	}
	return o.peer
}

func (o *inprocSnapshot) handleReply(resp *raftv1.InstallSnapshotResponse, err error, lost bool, attempt int) {
	switch {
	case o.streamPeer(attempt) == nil:
	case lost:
		o.net.counters.SnapshotChunksLost.Add(1)
		o.handleStreamError(ErrPeerEnded)
	case err != nil:
		o.handleStreamError(err)
	case resp == nil:
		o.sendNextRequest()
	default:
		o.mu.Lock()
		over, err := o.transfer.handleResponse(resp)
		o.mu.Unlock()
		o.finishOrResume(over, resp, err)
	}
}

func (o *inprocSnapshot) handleStreamError(cause error) {
	o.mu.Lock()
	over, err := o.transfer.handleStreamError(cause)
	o.mu.Unlock()
	o.finishOrResume(over, nil, err)
}

// finishOrResume ends the transfer if it is over, and otherwise schedules a new stream.
func (o *inprocSnapshot) finishOrResume(over bool, resp *raftv1.InstallSnapshotResponse, err error) {
	if over {
		o.end(resp, err)
		return
	}
	o.net.counters.SnapshotStreamsResumed.Add(1)
	o.net.mu.Lock()
	o.peer = nil
	o.attempt++
	o.net.mu.Unlock()
	o.net.schedule(inprocSnapshotRetryDelay, o.sendNextRequest)
}

func (o *inprocSnapshot) end(resp *raftv1.InstallSnapshotResponse, err error) {
	n := o.net
	n.mu.Lock()
	first := !o.ended
	o.ended = true
	n.snapshots = slices.DeleteFunc(n.snapshots, func(other *inprocSnapshot) bool { return other == o })
	n.mu.Unlock()
	if !first {
		return
	}
	if err != nil {
		n.counters.SnapshotsBroken.Add(1)
	}
	o.transfer.source.Ended(resp, err)
}

// breakSnapshots breaks the streams whose destination is unreachable or has restarted, and returns
// their transfers. n.mu must be held. The caller must pass the result to scheduleSnapshots after
// unlocking.
func (n *Inproc) breakSnapshots() []*inprocSnapshot {
	var broken []*inprocSnapshot
	for _, o := range n.snapshots {
		if o.peer != nil && (n.links[o.to] != o.peer || !n.reachable(o.from, o.to)) {
			o.peer = nil
			o.attempt++
			broken = append(broken, o)
		}
	}
	return broken
}

func (n *Inproc) scheduleSnapshots(broken []*inprocSnapshot) {
	for _, o := range broken {
		n.schedule(0, func() { o.handleStreamError(ErrPeerEnded) })
	}
}
