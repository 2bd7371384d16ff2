package raftcore

import (
	"cmp"
	"maps"
	"slices"

	"go.etcd.io/raft/v3/raftpb"
)

// caughtUpLagEntriesMax is the number of entries by which a member may lag the commit index and
// still count as caught up. The value allows for the entries that are normally in flight to a
// healthy follower. It is still small enough for a member to close the gap within a few heartbeats.
const caughtUpLagEntriesMax = 128

// leaderTransferAttemptsMax limits the leadership transfers that a leader attempts in one term when
// it is due to be removed from the Raft group. After that, it removes itself without a transfer.
const leaderTransferAttemptsMax = 3

// TargetMembership is the desired membership of a Raft group according to the cluster metadata. If
// it has no voters, no membership change is requested.
type TargetMembership struct {
	// ID is the version number of the desired membership, and increases whenever that changes. Each
	// membership change in the Raft log carries the ID that it works towards. Once the Raft group
	// has applied such a change, it ignores desired memberships with a lower ID. A leader with
	// stale metadata therefore cannot undo a newer change.
	ID uint64
	// Voters and Learners map the desired replicas to their nodes.
	Voters, Learners map[ReplicaID]NodeID
}

// Wait is the reason why the next membership change cannot be proposed yet.
type Wait uint8

// The reasons why a membership change has to wait.
const (
	// WaitNone means that the next step can be taken, or that the desired membership is reached.
	WaitNone Wait = iota
	// WaitForApply means that the leader has not yet applied the previous membership change, or the
	// first entry of its term.
	WaitForApply
	// WaitForLearnerCatchUp means that a learner that is to be promoted is lagging or inactive.
	WaitForLearnerCatchUp
	// WaitForQuorumOfNewVoters means that too few voters of the next membership are active and
	// caught up.
	WaitForQuorumOfNewVoters
	// WaitForNewerMetadata means that the leader's cluster metadata is stale. The Raft group has
	// already acted on a newer desired membership.
	WaitForNewerMetadata
	// WaitForCommitPropagation means that a majority of the voters has yet to learn that the last
	// membership change is committed.
	WaitForCommitPropagation
)

var waitReasonDescriptions = [...]string{
	"",
	"an earlier membership change to be applied",
	"a learner to catch up",
	"a majority of the new voters to be reachable and caught up",
	"the leader to receive newer cluster metadata",
	"a majority of the voters to learn that the membership change is committed",
}

func (w Wait) String() string { return waitReasonDescriptions[w] }

// MembershipStep is the next action towards the desired membership. At most one of Change and
// TransferLeaderTo is set. If neither is set, WaitReason gives the reason for waiting, or is
// WaitNone if the membership is reached.
type MembershipStep struct {
	Change *raftpb.ConfChangeV2
	// TransferLeaderTo is the replica that must become leader first, because the current leader is
	// being removed.
	TransferLeaderTo ReplicaID
	WaitReason       Wait
	LaggingLearner   ReplicaID // the learner to wait for, if the reason is WaitForLearnerCatchUp
}

// LeaderView is the leader's view of its Raft group's membership and replication progress.
// NextMembershipStep needs nothing but this view and the desired membership. After a failover, the
// new leader can therefore continue an unfinished membership change.
type LeaderView struct {
	SelfID      ReplicaID
	ConfState   *raftpb.ConfState
	Progress    []Progress // sorted by replica ID
	CommitIndex Index
	// MembershipTargetID identifies the newest desired membership that the Raft group has acted on.
	// It is the highest TargetMembership.ID in any applied membership change.
	MembershipTargetID uint64
	// LeaderTransferAttempts is the number of leadership transfers that this leader has attempted
	// because it is being removed.
	LeaderTransferAttempts int
	// Stalled lists the members that respond but cannot catch up, because they refuse a snapshot.
	Stalled []ReplicaID
}

