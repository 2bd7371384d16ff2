package actors

import (
	"cmp"
	"errors"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/leadership"
)

// membershipChanger changes the Raft group's membership, one step at a time, until it matches the
// cluster metadata. It also tracks the members' replication progress.
type membershipChanger struct {
	*sharedState
	leaderTransfer *leaderTransfer
	snapshots      *outgoingSnapshots
	traces         *traces

	lastMembershipStep raftcore.MembershipStep // latest result of Core.StepTowardTargetMembership
	// confChangePostponed is set if the last tick postponed membership changes because of a
	// leadership transfer.
	confChangePostponed bool
	memberProgress      []raftcore.Progress // shared with the published Status; never modify it
	progressScratch     []raftcore.Progress
	ticksAsLeader       int // ticks since this replica became leader, not counting quiescence
}

// advanceTicks proposes the next membership change that is needed to reach the membership in the
// cluster metadata. It proposes at most one change per call. If the metadata requests no change, it
// only leaves a joint configuration.
//
// It acts only on the leader, only if ticks is not 0, and never during a leadership transfer.
func (s *membershipChanger) advanceTicks(ticks int) {
	if ticks == 0 {
		return
	}

	s.ticksAsLeader += ticks
	s.updateMemberProgress()
	s.snapshots.updateCopies(s.memberProgress)
	s.confChangePostponed = s.leaderTerm != 0 && s.leaderTransfer.hasPendingWork()
	if s.leaderTerm == 0 || s.confChangePostponed {
		s.lastMembershipStep = raftcore.MembershipStep{}
		return
	}
	if len(s.targetMembership.Voters) == 0 && len(s.appliedState.ConfState.GetVotersOutgoing()) == 0 {
		s.lastMembershipStep = raftcore.MembershipStep{}
		return
	}

	var err error
	stalled := s.snapshots.refusingReplicas()
	s.lastMembershipStep, err = s.raftCore.StepTowardTargetMembership(s.targetMembership, stalled...)
	if s.traces.replicaMove != nil {
		s.traces.endFinishedReplicaMoveSpan()
	}

	switch {
	// These errors are temporary, and the next tick retries the change.
	case errors.Is(err, raftcore.ErrNotLeader), errors.Is(err, raftcore.ErrProposalDropped):
	case err != nil:
		s.cfg.Logger.Error("cannot change Raft group membership",
			"group", s.cfg.Group, "target", s.targetMembership.ID, "err", err)
	case s.lastMembershipStep.Change != nil:
		s.cfg.Counters.Changes.Add(1)
		s.traces.startConfChangeSpan(s.lastMembershipStep.Change)
		s.cfg.Logger.Debug("membership change proposed", appendTraceID(s.traces.confChangeSpan, "group", s.cfg.Group,
			"target", s.targetMembership.ID, "change", s.lastMembershipStep.Change.String())...)
	case s.lastMembershipStep.TransferLeaderTo != 0:
		to := cmp.Or(s.leaderTransfer.pickSuccessor(s.departingNodes()), s.lastMembershipStep.TransferLeaderTo)
		s.leaderTransfer.beginTransfer(&TransferLeadership{ToReplica: to, Reason: leadership.ReasonReplicaMove})
	}
}

// departingNodes returns the nodes of the voters that the target membership lacks.
func (s *membershipChanger) departingNodes() (nodes []raftcore.NodeID) {
	for _, id := range s.appliedState.ConfState.GetVoters() {
		if _, stays := s.targetMembership.Voters[raftcore.ReplicaID(id)]; !stays {
			nodes = append(nodes, s.nodeOf(raftcore.ReplicaID(id)))
		}
	}
	return nodes
}

func (s *membershipChanger) hasPendingWork() bool {
	return s.confChangePostponed || s.lastMembershipStep != raftcore.MembershipStep{}
}

func (s *membershipChanger) shutdown() {}

// isLearnerPromotionPending reports whether a learner on a live node still has to be promoted to
// voter. The Raft group must not quiesce then, because the promotion needs another tick.
func (s *membershipChanger) isLearnerPromotionPending() bool {
	return slices.ContainsFunc(s.memberProgress, func(p raftcore.Progress) bool {
		_, wanted := s.targetMembership.Voters[p.Replica]
		return wanted && !p.Voter && !s.isMemberDown(&p)
	})
}

// updateMemberProgress refreshes the members' replication progress for the published Status. It
// allocates only if the progress has changed.
func (s *membershipChanger) updateMemberProgress() {
	if s.leaderTerm == 0 {
		s.memberProgress = nil
		return
	}

	now := s.raftCore.AppendProgress(s.progressScratch[:0])
	s.progressScratch = now
	if !slices.Equal(now, s.memberProgress) {
		s.memberProgress = slices.Clone(now)
	}
}

// updateProgressOfNewLeader keeps the progress current until a new leader's first tick. Without any
// progress, its Status would show no member as lagging.
func (s *membershipChanger) updateProgressOfNewLeader() {
	if s.leaderTerm == 0 {
		s.ticksAsLeader = 0
	} else if s.ticksAsLeader == 0 {
		s.updateMemberProgress()
	}
}

// isMemberDown reports whether a member is inactive and its node is down, so the leader need not
// wait for it.
func (s *membershipChanger) isMemberDown(p *raftcore.Progress) bool {
	return !p.Active && s.cfg.Gone != nil && s.cfg.Gone(p.Node)
}
