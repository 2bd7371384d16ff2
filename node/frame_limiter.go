package node

import (
	"context"
	"slices"
	"sync"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/transport"
)

// Limits on the bytes that peers may have queued in this node's mailboxes, and estimated sizes of
// decoded messages. Each peer that is registered in the metadata has its own limit. All unknown
// peers share one. The limits are small, because one peer's queued messages delay those of the
// others.
//
// Unknown peers also share a rate limit of about 170,000 messages per second, because rejecting
// their messages costs CPU. A legitimate node sends little before it is registered.
const (
	peerBytesMax               = 1 << 20
	unknownPeersBytesMax       = 64 << 10
	unknownPeersBytesPerSecond = 32 << 20
	pieceMessagesMax           = 256
	heartbeatBytes             = 192
	envelopeBytes              = 384
	entryBytes                 = 128
	controlBytes               = 96
	// The account that all unknown peers share, used in place of a node ID.
	unknownPeers       = 0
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
	// Reports whether the node is in the metadata.
	isKnown func(node uint64) bool
	// Rate limit shared by unknown peers.
	unknownRate transport.Pacer

	mu    sync.Mutex
	held  map[uint64]int64
	freed chan struct{} // closed when capacity is released; nil if there are no waiters
}

func newFrameLimiter(ctx context.Context, c *dispatch.Core, isKnown func(uint64) bool) *frameLimiter {
	return &frameLimiter{Core: c, deliver: c.FrameThen, ctx: ctx, isKnown: isKnown, unknownRate: transport.Pacer{BytesPerSecond: unknownPeersBytesPerSecond}, held: map[uint64]int64{}}
}

// Frame implements transport.Receiver. It blocks while the peer is over its limit. A peer with
// nothing queued may always deliver one piece.
func (i *frameLimiter) Frame(from uint64, f *raftv1.Frame) {
	account := from
	if !i.isKnown(from) {
		account = unknownPeers
	}
	for _, piece := range splitFrame(f) {
		size := frameBytes(piece)
		if account == unknownPeers && i.unknownRate.Wait(i.ctx, int(size)) != nil || !i.acquire(account, size) {
			return // the node is stopping
		}
		i.deliver(from, piece, func() { i.release(account, size) })
	}
}

// splitFrame splits a frame into frames of at most pieceMessagesMax messages, so that each is
// processed quickly. It preserves the order: heartbeats, envelopes, controls. The last piece
// carries the node report. A group's traces go with the first piece that has an envelope of that
// group.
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

// acquire blocks until the account has capacity for size bytes. It returns false if the node stops.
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
	limit := int64(peerBytesMax)
	if account == unknownPeers {
		limit = unknownPeersBytesMax
	}
	if held := i.held[account]; held > 0 && held+size > limit {
		if i.freed == nil {
			i.freed = make(chan struct{})
		}
		return i.freed, false
	}
	i.held[account] += size
	return nil, true
}

func (i *frameLimiter) release(account uint64, size int64) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.held[account] -= size; i.held[account] == 0 {
		delete(i.held, account)
	}
	if i.freed != nil {
		close(i.freed)
		i.freed = nil
	}
}

func frameBytes(f *raftv1.Frame) int64 {
	n := frameBytesOverhead + len(f.GetHeartbeats())*heartbeatBytes + len(f.GetControls())*controlBytes
	for _, e := range f.GetEnvelopes() {
		n += envelopeBytes + len(e.GetEntries())*entryBytes
		for _, entry := range e.GetEntries() {
			n += len(entry.GetData())
		}
	}
	return int64(n)
}
