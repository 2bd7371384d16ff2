package actors

import (
	"context"
	"errors"
	"log/slog"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/multiraftd/multiraftd/raftcore"
)

// step passes a frame's messages to Raft, heartbeats first. A rejected message is counted and
// changes nothing.
func (r *Replica) step(m *Inbound) {
	defer m.done()
	if m.TracedArrivals != nil {
		r.traces.recordArrivals(m.TracedArrivals)
	}
	for _, h := range m.Heartbeats {
		r.stepRaftMessage(m.From, raftcore.FromHeartbeat(h))
	}
	for _, env := range m.Envelopes {
		msg, err := raftcore.FromEnvelope(env)
		if err != nil {
			r.countRejectedMessage(err)
			continue
		}
		r.stepRaftMessage(m.From, msg)
	}
}

func (r *Replica) stepRaftMessage(from raftcore.NodeID, m *raftpb.Message) {
	if r.failure != nil {
		return
	}
	if r.disk.lacksSpaceFor(m) {
		r.cfg.Counters.AppendsShort.Add(1)
		return
	}
	if m.GetType() == raftpb.MsgTimeoutNow && r.campaigner.diskBacklogged() {
		return
	}
	err := r.core.Step(from, m)
	if r.logRPCs {
		r.logRPC(from, m, err)
	}
	switch {
	case errors.Is(err, raftcore.ErrQuarantine):
		r.stopAfterRollback()
	case err == nil:
		r.recordNonMemberPeer(raftcore.ReplicaID(m.GetFrom()), from)
		r.metrics.recordAck(m)
		r.campaigner.onVoteRequest(m)
		if r.traces.active() {
			r.traces.recordResponse(m)
		}
	}
}

// stepUnaryRPCs passes the queued unary RPCs to Raft, at most one per peer in each loop iteration.
// That lets each Raft response be matched to its request. The caller must flush earlier messages
// first.
func (r *Replica) stepUnaryRPCs() {
	if len(r.rpcs.queuedRPCs) == 0 {
		return
	}
	waiting := r.rpcs.queuedRPCs
	r.rpcs.queuedRPCs = nil
	var served []uint64
	for _, u := range waiting {
		if peer := u.peer(); !slices.Contains(served, peer) {
			served = append(served, peer)
			if u.Snapshot == nil {
				r.stepUnary(u)
			} else if !r.snapshotsIn.receiveChunk(u) {
				r.installSnapshot(u)
			}
			continue
		}
		r.rpcs.queuedRPCs = append(r.rpcs.queuedRPCs, u)
	}
	if len(r.rpcs.queuedRPCs) > 0 {
		r.scheduleIteration()
	}
}

func (r *Replica) stepUnary(u *UnaryRPC) {
	err := r.rpcs.convertToRaftMessage(u)
	if err != nil {
		r.countRejectedMessage(err)
	} else {
		if u.Trace.Valid() {
			r.traces.recordUnaryArrival(u)
		}
		err = r.core.Step(u.From, u.msg)
		if r.logRPCs {
			r.logRPC(u.From, u.msg, err)
		}
	}
	if err != nil {
		u.Reply.Answered(UnaryAnswer{Err: err})
		return
	}
	if !r.flush(u) { // Raft sent no response, so reply with the current term and false
		u.Reply.Answered(r.rpcs.buildResponse(u, nil))
	}
}

// installSnapshots steps the fully received snapshots. Earlier messages must have been flushed.
func (r *Replica) installSnapshots() {
	waiting := r.snapshotsIn.readyToInstall
	r.snapshotsIn.readyToInstall = nil
	for _, u := range waiting {
		r.installSnapshot(u)
	}
}

// installSnapshot steps the MsgSnap of a complete snapshot. The snapshot takes effect if Raft
// returns it in an append. If Raft ignores it, the staged data is deleted.
func (r *Replica) installSnapshot(u *UnaryRPC) {
	err := r.core.Step(u.From, u.msg)
	if r.logRPCs {
		r.logRPC(u.From, u.msg, err)
	}
	if err != nil {
		u.Reply.Answered(UnaryAnswer{Err: err})
	} else {
		r.recordNonMemberPeer(raftcore.ReplicaID(u.msg.GetFrom()), u.From)
		if !r.flush(u) { // Raft sends no response to a snapshot from an older term
			u.Reply.Answered(r.rpcs.buildResponse(u, nil))
		}
	}
	in := r.snapshotsIn.incoming
	if in != nil && (in.key == snapshotKeyOf(u.From, u.Snapshot) || in.key.lastIncluded.Index <= r.core.Status().Commit) {
		r.cfg.Logger.Debug("discarding a received snapshot that the replica no longer needs", "group", r.cfg.Group, "snapshot", in.key.id, "index", in.key.lastIncluded.Index)
		r.snapshotsIn.dropIncoming()
	}
}

// onSnapshotEnded handles the result of a snapshot transfer. A failure is reported to Raft after a
// delay, because Raft would retry immediately.
func (r *Replica) onSnapshotEnded(m *snapshotTransferEnded) {
	i := slices.IndexFunc(r.snapshotsOut.sending, func(s *outgoingSnapshot) bool { return s.source == m.source })
	if i < 0 || r.failure != nil {
		return // the transfer was already abandoned
	}
	s := r.snapshotsOut.sending[i]
	r.cfg.Logger.Debug("snapshot transfer to a follower ended", "group", r.cfg.Group, "to", s.source.to, "snapshot", s.source.id,
		"success", m.resp.GetSuccess(), "term", m.resp.GetTerm(), "err", m.err)
	s.endSpan(m)
	r.recordCorruption(m.err)
	if m.resp != nil {
		r.stepRaftMessage(s.node, raftcore.FromInstallSnapshotResponse(s.source.to, r.log.Replica(), m.resp))
	}
	if !m.resp.GetSuccess() {
		s.retryTicks = snapshotRetryTicks
		return
	}
	r.snapshotsOut.reportResultToRaft(i, true)
}

