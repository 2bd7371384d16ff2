package dispatch

import (
	"slices"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

func (r *Router) deliverToReplicas(ctx actor.Context, items []Routed) {
	for _, it := range items {
		h, ok := r.replicasByGroup[it.Group]
		if !ok {
			actors.FailRequest(it.Msg, ErrNotHosted)
			continue
		}
		if s := h.Board.Load(); s != nil && s.Failure != "" {
			actors.FailRequest(it.Msg, actors.ErrStopped)
			continue
		}
		if p, ok := it.Msg.(*actors.Propose); ok && p.MailboxSpan != nil {
			r.startMailboxSpan(p)
		}
		ctx.Send(h.PID, it.Msg)
	}
}

// handleFrame splits a frame (a batch of messages from a peer) by Raft group, and sends each
// replica its messages. The replicas are served in the order in which their Raft groups first
// appear in the frame.
func (r *Router) handleFrame(ctx actor.Context, m *InboundFrame) {
	_, member := r.meta.Node(m.From)
	if member {
		r.liveness.handlePeerActivity(ctx, m.From, m.Frame.GetHeader().GetStartNumber())
	}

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

	whole := &frameCompletionTracker{onProcessed: m.OnProcessed}
	whole.unprocessedParts.Store(1 + int32(len(r.replicasInArrivalOrder)))
	if repairs != nil {
		in := &actors.InboundMessages{From: m.From, Envelopes: repairs}
		if m.OnProcessed != nil {
			whole.unprocessedParts.Add(1)
			in.OnProcessed = whole.markPartProcessed
		}
		r.sendToRepairer(ctx, in)
	}

	for _, h := range r.replicasInArrivalOrder {
		in := r.inboundByGroup[h.Group]
		if m.OnProcessed != nil {
			in.OnProcessed = whole.markPartProcessed
		}
		ctx.Send(h.PID, in)
	}

	clear(r.inboundByGroup)
	clear(r.replicasInArrivalOrder)
	r.replicasInArrivalOrder = r.replicasInArrivalOrder[:0]
	for _, c := range m.Frame.GetControls() {
		r.handleControlMessage(ctx, m.From, c)
	}

	if rep := m.Frame.GetReport(); rep != nil {
		r.statusReporter.forwardToController(ctx, m.From, rep)
	}
	if m.OnProcessed != nil {
		whole.markPartProcessed()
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

	in := &actors.InboundMessages{From: from}
	r.inboundByGroup[g] = in
	r.replicasInArrivalOrder = append(r.replicasInArrivalOrder, h)
	return in
}

// logPeerReplicaFailure logs that the replica of Raft group g on node n has failed. It logs only
// once per Raft group and node, and only if n is a member of g.
func (r *Router) logPeerReplicaFailure(n raftcore.NodeID, g raftcore.GroupID) {
	h, ok := r.replicasByGroup[g]
	if !ok || slices.Contains(h.peersWithFailedReplica, n) {
		return
	}
	if s := h.Board.Load(); s == nil || !slices.Contains(s.Voters, n) && !slices.Contains(s.Learners, n) {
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
		if s := to.Board.Load(); s != nil && s.Leader == n {
			ctx.Send(to.PID, &actors.NodeExited{Node: n, CampaignAfterTicks: led / h.cfg.Limits.ElectionsPerTick})
			led++
		}
	}
}