// NextMembershipStep returns the next step towards the desired membership t. A Raft group reaches t
// in these phases:
//
//  1. Remove unwanted learners, and add missing members as learners. Each change affects one
//     replica and needs no joint consensus.
//  2. Enter a joint configuration that promotes the caught-up learners and removes the unwanted
//     voters.
//  3. Leave the joint configuration. A leader that finds itself in one always leaves it first,
//     whatever t is.
//
// If the Raft group already has the members of t, the step is a no-op change that writes t.ID to
// the log.
//
// A voter is removed only when its replacement has caught up. No change is proposed that the new
// voters could not commit. An inactive or stalled learner delays only its own promotion.
func (s *LeaderView) NextMembershipStep(t TargetMembership) MembershipStep {
	if isJoint(s.ConfState) {
		return s.leaveJointConfigStep()
	}
	if len(t.Voters) == 0 {
		return MembershipStep{}
	}
	if t.ID < s.MembershipTargetID {
		return MembershipStep{WaitReason: WaitForNewerMetadata}
	}

	for _, id := range s.ConfState.GetLearners() {
		if !t.hasReplica(ReplicaID(id)) {
			return s.singleReplicaChangeStep(t, raftpb.ConfChangeRemoveNode, ReplicaID(id))
		}
	}

	for _, r := range t.replicaIDs() {
		if !slices.Contains(s.ConfState.GetVoters(), uint64(r)) &&
			!slices.Contains(s.ConfState.GetLearners(), uint64(r)) {
			return s.singleReplicaChangeStep(t, raftpb.ConfChangeAddLearnerNode, r)
		}
	}

	return s.voterChangeStep(t)
}

// MatchesConfState reports whether conf has exactly the voters and learners of t. A match does not
// prove that the Raft group has finished moving to t. For that, Core.MembershipTargetID must also
// equal t.ID.
func (t *TargetMembership) MatchesConfState(conf *raftpb.ConfState) bool {
	return !isJoint(conf) && hasSameReplicaIDs(conf.GetVoters(), t.Voters) &&
		hasSameReplicaIDs(conf.GetLearners(), t.Learners)
}

func hasSameReplicaIDs(ids []uint64, members map[ReplicaID]NodeID) bool {
	for _, id := range ids {
		if _, ok := members[ReplicaID(id)]; !ok {
			return false
		}
	}
	return len(ids) == len(members)
}

func isJoint(conf *raftpb.ConfState) bool { return len(conf.GetVotersOutgoing()) > 0 }

func (t *TargetMembership) hasReplica(r ReplicaID) bool {
	_, voter := t.Voters[r]
	_, learner := t.Learners[r]
	return voter || learner
}

// nodeOf returns the node that hosts r in t.
func (t *TargetMembership) nodeOf(r ReplicaID) NodeID { return cmp.Or(t.Voters[r], t.Learners[r]) }

// replicaIDs returns the sorted voters of t followed by its sorted learners.
func (t *TargetMembership) replicaIDs() []ReplicaID {
	return append(slices.Sorted(maps.Keys(t.Voters)), slices.Sorted(maps.Keys(t.Learners))...)
}

// leaveJointConfigStep returns the step that leaves the joint configuration. A leader that would no
// longer be a voter transfers leadership first.
func (s *LeaderView) leaveJointConfigStep() MembershipStep {
	if !slices.Contains(s.ConfState.GetVoters(), uint64(s.SelfID)) &&
		s.LeaderTransferAttempts < leaderTransferAttemptsMax {
		to := s.bestLeaderTransferTarget(s.ConfState.GetVoters())
		if to == noReplica {
			// None of the remaining voters has caught up, so none can take over as leader. The
			// leader cannot leave the joint configuration itself either, because that change needs
			// those voters to commit.
			return MembershipStep{WaitReason: WaitForQuorumOfNewVoters}
		}
		return MembershipStep{TransferLeaderTo: to}
	}
	return MembershipStep{Change: new(raftpb.ConfChangeV2)}
}

