package raftcore

import (
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// Role is a replica's Raft state in its current term.
type Role uint8

// Raft roles.
const (
	Follower Role = iota
	PreCandidate
	Candidate
	Leader
)

var roleNames = [...]string{"follower", "pre-candidate", "candidate", "leader"}

func (r Role) String() string { return roleNames[r] }

// Status is a point-in-time view of a replica's Raft state.
type Status struct {
	Term, Vote            uint64
	Leader                ReplicaID // 0 if unknown
	Role                  Role
	Commit                Index
	Applied               Index // last index that the caller has reported as applied, by calling StepLocal
	LastIndex             Index // last log index as of the latest Effects
	QuarantinedForLogLoss bool
}

// Status returns the replica's current status. It does not allocate.
func (o *statusObserver) Status() Status {
	st := o.rawNode.BasicStatus()
	return Status{
		Term:                  st.GetTerm(),
		Vote:                  st.GetVote(),
		Leader:                ReplicaID(st.Lead),
		Role:                  roleOf(st.RaftState),
		Commit:                Index(st.GetCommit()),
		Applied:               Index(st.Applied),
		LastIndex:             o.cachedLastIndex,
		QuarantinedForLogLoss: o.quarantinedForLogLoss,
	}
}

func roleOf(s raft.StateType) Role {
	switch s {
	case raft.StateLeader:
		return Leader
	case raft.StateCandidate:
		return Candidate
	case raft.StatePreCandidate:
		return PreCandidate
	default:
		return Follower
	}
}

// Progress is the leader's view of one member's replication progress.
type Progress struct {
	Replica ReplicaID
	Node    NodeID
	Match   Index // highest index known to be durable on the member
	Voter   bool
	Active  bool // the member responded within the last election timeout
	InSync  bool // the leader can count on the member for its quorum (see in_sync.go)
}

// Progress returns the progress of all members, including the leader, in ascending ID order. It
// returns nil on a non-leader.
func (o *statusObserver) Progress() []Progress { return o.AppendProgress(nil) }

// AppendProgress is like Progress, but appends the result to the given slice.
func (o *statusObserver) AppendProgress(all []Progress) []Progress {
	if o.requireLeader() != nil {
		return all
	}

	o.rawNode.WithProgress(func(id uint64, kind raft.ProgressType, p tracker.Progress) {
		r := ReplicaID(id)
		all = append(all, Progress{
			Replica: r,
			Node:    o.members[r],
			Match:   Index(p.Match),
			Voter:   kind == raft.ProgressTypePeer,
			Active:  p.RecentActive || o.recentlyActive(r),
			InSync:  o.isInSync(r, &p),
		})
	})
	return all
}

// recordContact records the current tick as the time at which the leader last received a response
// from a member. If this replica is not the leader, recordContact clears the recorded ticks of all
// members instead.
func (o *statusObserver) recordContact(m *raftpb.Message) {
	if o.rawNode.BasicStatus().RaftState != raft.StateLeader {
		clear(o.lastContactTick)
		return
	}

	// A request, such as a pre-vote, does not show that the member receives the leader's messages.
	if !raft.IsResponseMsg(m.GetType()) {
		return
	}

	from := ReplicaID(m.GetFrom())
	if o.lastContactTick == nil {
		o.lastContactTick = make(map[ReplicaID]int)
	}
	if !o.recentlyActive(from) {
		// Lag checks may have missed the member's absence, because a quiesced leader runs none.
		o.lag.requireIndex(from, o.cachedCommitIndex)
	}
	o.lastContactTick[from] = o.tickCount
}

// recentlyActive reports whether a response from r arrived within the last election timeout.
//
// It does not use etcd/raft's RecentActive flag, because CheckQuorum clears that flag for all
// members once per election timeout. Until the next heartbeat response, no member would then
// qualify for a leadership transfer or a promotion to voter.
func (o *statusObserver) recentlyActive(r ReplicaID) bool {
	at, ok := o.lastContactTick[r]
	return ok && o.tickCount-at < o.cfg.ElectionTicks
}

// CountFsyncedVoters returns the number of voters known to have entry i on disk. It returns 0 on a
// non-leader.
func (o *statusObserver) CountFsyncedVoters(i Index) int {
	if o.requireLeader() != nil {
		return 0
	}

	n := 0
	o.rawNode.WithProgress(func(_ uint64, kind raft.ProgressType, p tracker.Progress) {
		if kind == raft.ProgressTypePeer && Index(p.Match) >= i {
			n++
		}
	})
	return n
}

// BestTransferTarget returns the best replica to transfer leadership to, or 0 if there is none.
// Among the active, caught-up voters it picks the highest match index, then the lowest ID. It skips
// the replicas on each node n for which leaving(n) is true. leaving may be nil.
func (o *statusObserver) BestTransferTarget(leaving func(NodeID) bool) ReplicaID {
	if o.requireLeader() != nil {
		return noReplica
	}

	voters := o.confState.GetVoters()
	if leaving != nil {
		voters = slices.DeleteFunc(slices.Clone(voters), func(id uint64) bool {
			return leaving(o.members[ReplicaID(id)])
		})
	}

	now := o.membership.leaderView()
	return now.bestLeaderTransferTarget(voters)
}

// idListIfVoter returns a slice holding just r if r is a voter in conf, and nil otherwise. In a
// joint configuration, only the new (incoming) voters count.
func idListIfVoter(conf *raftpb.ConfState, r ReplicaID) []uint64 {
	if !slices.Contains(conf.GetVoters(), uint64(r)) {
		return nil
	}
	return []uint64{uint64(r)}
}
