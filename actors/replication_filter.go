package actors

import (
	"math"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/multiraftd/multiraftd/raftcore"
)

// replicationFilter drops the messages of a leader that a follower does not need. Raft tolerates the
// loss of any message, so the filter cannot affect safety (invariant 57). It drops two kinds:
//
//   - A heartbeat, if the log has grown since the previous tick and the follower has acknowledged
//     all entries from before that tick. The append resets the follower's election timer. If it is
//     lost or late, the next heartbeat is sent.
//   - A commit update, which is an append that carries only a new commit index. The next append or
//     heartbeat carries that index too, so the follower usually applies the entries within two ticks.
//     A follower with readers asks for the updates (see commitRequester).
//
// The metadata Raft group is not filtered, because every node reads its own replica.
type replicationFilter struct {
	*sharedState
	followers []filteredFollower

	// These fields hold the last log index at the latest tick, and at the tick before it.
	lastIndexAtTick, lastIndexAtPreviousTick uint64
	// lastControlEntryIndex is the index of the latest membership change or first entry of a term.
	// Followers learn without delay that such an entry is committed.
	lastControlEntryIndex uint64
}

// filteredFollower is the state that a replicationFilter keeps for one follower in one term.
type filteredFollower struct {
	id         raftcore.ReplicaID
	ackedIndex uint64 // highest index that the follower has acknowledged
	lastCommit uint64 // commit index of the latest append, whether it was sent or not
	// awaitsProbe is set if the next append may be a probe, which looks like a commit update but
	// restarts replication after lost messages.
	awaitsProbe bool
	// withheldUpdate is the latest append, if that was a dropped commit update.
	withheldUpdate *raftpb.Message
	// requestTicksLeft is the time until the follower's request for commit updates expires.
	requestTicksLeft int
}

// CommitUpdatesWanted asks a leader to send commit updates to a follower for an election timeout.
type CommitUpdatesWanted struct {
	From     raftcore.NodeID
	Follower raftcore.ReplicaID
}

// follower returns the state of the given follower, which is valid until the next call.
func (f *replicationFilter) follower(id raftcore.ReplicaID) *filteredFollower {
	for i := range f.followers {
		if f.followers[i].id == id {
			return &f.followers[i]
		}
	}

	f.followers = slices.DeleteFunc(f.followers, func(p filteredFollower) bool { return f.nodeOf(p.id) == 0 })
	f.followers = append(f.followers, filteredFollower{id: id})
	return &f.followers[len(f.followers)-1]
}

// shouldDrop reports whether the outgoing message m is not needed.
func (f *replicationFilter) shouldDrop(m *raftpb.Message) bool {
	if f.cfg.Group == raftcore.MetadataGroup || m.GetTerm() != f.leaderTerm {
		return false
	}

	switch m.GetType() {
	case raftpb.MsgHeartbeat:
		return f.isRedundantHeartbeat(m)
	case raftpb.MsgApp:
		return f.withholdIfCommitUpdate(m)
	}

	return false
}

// isRedundantHeartbeat reports whether an append has replaced the heartbeat m. If not, m may in turn
// replace the withheld commit update. Sending that update later could wake a quiesced follower.
func (f *replicationFilter) isRedundantHeartbeat(m *raftpb.Message) bool {
	to := f.follower(raftcore.ReplicaID(m.GetTo()))
	confirmsRead := len(m.GetContext()) > 0
	hasLogGrown := f.lastIndexAtTick > f.lastIndexAtPreviousTick
	if !confirmsRead && hasLogGrown && to.ackedIndex >= f.lastIndexAtPreviousTick {
		return true
	}

	if m.GetCommit() >= to.withheldUpdate.GetCommit() {
		to.withheldUpdate = nil
	}
	return false
}

