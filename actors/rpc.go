package actors

import (
	"context"
	"errors"
	"log/slog"
	"math"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/multiraftd/multiraftd/raftcore"
)

// stepInboundMessages passes a peer's messages to Raft, heartbeats first. A rejected message is
// counted in the metrics and changes nothing.
func (r *Replica) stepInboundMessages(m *InboundMessages) {
	defer m.notifyProcessed()
	if m.TracedEntries != nil {
		r.traces.recordIncomingWriteTraces(m.TracedEntries)
	}

	for _, h := range m.Heartbeats {
		r.stepRaftMessage(m.From, raftcore.FromGroupHeartbeat(h))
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
	if r.fatalErr != nil {
		return
	}
	if r.disk.lacksSpaceFor(m) {
		r.cfg.Counters.AppendsDroppedForSpace.Add(1)
		return
	}
	if m.GetType() == raftpb.MsgTimeoutNow && r.campaigner.isDiskBacklogged() {
		return
	}

	err := r.raftCore.Step(from, m)
	if debugEnabled(r.cfg.Logger) {
		r.logRPC(from, m, err)
	}

	switch {
	case errors.Is(err, raftcore.ErrReplicaQuarantined):
		r.stopAfterDiskRollback()
	case err == nil:
		r.recordNonMemberPeer(raftcore.ReplicaID(m.GetFrom()), from)
		r.metrics.recordReplicationLatency(m)
		r.campaigner.onVoteRequest(m)
		r.followerLag.onRaftMessage(m)
		r.replicationFilter.onRaftMessage(m)
		if r.traces.hasOpenTraces() {
			r.traces.recordResponse(m)
		}
	}
}

// stepRaftRPCs passes the queued Raft RPCs to Raft. In each event loop iteration, it passes at
// most one RPC per peer, so that Raft's response can be matched to the request. The caller must
// first call processRaftReady, so that Raft has no earlier output pending.
func (r *Replica) stepRaftRPCs() {
	if len(r.raftRPCs.queuedRPCs) == 0 {
		return
	}

	waiting := r.raftRPCs.queuedRPCs
	r.raftRPCs.queuedRPCs = nil
	var served []uint64
	for _, u := range waiting {
		if peer := u.senderReplicaID(); !slices.Contains(served, peer) {
			served = append(served, peer)
			if u.Snapshot == nil {
				r.stepRaftRPC(u)
			} else if !r.snapshotReceiver.receiveChunk(u) {
				r.installSnapshot(u)
			}
			continue
		}
		r.raftRPCs.queuedRPCs = append(r.raftRPCs.queuedRPCs, u)
	}

	if len(r.raftRPCs.queuedRPCs) > 0 {
		r.scheduleLoopIteration()
	}
}

func (r *Replica) stepRaftRPC(u *RaftRPC) {
	err := r.raftRPCs.convertToRaftMessage(u)
	if err != nil {
		r.countRejectedMessage(err)
	} else {
		if u.Trace.Valid() {
			r.traces.recordRaftRPCTrace(u)
		}
		err = r.raftCore.Step(u.From, u.raftMessage)
		if debugEnabled(r.cfg.Logger) {
			r.logRPC(u.From, u.raftMessage, err)
		}
	}

	if err != nil {
		u.Reply.OnRPCResponse(RaftRPCResponse{Err: err})
		return
	}
	if !r.processRaftReady(u) { // Raft sent no response: reject the RPC with the current term
		u.Reply.OnRPCResponse(r.raftRPCs.buildResponse(u, nil))
	}
}

// installSnapshots passes the fully received snapshots to Raft. The caller must first call
// processRaftReady, so that Raft has no earlier output pending.
func (r *Replica) installSnapshots() {
	waiting := r.snapshotReceiver.readyToInstall
	r.snapshotReceiver.readyToInstall = nil
	for _, u := range waiting {
		r.installSnapshot(u)
	}
}

// installSnapshot passes the MsgSnap of a fully received snapshot to Raft. If Raft accepts the
// snapshot, the following storage append installs it. If Raft ignores it, the transfer is
// abandoned.
func (r *Replica) installSnapshot(u *RaftRPC) {
	err := r.raftCore.Step(u.From, u.raftMessage)
	if debugEnabled(r.cfg.Logger) {
		r.logRPC(u.From, u.raftMessage, err)
	}

	if err != nil {
		u.Reply.OnRPCResponse(RaftRPCResponse{Err: err})
	} else {
		r.recordNonMemberPeer(raftcore.ReplicaID(u.raftMessage.GetFrom()), u.From)
		if !r.processRaftReady(u) { // Raft sends no response to a snapshot from an older term
			u.Reply.OnRPCResponse(r.raftRPCs.buildResponse(u, nil))
		}
	}

	in := r.snapshotReceiver.incoming
	if in != nil &&
		(in.key == snapshotKeyOf(u.From, u.Snapshot) || in.key.lastIncluded.Index <= r.raftCore.Status().Commit) {
		r.cfg.Logger.Debug("abandoning a snapshot that is no longer needed or is from an earlier term",
			"group", r.cfg.Group, "snapshot", in.key.snapshotID, "index", in.key.lastIncluded.Index)
		r.snapshotReceiver.abandonTransfer()
	}
}

// onSnapshotTransferEnded handles the result of a snapshot transfer. It delays reporting a failure
// to Raft, because Raft starts a new transfer as soon as it receives the report.
func (r *Replica) onSnapshotTransferEnded(m *snapshotTransferEnded) {
	i := slices.IndexFunc(r.outgoingSnapshots.transfers, func(s *outgoingSnapshot) bool { return s.source == m.source })
	if i < 0 || r.fatalErr != nil {
		return // the transfer was already abandoned
	}

	s := r.outgoingSnapshots.transfers[i]
	r.cfg.Logger.Debug("snapshot transfer to a follower ended",
		"group", r.cfg.Group, "to", s.source.toReplica, "snapshot", s.source.snapshotID,
		"success", m.resp.GetSuccess(), "term", m.resp.GetTerm(), "err", m.err)
	s.endSpan(m)
	r.recordCorruption(m.err)
	if refusal := m.resp.GetRefusal(); refusal != nil {
		r.outgoingSnapshots.recordRefusal(s, refusal)
		return
	}
	if m.resp.GetNeedsNewerSnapshot() {
		r.outgoingSnapshots.trackCopy(s.source.toReplica).Rounds++
		r.outgoingSnapshots.continueWithNewerSnapshot(s)
		return
	}

	if m.resp != nil {
		r.stepRaftMessage(s.node, raftcore.FromInstallSnapshotResponse(s.source.toReplica, r.log.Replica(), m.resp))
	}
	if !m.resp.GetSuccess() {
		s.source.highestTruncatableIndex.Store(math.MaxUint64)
		s.ticksUntilRetry = snapshotRetryTicks
		return
	}

	r.outgoingSnapshots.trackCopy(s.source.toReplica).goalIndex = r.appliedState.AppliedIndex
	r.outgoingSnapshots.reportResultToRaft(i, true)
}

// rpcNames maps Raft message types to their RPC names in the Raft paper. Other types are not
// logged.
var rpcNames = map[raftpb.MessageType]string{
	raftpb.MsgApp:           "AppendEntries",
	raftpb.MsgHeartbeat:     "AppendEntries",
	raftpb.MsgAppResp:       "AppendEntriesResponse",
	raftpb.MsgHeartbeatResp: "AppendEntriesResponse",
	raftpb.MsgVote:          "RequestVote",
	raftpb.MsgPreVote:       "RequestVote",
	raftpb.MsgVoteResp:      "RequestVoteResponse",
	raftpb.MsgPreVoteResp:   "RequestVoteResponse",
	raftpb.MsgSnap:          "InstallSnapshot",
}

// debugEnabled reports whether the logger is at debug level, in which case every RPC is logged. The
// result must not be cached, because a reload can change the level.
func debugEnabled(l *slog.Logger) bool { return l.Enabled(context.Background(), slog.LevelDebug) }

// logRPC logs a received Raft message, and the error if it was rejected. It uses the RPC and field
// names of the Raft paper.
func (r *Replica) logRPC(from raftcore.NodeID, m *raftpb.Message, err error) {
	name, ok := rpcNames[m.GetType()]
	if !ok {
		return
	}

	args := []any{"group", r.cfg.Group, "from_node", from, "from_replica", m.GetFrom(), "term", m.GetTerm()}
	switch m.GetType() {
	case raftpb.MsgApp, raftpb.MsgHeartbeat:
		args = append(args, "prev_log_index", m.GetIndex(), "prev_log_term", m.GetLogTerm(), "entries",
			len(m.GetEntries()), "leader_commit", m.GetCommit())
	case raftpb.MsgAppResp, raftpb.MsgHeartbeatResp:
		args = append(args, "success", !m.GetReject(), "match_index", m.GetIndex(), "heartbeat",
			m.GetType() == raftpb.MsgHeartbeatResp)
	case raftpb.MsgVote, raftpb.MsgPreVote:
		args = append(args, "last_log_index", m.GetIndex(), "last_log_term", m.GetLogTerm(), "pre_vote",
			m.GetType() == raftpb.MsgPreVote)
	case raftpb.MsgVoteResp, raftpb.MsgPreVoteResp:
		args = append(args, "vote_granted", !m.GetReject(), "pre_vote", m.GetType() == raftpb.MsgPreVoteResp)
	case raftpb.MsgSnap:
		at := m.GetSnapshot().GetMetadata()
		args = append(args, "last_included_index", at.GetIndex(), "last_included_term", at.GetTerm())
	}

	if err != nil {
		args = append(args, "refused", err)
	}
	r.cfg.Logger.Debug(name, append(args, r.traces.traceIDLogArgs(m)...)...)
}
