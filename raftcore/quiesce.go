package raftcore

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"
)

// An idle group needs no ticks: when all logs are equal, committed and applied, an election could
// change nothing. CanQuiesceLeader and CanQuiesceFollower report when a replica may be quiesced,
// and the caller then stops ticking it (invariants 30 and 31). etcd/raft is unaware of this; its
// clock simply stops.

// CanQuiesceLeader reports whether this leader may quiesce, that is, stop ticking. That requires:
//
//   - The whole log is committed, applied and acknowledged by every member.
//   - No membership change or Ready is pending.
//   - Every member has responded since tick since, and within the last election timeout. Otherwise
//     it would be reported as inactive for as long as the group is quiesced.
//
// So that one dead node does not keep all of its groups ticking, a member is ignored if it has been
// silent for an election timeout and gone reports its node as down. A majority of voters must
// remain, and the caller must wake the leader when that node returns. gone may be nil.
func (o *statusObserver) CanQuiesceLeader(since int, gone func(NodeID) bool) bool {
	if o.requireLeader() != nil || o.confChange.justProposed || len(o.confState.GetVotersOutgoing()) > 0 || o.rawNode.HasReady() {
		return false
	}
	st := o.Status()
	settled, votersUp := st.Commit == st.LastIndex && st.Applied == st.LastIndex, 0
	o.rawNode.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		r := ReplicaID(id)
		active := r == o.cfg.Self || o.recentlyActive(r)
		if !active && gone != nil && gone(o.members[r]) {
			return
		}
		answered := r == o.cfg.Self || active && o.lastContactTick[r] >= since
		settled = settled && answered && Index(p.Match) == st.LastIndex
		if o.commitExchange.isVoter(r) {
			votersUp++
		}
	})
	return settled && 2*votersUp > len(o.confState.GetVoters())
}

// Ticks returns the number of calls to Tick so far.
func (o *statusObserver) Ticks() int { return o.ticks }

// CanQuiesceFollower reports whether this follower may quiesce along with a leader that quiesced at
// the given term and commit index. The follower must be in that term, and its last, commit and
// applied indexes must all equal commit.
func (o *statusObserver) CanQuiesceFollower(term uint64, commit Index) bool {
	if o.quarantined || o.rawNode.HasReady() {
		return false
	}
	st := o.Status()
	return st.Role == Follower && st.Leader != noReplica && st.Term == term &&
		st.LastIndex == commit && st.Commit == commit && st.Applied == commit
}
