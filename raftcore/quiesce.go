package raftcore

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"
)

// An idle Raft group needs no ticks. When the logs of all replicas are equal, committed and
// applied, an election could change nothing. The caller may then quiesce a replica, that is, stop
// ticking it (invariants 30 and 31 in docs/internals/invariants.md). etcd/raft needs no support for
// this: it only observes that no time passes.

// CanQuiesceLeader reports whether this leader may quiesce, that is, stop ticking. That requires:
//
//   - The whole log is committed, applied and acknowledged by every member.
//   - No membership change is in progress, and etcd/raft has no pending work.
//   - Every member has responded within the last election timeout, and not before the tick
//     sinceTick. Otherwise the leader would report the member as inactive for as long as it is
//     quiesced.
//
// These requirements skip a member whose node is down, because one dead node would otherwise keep
// all of its Raft groups ticking. A member is skipped if it has been silent for an election timeout
// and isNodeDown returns true for its node. The remaining members must include a majority of the
// voters. When the node returns, the caller must resume ticking the leader. isNodeDown may be nil.
func (o *statusObserver) CanQuiesceLeader(sinceTick int, isNodeDown func(NodeID) bool) bool {
	if o.requireLeader() != nil || o.confChange.changeJustProposed || len(o.confState.GetVotersOutgoing()) > 0 ||
		o.rawNode.HasReady() {
		return false
	}

	st := o.Status()
	settled := st.Commit == st.LastIndex && st.Applied == st.LastIndex
	votersUp := 0
	o.rawNode.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		r := ReplicaID(id)
		active := r == o.cfg.SelfID || o.recentlyActive(r)
		if !active && isNodeDown != nil && isNodeDown(o.members[r]) {
			return
		}

		answered := r == o.cfg.SelfID || active && o.lastContactTick[r] >= sinceTick
		settled = settled && answered && Index(p.Match) == st.LastIndex
		if o.commitPiggybacker.isVoter(r) {
			votersUp++
		}
	})
	return settled && 2*votersUp > len(o.confState.GetVoters())
}

// TickCount returns the number of calls to Tick so far.
func (o *statusObserver) TickCount() int { return o.tickCount }

// CanQuiesceFollower reports whether this follower may quiesce (stop ticking) after its leader has
// done so. The arguments are the leader's term and commit index at that time. The follower must be
// in the same term, and its last, commit and applied indexes must all equal the leader's commit
// index.
func (o *statusObserver) CanQuiesceFollower(term uint64, commit Index) bool {
	if o.quarantinedForLogLoss || o.rawNode.HasReady() {
		return false
	}
	st := o.Status()
	return st.Role == Follower && st.Leader != noReplica && st.Term == term &&
		st.LastIndex == commit && st.Commit == commit && st.Applied == commit
}