// singleReplicaChangeStep returns a step that changes one replica without joint consensus.
func (s *LeaderView) singleReplicaChangeStep(
	t TargetMembership, kind raftpb.ConfChangeType, r ReplicaID,
) MembershipStep {
	var added map[ReplicaID]NodeID
	if kind == raftpb.ConfChangeAddLearnerNode {
		added = map[ReplicaID]NodeID{r: t.nodeOf(r)}
	}

	return MembershipStep{
		Change: &raftpb.ConfChangeV2{
			Changes: []*raftpb.ConfChangeSingle{newSingleChange(kind, r)},
			Context: encodeConfChangeContext(t.ID, added),
		},
	}
}

// voterChangeStep returns the joint change that moves the voter set towards t, promoting only the
// learners that have caught up.
func (s *LeaderView) voterChangeStep(t TargetMembership) MembershipStep {
	next, waiting := s.splitVotersByReadiness(t)
	for _, r := range waiting {
		if s.isRecentlyActive(r) && !slices.Contains(s.Stalled, r) {
			// r is catching up; wait, so that one membership change can promote all learners
			// together.
			return MembershipStep{WaitReason: WaitForLearnerCatchUp, LaggingLearner: r}
		}
	}

	next = s.keepVotersUntilReplaced(t, next, len(waiting))
	changes := s.voterChanges(t, next)
	if len(changes) == 0 {
		if len(waiting) > 0 {
			return MembershipStep{WaitReason: WaitForLearnerCatchUp, LaggingLearner: waiting[0]}
		}
		return s.noopConfChangeStep(t)
	}

	fit := 0
	for _, id := range next {
		if s.isCaughtUp(ReplicaID(id)) {
			fit++
		}
	}

	if 2*fit <= len(next) {
		return MembershipStep{WaitReason: WaitForQuorumOfNewVoters}
	}

	if !slices.Contains(next, uint64(s.SelfID)) && s.LeaderTransferAttempts < leaderTransferAttemptsMax {
		staying := slices.DeleteFunc(slices.Clone(next), func(id uint64) bool {
			return !slices.Contains(s.ConfState.GetVoters(), id)
		})
		if to := s.bestLeaderTransferTarget(staying); to != noReplica {
			return MembershipStep{TransferLeaderTo: to}
		}
	}

	return MembershipStep{Change: &raftpb.ConfChangeV2{
		Transition: raftpb.ConfChangeTransitionJointExplicit.Enum(),
		Changes:    changes,
		Context:    encodeConfChangeContext(t.ID, nil),
	}}
}

// noopConfChangeStep returns a no-op membership change that writes t.ID to the log. It is used when
// the Raft group already has the members of t. If t.ID were not in the log, a leader with stale
// metadata could still move the Raft group to an older desired membership.
func (s *LeaderView) noopConfChangeStep(t TargetMembership) MembershipStep {
	if s.MembershipTargetID == t.ID {
		return MembershipStep{}
	}
	return s.singleReplicaChangeStep(t, raftpb.ConfChangeUpdateNode, s.SelfID)
}

// splitVotersByReadiness divides the desired voters of t into two lists. The list next holds the
// replicas that are already voters or can be promoted now. The list waiting holds the learners that
// must catch up first.
func (s *LeaderView) splitVotersByReadiness(t TargetMembership) (next []uint64, waiting []ReplicaID) {
	for _, r := range slices.Sorted(maps.Keys(t.Voters)) {
		if slices.Contains(s.ConfState.GetVoters(), uint64(r)) || s.isCaughtUp(r) {
			next = append(next, uint64(r))
		} else {
			waiting = append(waiting, r)
		}
	}
	return next, waiting
}

