package node

import (
	"context"
	"slices"
	"sync"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/transport"
)

// Limits on the bytes that peers may have queued in this node's actor mailboxes, and the estimated
// memory sizes of decoded messages.
//
// Each peer that is registered in the cluster metadata has its own limit, and all unknown peers
// share one. The limits are small, because one peer's queued messages delay those of the others.
//
// Unknown peers also share a rate limit of about 170,000 messages per second, because rejecting
// their messages costs CPU. A legitimate node sends little before it is registered.
const (
	peerQueuedBytesMax         = 1 << 20
	unknownPeersBytesMax       = 64 << 10
	unknownPeersBytesPerSecond = 32 << 20
	pieceMessagesMax           = 256
	heartbeatSizeEstimate      = 192
	envelopeSizeEstimate       = 384
	entrySizeEstimate          = 128
	controlSizeEstimate        = 96
	// unknownPeersKey replaces the node ID when the bytes of an unknown peer are counted.
	unknownPeersKey    = 0
	frameBytesOverhead = 512
)

// frameLimiter applies backpressure to peers: it passes their frames to the Core only as fast as
// the Core processes them. Mailboxes are unbounded, so a fast peer could otherwise exhaust the
// memory and delay the messages of all other peers.
//
// A known peer waits only for its own frames. The wait propagates through the connection's flow
// control, until the peer drops appends itself (invariant 21 in docs/invariants.md). Unknown peers
// wait for each other and are also rate limited. Large frames are delivered in pieces.
type frameLimiter struct {
	*dispatch.Core
	deliver func(from uint64, f *raftv1.Frame, done func()) // Core.FrameThen, except in tests
	ctx     context.Context                                 // canceled when the node stops
	// isKnown reports whether a node is registered in the cluster metadata.
	isKnown func(node uint64) bool
	// Rate limit shared by unknown peers.
	unknownPeerRate transport.RateLimiter

	mu            sync.Mutex
	queuedBytes   map[uint64]int64
	capacityFreed chan struct{} // closed when capacity is released; nil if there are no waiters
}

func newFrameLimiter(ctx context.Context, c *dispatch.Core, isKnown func(uint64) bool) *frameLimiter {
	return &frameLimiter{Core: c, deliver: c.FrameThen, ctx: ctx, isKnown: isKnown, unknownPeerRate: transport.RateLimiter{BytesPerSecond: unknownPeersBytesPerSecond}, queuedBytes: map[uint64]int64{}}
}

// Frame implements transport.Receiver. It blocks while the peer has too many bytes queued. A peer
// with nothing queued may always deliver one piece of a frame, whatever its size.
func (i *frameLimiter) Frame(from uint64, f *raftv1.Frame) {
	account := from
	if !i.isKnown(from) {
		account = unknownPeersKey
	}
	for _, piece := range splitFrame(f) {
		size := estimateFrameBytes(piece)
		if account == unknownPeersKey && i.unknownPeerRate.Wait(i.ctx, int(size)) != nil || !i.acquire(account, size) {
			return // the node is stopping
		}
		i.deliver(from, piece, func() { i.release(account, size) })
	}
}

// splitFrame splits a frame into pieces of at most pieceMessagesMax messages, so that each piece is
// processed quickly. The pieces keep the order: heartbeats, Raft messages, control messages. The
// last piece carries the sender's node status report. A Raft group's trace contexts go in the first
// piece that has a message of that group.
func splitFrame(f *raftv1.Frame) (all []*raftv1.Frame) {
	if len(f.GetHeartbeats())+len(f.GetEnvelopes())+len(f.GetControls()) <= pieceMessagesMax {
		return []*raftv1.Frame{f}
	}
	for part := range slices.Chunk(f.GetHeartbeats(), pieceMessagesMax) {
		all = append(all, &raftv1.Frame{Header: f.GetHeader(), Heartbeats: part})
	}
	first := len(all)
	for part := range slices.Chunk(f.GetEnvelopes(), pieceMessagesMax) {
		all = append(all, &raftv1.Frame{Header: f.GetHeader(), Envelopes: part})
	}
	assignTraces(f.GetTraces(), all[first:])
	for part := range slices.Chunk(f.GetControls(), pieceMessagesMax) {
		all = append(all, &raftv1.Frame{Header: f.GetHeader(), Controls: part})
	}
	all[len(all)-1].Report = f.GetReport()
	return all
}

func assignTraces(traces []*raftv1.TraceContext, pieces []*raftv1.Frame) {
	if len(traces) == 0 {
		return
	}
	pieceOf := map[uint64]*raftv1.Frame{}
	for _, piece := range slices.Backward(pieces) {
		for _, e := range piece.GetEnvelopes() {
			pieceOf[e.GetGroupId()] = piece
		}
	}
	for _, t := range traces {
		if piece := pieceOf[t.GetGroupId()]; piece != nil {
			piece.Traces = append(piece.Traces, t)
		}
	}
}

// acquire blocks until the peer identified by account may queue size more bytes. It returns false
// if the node stops.
func (i *frameLimiter) acquire(account uint64, size int64) bool {
	for {
		freed, ok := i.tryAcquire(account, size)
		if ok {
			return true
		}
		select {
		case <-freed:
		case <-i.ctx.Done():
			return false
		}
	}
}

func (i *frameLimiter) tryAcquire(account uint64, size int64) (freed <-chan struct{}, ok bool) {
	i.mu.Lock()
	defer i.mu.Unlock()
	limit := int64(peerQueuedBytesMax)
	if account == unknownPeersKey {
		limit = unknownPeersBytesMax
	}
	if held := i.queuedBytes[account]; held > 0 && held+size > limit {
		if i.capacityFreed == nil {
			i.capacityFreed = make(chan struct{})
		}
		return i.capacityFreed, false
	}
	i.queuedBytes[account] += size
	return nil, true
}

func (i *frameLimiter) release(account uint64, size int64) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.queuedBytes[account] -= size; i.queuedBytes[account] == 0 {
		delete(i.queuedBytes, account)
	}
	if i.capacityFreed != nil {
		close(i.capacityFreed)
		i.capacityFreed = nil
	}
}

func estimateFrameBytes(f *raftv1.Frame) int64 {
	n := frameBytesOverhead + len(f.GetHeartbeats())*heartbeatSizeEstimate + len(f.GetControls())*controlSizeEstimate
	for _, e := range f.GetEnvelopes() {
		n += envelopeSizeEstimate + len(e.GetEntries())*entrySizeEstimate
		for _, entry := range e.GetEntries() {
			n += len(entry.GetData())
		}
	}
	return int64(n)
}
