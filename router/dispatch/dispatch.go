package dispatch

import (
	"slices"
	"sync/atomic"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

func (r *Router) deliverToReplicas(ctx actor.Context, items []Routed) {
	for _, it := range items {
		if b, ok := it.Msg.(Barrier); ok {
			close(b)
			continue
		}

		h, ok := r.replicasByGroup[it.Group]
		if !ok {
			actors.FailRequest(it.Msg, ErrNotHosted)
			continue
		}
		if s := h.Status.Load(); s != nil && s.Failure != "" {
			actors.FailRequest(it.Msg, actors.ErrStopped)
			continue
		}
		if p, ok := it.Msg.(*actors.Propose); ok && p.MailboxSpan != nil {
			r.startMailboxSpan(p)
		}
		if read, ok := it.Msg.(*actors.ReadEndOffset); ok && r.quiescedReader.tryServe(h, read) {
			continue
		}
		ctx.Send(h.PID, it.Msg)
	}

	r.quiescedReader.sendQueries()
}

// framePart holds one replica's messages from a frame. The arrays back the message lists as long as
// those are short, which saves their allocations.
type framePart struct {
	replica    *ReplicaHandle
	messages   actors.InboundMessages
	heartbeats [1]*raftv1.GroupHeartbeat
	envelopes  [2]*raftv1.Envelope
}

// handleFrame splits a frame (a batch of messages from a peer) by Raft group, and sends each
// replica its messages. The replicas are served in the order in which their Raft groups first
// appear in the frame.
func (r *Router) handleFrame(ctx actor.Context, m *InboundFrame) {
	// A node that sends only reverse frames cannot lead, so its followers must treat it as down.
	_, member := r.meta.Node(m.From)
	if member && !m.Frame.GetReverse() {
		r.liveness.handlePeerActivity(ctx, m.From, m.Frame.GetHeader().GetStartNumber())
	}

	// The replicas receive pointers into frameParts, so it must not grow and is never reused.
	r.frameParts = make([]framePart, 0, maxGroupsInFrame(m.Frame))
	for _, h := range m.Frame.GetHeartbeats() {
		if in := r.inboundBatchForGroup(ctx, m.From, h.GetGroupId()); in != nil {
			in.Heartbeats = append(in.Heartbeats, h)
		}
	}

	var repairs []*raftv1.Envelope
	for _, e := range m.Frame.GetEnvelopes() {
		if member && actors.IsRepairMessage(e) {
			repairs = append(repairs, e)
		} else if member && e.GetType() == raftv1.MessageType_MESSAGE_TYPE_TRANSACTION {
			transactionMessageRouter{&r.cfg, ctx.ActorSystem().Root}.deliver(m.From, e)
		} else if in := r.inboundBatchForGroup(ctx, m.From, e.GetGroupId()); in != nil {
			in.Envelopes = append(in.Envelopes, e)
		}
	}

	if m.spans != nil {
		r.endReceiveSpans(m.spans)
	}

	// The Router's own work counts as a part, and so do all repair messages together.
	onPartProcessed := callAfterParts(1+min(1, len(repairs))+len(r.frameParts), m.OnProcessed)
	if repairs != nil {
		r.sendToRepairer(ctx, &actors.InboundMessages{From: m.From, Envelopes: repairs, OnProcessed: onPartProcessed})
	}

	for i := range r.frameParts {
		part := &r.frameParts[i]
		delete(r.inboundByGroup, part.replica.Group)
		part.messages.OnProcessed = onPartProcessed
		ctx.Send(part.replica.PID, &part.messages)
	}

	r.frameParts = nil
	for _, c := range m.Frame.GetControls() {
		r.handleControlMessage(ctx, m.From, c)
	}

	if rep := m.Frame.GetReport(); rep != nil {
		r.statusReporter.forwardToController(ctx, m.From, rep)
	}
	if onPartProcessed != nil {
		onPartProcessed()
	}
}

// maxGroupsInFrame returns an upper bound on the number of Raft groups that have Raft messages in
// f. It counts consecutive envelopes of one Raft group once.
func maxGroupsInFrame(f *raftv1.Frame) int {
	n := len(f.GetHeartbeats())
	for i, e := range f.GetEnvelopes() {
		if i == 0 || e.GetGroupId() != f.Envelopes[i-1].GetGroupId() {
			n++
		}
	}
	return n
}

// callAfterParts returns a function that calls done when it has itself been called once for each of
// the parts, from any goroutines. It returns nil if done is nil.
func callAfterParts(parts int, done func()) func() {
	if done == nil || parts == 1 {
		return done
	}

	var left atomic.Int32
	left.Store(int32(parts))
	return func() {
		if left.Add(-1) == 0 {
			done()
		}
	}
}

// inboundBatchForGroup returns the batch in which the Router collects one Raft group's messages
// while it splits up a peer's frame. If the Raft group has no local replica, it notifies the
// sending node and returns nil.
func (r *Router) inboundBatchForGroup(ctx actor.Context, from raftcore.NodeID, group uint64) *actors.InboundMessages {
	g := raftcore.GroupID(group)
	if in, ok := r.inboundByGroup[g]; ok {
		return in
	}

	h, ok := r.replicasByGroup[g]
	if !ok {
		r.cfg.Counters.UnknownGroup.Add(1)
		// Notify the sender that this node has no replica, unless one is being created.
		if !r.reconciler.groupsBeingCreated[g] {
			r.cfg.Sender.SendControl(from, &raftv1.Control{Kind: raftv1.Control_KIND_GROUP_UNKNOWN, GroupId: group})
		}
		return nil
	}

	r.frameParts = r.frameParts[:len(r.frameParts)+1]
	part := &r.frameParts[len(r.frameParts)-1]
	part.replica = h
	part.messages = actors.InboundMessages{From: from, Heartbeats: part.heartbeats[:0], Envelopes: part.envelopes[:0]}
	r.inboundByGroup[g] = &part.messages
	return &part.messages
}

// logPeerReplicaFailure logs that the replica of Raft group g on node n has failed. It logs only
// once per Raft group and node, and only if n is a member of g.
func (r *Router) logPeerReplicaFailure(n raftcore.NodeID, g raftcore.GroupID) {
	h, ok := r.replicasByGroup[g]
	if !ok || slices.Contains(h.peersWithFailedReplica, n) {
		return
	}
	if s := h.Status.Load(); s == nil || !slices.Contains(s.Voters, n) && !slices.Contains(s.Learners, n) {
		return
	}

	h.peersWithFailedReplica = append(h.peersWithFailedReplica, n)
	r.cfg.Replica.Logger.Warn("a peer's replica has failed", "node", n, "group", g)
}

func (r *Router) handleDroppedAppends(ctx actor.Context, m *AppendsDropped) {
	for _, g := range m.Groups {
		if h, ok := r.replicasByGroup[raftcore.GroupID(g)]; ok {
			ctx.Send(h.PID, &actors.PeerUnreachable{Node: m.Node})
		}
	}
}

// handleNodeExit handles the exit of node n's process. It immediately notifies the replicas whose
// leader was on n, in ascending order of Raft group ID. It also treats n as having been silent for
// a full election timeout, so that local leaders stop waiting for their followers on n.
func (h *livenessTracker) handleNodeExit(ctx actor.Context, n raftcore.NodeID) {
	h.backdatePeerLastSeen(n, h.electionTimeoutTicks())
	h.publishUnavailableNodes()
	led := 0
	for _, g := range h.groupIDs {
		to := h.replicasByGroup[g]
		if s := to.Status.Load(); s != nil && s.Leader == n {
			ctx.Send(to.PID, &actors.NodeExited{Node: n, CampaignAfterTicks: led / h.cfg.Limits.ElectionsPerTick})
			led++
		}
	}
}