// keepVotersUntilReplaced keeps old voters in the Raft group while their replacements are
// still catching up. The argument next is the planned voter set, and missing is the number of
// replacements that are not ready.
//
// It returns next with at most one old voter added per missing replacement. It prefers the leader,
// and then caught-up voters. The number of voters thus stays at or above the smaller of the current
// and the desired number.
func (s *LeaderView) keepVotersUntilReplaced(t TargetMembership, next []uint64, missing int) []uint64 {
	missing = min(missing, min(len(s.ConfState.GetVoters()), len(t.Voters))-len(next))
	if missing <= 0 {
		return next
	}

	unwanted := slices.DeleteFunc(slices.Clone(s.ConfState.GetVoters()), func(id uint64) bool {
		return slices.Contains(next, id)
	})
	rank := func(id uint64) int {
		switch {
		case ReplicaID(id) == s.SelfID:
			return 0
		case s.isCaughtUp(ReplicaID(id)):
			return 1
		default:
			return 2
		}
	}

	slices.SortStableFunc(unwanted, func(a, b uint64) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a, b))
	})
	next = append(next, unwanted[:min(missing, len(unwanted))]...)
	slices.Sort(next)
	return next
}

// voterChanges returns the changes that turn the current voter set into next.
func (s *LeaderView) voterChanges(t TargetMembership, next []uint64) (all []*raftpb.ConfChangeSingle) {
	for _, id := range next {
		if !slices.Contains(s.ConfState.GetVoters(), id) {
			all = append(all, newSingleChange(raftpb.ConfChangeAddNode, ReplicaID(id)))
		}
	}

	for _, id := range s.ConfState.GetVoters() {
		if slices.Contains(next, id) {
			continue
		}
		if _, learner := t.Learners[ReplicaID(id)]; learner {
			all = append(all, newSingleChange(raftpb.ConfChangeAddLearnerNode, ReplicaID(id)))
		} else {
			all = append(all, newSingleChange(raftpb.ConfChangeRemoveNode, ReplicaID(id)))
		}
	}

	return all
}

func newSingleChange(kind raftpb.ConfChangeType, r ReplicaID) *raftpb.ConfChangeSingle {
	return &raftpb.ConfChangeSingle{Type: kind.Enum(), NodeId: new(uint64(r))}
}

func (s *LeaderView) progressOf(r ReplicaID) (Progress, bool) {
	i, ok := slices.BinarySearchFunc(s.Progress, r, func(p Progress, r ReplicaID) int {
		return cmp.Compare(p.Replica, r)
	})
	if !ok {
		return Progress{}, false
	}
	return s.Progress[i], true
}

func (s *LeaderView) isRecentlyActive(r ReplicaID) bool {
	p, ok := s.progressOf(r)
	return ok && p.Active
}

// isCaughtUp reports whether r is this leader or an active, caught-up member.
func (s *LeaderView) isCaughtUp(r ReplicaID) bool {
	p, ok := s.progressOf(r)
	return ok && (r == s.SelfID || p.CaughtUp(s.CommitIndex))
}

// bestLeaderTransferTarget returns the caught-up replica in ids with the highest match index,
// breaking ties by lowest ID and excluding this replica. It returns 0 if there is none.
func (s *LeaderView) bestLeaderTransferTarget(ids []uint64) ReplicaID {
	var best Progress
	for _, p := range s.Progress {
		if p.Replica == s.SelfID || !slices.Contains(ids, uint64(p.Replica)) || !p.CaughtUp(s.CommitIndex) {
			continue
		}
		if best.Replica == noReplica || p.Match > best.Match {
			best = p
		}
	}
	return best.Replica
}

// CaughtUp reports whether the member is ready for a promotion or a leadership transfer. It must be
// in sync, and also at most caughtUpLagEntriesMax entries behind commit, because writes may have to
// wait for it. Under load this holds only at times, so use InSync to judge a member's health.
func (p *Progress) CaughtUp(commit Index) bool {
	return p.InSync && p.Match+caughtUpLagEntriesMax >= commit
}