// rpcNames maps Raft message types to their RPC names in the Raft paper. Other types are not
// logged.
var rpcNames = map[raftpb.MessageType]string{
	raftpb.MsgApp: "AppendEntries", raftpb.MsgHeartbeat: "AppendEntries", raftpb.MsgAppResp: "AppendEntriesResponse", raftpb.MsgHeartbeatResp: "AppendEntriesResponse",
	raftpb.MsgVote: "RequestVote", raftpb.MsgPreVote: "RequestVote", raftpb.MsgVoteResp: "RequestVoteResponse", raftpb.MsgPreVoteResp: "RequestVoteResponse",
	raftpb.MsgSnap: "InstallSnapshot",
}

// debugEnabled reports whether every RPC should be logged. The replica caches the result, so that
// disabled logging costs nothing.
func debugEnabled(l *slog.Logger) bool { return l.Enabled(context.Background(), slog.LevelDebug) }

// logRPC logs a received message and its rejection, if any, in the terms of the Raft paper.
func (r *Replica) logRPC(from raftcore.NodeID, m *raftpb.Message, err error) {
	name, ok := rpcNames[m.GetType()]
	if !ok {
		return
	}
	args := []any{"group", r.cfg.Group, "from_node", from, "from_replica", m.GetFrom(), "term", m.GetTerm()}
	switch m.GetType() {
	case raftpb.MsgApp, raftpb.MsgHeartbeat:
		args = append(args, "prev_log_index", m.GetIndex(), "prev_log_term", m.GetLogTerm(), "entries", len(m.GetEntries()), "leader_commit", m.GetCommit())
	case raftpb.MsgAppResp, raftpb.MsgHeartbeatResp:
		args = append(args, "success", !m.GetReject(), "match_index", m.GetIndex(), "heartbeat", m.GetType() == raftpb.MsgHeartbeatResp)
	case raftpb.MsgVote, raftpb.MsgPreVote:
		args = append(args, "last_log_index", m.GetIndex(), "last_log_term", m.GetLogTerm(), "pre_vote", m.GetType() == raftpb.MsgPreVote)
	case raftpb.MsgVoteResp, raftpb.MsgPreVoteResp:
		args = append(args, "vote_granted", !m.GetReject(), "pre_vote", m.GetType() == raftpb.MsgPreVoteResp)
	case raftpb.MsgSnap:
		at := m.GetSnapshot().GetMetadata()
		args = append(args, "last_included_index", at.GetIndex(), "last_included_term", at.GetTerm())
	}
	if err != nil {
		args = append(args, "refused", err)
	}
	r.cfg.Logger.Debug(name, append(args, r.traces.traceIDArgs(m)...)...)
}

// rpcQueue holds the unary RPCs (AppendEntries, RequestVote, InstallSnapshot) that wait to be
// stepped.
type rpcQueue struct {
	*sharedState
	queuedRPCs []*UnaryRPC
}

// advance does nothing, because queued RPCs are served within a few iterations and need no timeout.
func (c *rpcQueue) advance(int) {}

func (c *rpcQueue) busy() bool { return len(c.queuedRPCs) > 0 }

func (c *rpcQueue) shutdown() {
	failRPCs(c.queuedRPCs, ErrStopped)
	c.queuedRPCs = nil
}

func failRPCs(all []*UnaryRPC, err error) {
	for _, u := range all {
		u.Reply.Answered(UnaryAnswer{Err: err})
	}
}

func (c *rpcQueue) convertToRaftMessage(u *UnaryRPC) (err error) {
	if u.Append != nil {
		u.msg, err = c.core.FromAppendEntries(u.Append)
	} else {
		u.msg, err = c.core.FromRequestVote(u.Vote)
	}
	return err
}

func (c *rpcQueue) buildResponse(u *UnaryRPC, resp *raftpb.Message) UnaryAnswer {
	term := c.core.Status().Term
	switch {
	case u.Append != nil:
		return UnaryAnswer{Append: c.core.ToAppendEntriesResponse(u.Append, u.msg, resp)}
	case u.Snapshot != nil:
		return UnaryAnswer{Snapshot: raftcore.ToInstallSnapshotResponse(u.msg, resp, term)}
	default:
		return UnaryAnswer{Vote: raftcore.ToRequestVoteResponse(u.msg, resp, term)}
	}
}

func (u *UnaryRPC) peer() uint64 {
	switch {
	case u.Append != nil:
		return u.Append.GetHeader().GetFromReplica()
	case u.Snapshot != nil:
		return u.Snapshot.GetHeader().GetFromReplica()
	default:
		return u.Vote.GetHeader().GetFromReplica()
	}
}

// isAnsweredBy reports whether m is Raft's response to u, which may be nil.
func (u *UnaryRPC) isAnsweredBy(m *raftpb.Message) bool {
	return u != nil && raftcore.IsResponse(u.msg, m)
}
