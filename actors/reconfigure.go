package actors

import (
	"errors"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore"
)

// reconfigurer moves the group toward the membership in the cluster metadata, one change at a time,
// and tracks the members' replication progress.
type reconfigurer struct {
	*sharedState
	leaderTransfer *leaderTransfer
	traces         *traces

	lastStep raftcore.MembershipStep // the membership change or wait that Core.Steer last chose
	// stepSkipped is set if the last tick postponed membership changes because of a leadership
	// transfer.
	stepSkipped     bool
	progress        []raftcore.Progress // shared with the published Status, so never modified in place
	progressScratch []raftcore.Progress
}

// advance makes at most one membership change toward the target replica set. It acts only on the
// leader, after a tick, and outside leadership transfers. It also exits a joint configuration if
// there is no target replica set.
func (s *reconfigurer) advance(ticks int) {
	if ticks == 0 {
		return
	}
	s.updateProgress()
	s.stepSkipped = s.leaderTerm != 0 && s.leaderTransfer.busy()
	if s.leaderTerm == 0 || s.stepSkipped {
		s.lastStep = raftcore.MembershipStep{}
		return
	}
	if len(s.target.Voters) == 0 && len(s.state.ConfState.GetVotersOutgoing()) == 0 {
		s.lastStep = raftcore.MembershipStep{}
		return
	}
	var err error
	s.lastStep, err = s.core.StepTowardTarget(s.target)
	if s.traces.move != nil {
		s.traces.endMoveIfReached()
	}
	switch {
	// These errors are temporary, and the next tick retries the change.
	case errors.Is(err, raftcore.ErrNotLeader), errors.Is(err, raftcore.ErrProposalDropped):
	case err != nil:
		s.cfg.Logger.Error("cannot change Raft group membership", "group", s.cfg.Group, "target", s.target.ID, "err", err)
	case s.lastStep.Change != nil:
		s.cfg.Counters.Changes.Add(1)
		s.traces.startConfChange(s.lastStep.Change)
		s.cfg.Logger.Debug("membership change proposed", appendTraceID(s.traces.confChangeSpan, "group", s.cfg.Group, "target", s.target.ID, "change", s.lastStep.Change.String())...)
	case s.lastStep.TransferTo != 0:
		s.leaderTransfer.beginTransfer(&Transfer{Replica: s.lastStep.TransferTo})
	}
}

func (s *reconfigurer) busy() bool { return s.stepSkipped || s.lastStep != raftcore.MembershipStep{} }

func (s *reconfigurer) shutdown() {}

// promotionPending reports whether a learner on a live node still has to be promoted to voter. The
// group must not quiesce then, because the promotion needs another tick.
func (s *reconfigurer) promotionPending() bool {
	return slices.ContainsFunc(s.progress, func(p raftcore.Progress) bool {
		_, wanted := s.target.Voters[p.Replica]
		return wanted && !p.Voter && !s.isGone(&p)
	})
}

// updateProgress refreshes the members' progress for the Status. It allocates only on a change.
func (s *reconfigurer) updateProgress() {
	if s.leaderTerm == 0 {
		s.progress = nil
		return
	}
	now := s.core.AppendProgress(s.progressScratch[:0])
	s.progressScratch = now
	if !slices.Equal(now, s.progress) {
		s.progress = slices.Clone(now)
	}
}

// replicatedIndex returns the index up to which cached entries are no longer needed. They are
// applied locally and, on a leader, stored by every member on a live node.
func (s *reconfigurer) replicatedIndex() raftcore.Index {
	held := s.state.Applied
	for i := range s.progress {
		if p := &s.progress[i]; !s.isGone(p) {
			held = min(held, p.Match)
		}
	}
	return held
}

// isGone reports whether a member is inactive and its node is down, so the leader need not wait for
// it.
func (s *reconfigurer) isGone(p *raftcore.Progress) bool {
	return !p.Active && s.cfg.Gone != nil && s.cfg.Gone(p.Node)
}
