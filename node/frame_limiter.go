package node

import (
	"context"
	"slices"
	"sync"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/transport"
)

// Limits on the bytes that peers may have queued in this node's actor mailboxes. The estimated*
// constants approximate the memory that one decoded message takes.
//
// Each peer that is registered in the cluster metadata has its own limit. All unknown
// (unregistered) peers share one limit. The limits are small, because one peer's queued messages
// delay the messages of other peers.
//
// Unknown peers also share a rate limit of about 170,000 messages per second, because rejecting
// their messages costs CPU. The rate limit does not hurt a legitimate node, which sends little
// before it is registered.
const (
	peerQueuedBytesMax           = 1 << 20
	unknownPeersQueuedBytesMax   = 64 << 10
	unknownPeersBytesPerSecond   = 32 << 20
	messagesPerSubframeMax       = 4 * transport.MessagesPerBlock
	estimatedHeartbeatBytes      = 192
	estimatedEnvelopeBytes       = 384
	estimatedEntryBytes          = 128
	estimatedControlMessageBytes = 96
	// sharedKeyForUnknownPeers replaces the node ID as a map key for all peers that are not
	// registered in the cluster metadata. These peers therefore share one limit on queued bytes.
	sharedKeyForUnknownPeers = 0
	frameOverheadBytes       = 512
)

// inboundFrameLimiter applies backpressure to peers. It passes their frames (batches of Raft
// messages) to dispatch.Core only as fast as the actors process them. Mailboxes are unbounded, so a
// fast peer could otherwise exhaust the memory and delay the messages of all other peers.
//
// Each peer that is registered in the cluster metadata has its own limit on queued bytes. At the
// limit, the node stops reading that peer's frames. The connection's flow control then slows the
// peer down, until the peer starts to drop its AppendEntries messages (invariant 21 in
// docs/internals/invariants.md). All unregistered peers share one limit, and are also rate limited.
// Large frames are delivered in pieces.
type inboundFrameLimiter struct {
	*dispatch.Core
	// deliverFrame passes a frame to the actors and calls done once they have processed it. Tests
	// replace it.
	deliverFrame func(from uint64, f *raftv1.Frame, done func())
	ctx          context.Context // canceled when the node stops
	// isRegisteredNode reports whether a node is registered in the cluster metadata.
	isRegisteredNode func(node uint64) bool
	// unknownPeerRateLimiter is shared by all peers that are not registered in the cluster
	// metadata.
	unknownPeerRateLimiter transport.RateLimiter

	mu                sync.Mutex
	queuedBytesByPeer map[uint64]int64
	// Closed when queued bytes are released; nil if no peer is waiting.
	capacityFreed chan struct{}
}

func newInboundFrameLimiter(ctx context.Context, c *dispatch.Core, isKnown func(uint64) bool) *inboundFrameLimiter {
	return &inboundFrameLimiter{
		Core:                   c,
		deliverFrame:           c.FrameThen,
		ctx:                    ctx,
		isRegisteredNode:       isKnown,
		unknownPeerRateLimiter: transport.RateLimiter{BytesPerSecond: unknownPeersBytesPerSecond},
		queuedBytesByPeer:      map[uint64]int64{},
	}
}

// Frame implements transport.Receiver. It blocks while the peer has too many bytes queued. A large
// frame is split into pieces. If the peer has nothing queued, its next piece is admitted even if
// the piece exceeds the limit.
func (i *inboundFrameLimiter) Frame(from uint64, f *raftv1.Frame) {
	peerKey := from
	if !i.isRegisteredNode(from) {
		peerKey = sharedKeyForUnknownPeers
	}

	pieces := []*raftv1.Frame{f}
	if len(f.GetHeartbeats())+len(f.GetEnvelopes())+len(f.GetControls()) > messagesPerSubframeMax {
		pieces = splitFrame(f)
	}

	for _, piece := range pieces {
		size := estimateFrameBytes(piece)
		if peerKey == sharedKeyForUnknownPeers && i.unknownPeerRateLimiter.Wait(i.ctx, int(size)) != nil ||
			!i.reserveQueueBytes(peerKey, size) {
			return // the node is stopping
		}
		i.deliverFrame(from, piece, func() { i.releaseQueueBytes(peerKey, size) })
	}
}

// splitFrame splits a frame (a batch of messages from one peer) into pieces of at most
// messagesPerSubframeMax messages, so that each piece is processed quickly.
//
//   - The pieces hold the heartbeats first, then the Raft messages, then the control messages.
//   - The last piece carries the sender's node status report.
//   - A trace context goes in the first piece that has a message for its Raft group.
func splitFrame(f *raftv1.Frame) (all []*raftv1.Frame) {
	for part := range slices.Chunk(f.GetHeartbeats(), messagesPerSubframeMax) {
		all = append(all, &raftv1.Frame{Header: f.GetHeader(), Heartbeats: part})
	}

	first := len(all)
	for part := range slices.Chunk(f.GetEnvelopes(), messagesPerSubframeMax) {
		all = append(all, &raftv1.Frame{Header: f.GetHeader(), Envelopes: part})
	}

	distributeTraceContexts(f.GetTraces(), all[first:])
	for part := range slices.Chunk(f.GetControls(), messagesPerSubframeMax) {
		all = append(all, &raftv1.Frame{Header: f.GetHeader(), Controls: part})
	}

	all[len(all)-1].Report = f.GetReport()
	return all
}

func distributeTraceContexts(traces []*raftv1.TraceContext, pieces []*raftv1.Frame) {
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

// reserveQueueBytes blocks until size more bytes fit within a peer's queue limit. peerKey is the
// peer's node ID, or sharedKeyForUnknownPeers. reserveQueueBytes returns false if the node stops.
func (i *inboundFrameLimiter) reserveQueueBytes(peerKey uint64, size int64) bool {
	for {
		freed, ok := i.tryReserveQueueBytes(peerKey, size)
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

func (i *inboundFrameLimiter) tryReserveQueueBytes(peerKey uint64, size int64) (freed <-chan struct{}, ok bool) {
	i.mu.Lock()
	defer i.mu.Unlock()

	limit := int64(peerQueuedBytesMax)
	if peerKey == sharedKeyForUnknownPeers {
		limit = unknownPeersQueuedBytesMax
	}

	if held := i.queuedBytesByPeer[peerKey]; held > 0 && held+size > limit {
		if i.capacityFreed == nil {
			i.capacityFreed = make(chan struct{})
		}
		return i.capacityFreed, false
	}

	i.queuedBytesByPeer[peerKey] += size
	return nil, true
}

func (i *inboundFrameLimiter) releaseQueueBytes(peerKey uint64, size int64) {
	i.mu.Lock()
	defer i.mu.Unlock()

	i.queuedBytesByPeer[peerKey] -= size
	if i.queuedBytesByPeer[peerKey] == 0 {
		delete(i.queuedBytesByPeer, peerKey)
	}
	if i.capacityFreed != nil {
		close(i.capacityFreed)
		i.capacityFreed = nil
	}
}

func estimateFrameBytes(f *raftv1.Frame) int64 {
	n := frameOverheadBytes + len(f.GetHeartbeats())*estimatedHeartbeatBytes +
		len(f.GetControls())*estimatedControlMessageBytes
	for _, e := range f.GetEnvelopes() {
		n += estimatedEnvelopeBytes + len(e.GetEntries())*estimatedEntryBytes
		for _, entry := range e.GetEntries() {
			n += len(entry.GetData())
		}
	}
	return int64(n)
}