// withholdIfCommitUpdate reports whether the append m is a commit update that can wait.
func (f *replicationFilter) withholdIfCommitUpdate(m *raftpb.Message) bool {
	to := f.follower(raftcore.ReplicaID(m.GetTo()))
	isCommitUpdate := len(m.GetEntries()) == 0 && m.GetCommit() > to.lastCommit && !to.awaitsProbe
	canWait := to.lastCommit >= f.lastControlEntryIndex && to.requestTicksLeft == 0

	to.lastCommit = m.GetCommit()
	to.awaitsProbe = false
	to.withheldUpdate = nil

	if !isCommitUpdate || !canWait {
		return false
	}

	to.withheldUpdate = m
	return true
}

// recordAppendedEntries must be called for new log entries, before the messages that contain them.
func (f *replicationFilter) recordAppendedEntries(entries []*raftpb.Entry) {
	for _, e := range entries {
		if e.GetType() != raftpb.EntryNormal || len(e.GetData()) == 0 {
			f.lastControlEntryIndex = e.GetIndex()
		}
	}
}

// onRaftMessage records a follower's response. Call it only for messages that Raft has accepted.
func (f *replicationFilter) onRaftMessage(m *raftpb.Message) {
	kind := m.GetType()
	if kind != raftpb.MsgAppResp && kind != raftpb.MsgHeartbeatResp || m.GetTerm() != f.leaderTerm {
		return
	}

	from := f.follower(raftcore.ReplicaID(m.GetFrom()))
	if kind == raftpb.MsgHeartbeatResp || m.GetReject() {
		from.awaitsProbe = true
		return
	}

	from.ackedIndex = max(from.ackedIndex, m.GetIndex())
}

// onCommitUpdatesWanted grants a follower's request, and sends the update that it has missed.
func (f *replicationFilter) onCommitUpdatesWanted(m *CommitUpdatesWanted) {
	if f.leaderTerm == 0 || f.nodeOf(m.Follower) != m.From {
		return
	}

	to := f.follower(m.Follower)
	to.requestTicksLeft = f.cfg.ElectionTicks
	f.sendWithheldUpdate(to)
}

// sendWithheldUpdates sends each follower the latest commit index. A leader calls it before it
// quiesces, because no heartbeat follows.
func (f *replicationFilter) sendWithheldUpdates() {
	for i := range f.followers {
		f.sendWithheldUpdate(&f.followers[i])
	}
}

func (f *replicationFilter) sendWithheldUpdate(to *filteredFollower) {
	if node := f.nodeOf(to.id); node != 0 && to.withheldUpdate != nil {
		f.cfg.Sender.Send(node, raftcore.ToEnvelope(f.cfg.Group, to.withheldUpdate))
	}
	to.withheldUpdate = nil
}

// hasAckAbove reports whether any follower has acknowledged an entry after the given index.
func (f *replicationFilter) hasAckAbove(i raftcore.Index) bool {
	return slices.ContainsFunc(f.followers, func(p filteredFollower) bool { return p.ackedIndex > uint64(i) })
}

// recordTicks must be called before Raft is ticked, and also for the tick that quiesces the leader.
// If needsResponses is set, the heartbeats of this tick go to all followers. So do those of a leader
// that runs late, because they are already further apart than usual.
func (f *replicationFilter) recordTicks(ticks int, needsResponses bool) {
	if ticks == 0 {
		return
	}

	f.lastIndexAtPreviousTick = f.lastIndexAtTick
	f.lastIndexAtTick = uint64(f.raftCore.Status().LastIndex)
	if needsResponses || ticks > 1 || f.cfg.Backlog.Overloaded() {
		f.lastIndexAtPreviousTick = math.MaxUint64
	}

	for i := range f.followers {
		f.followers[i].requestTicksLeft = max(0, f.followers[i].requestTicksLeft-ticks)
	}
}

func (f *replicationFilter) onLeadershipChanged() {
	f.followers = nil
	f.lastIndexAtTick = uint64(f.raftCore.Status().LastIndex)
	f.lastIndexAtPreviousTick = f.lastIndexAtTick
}
