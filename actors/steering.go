package actors

import (
	"errors"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore"
)

// steering leads the group to the members that metadata wants, one change after the other, and knows how far each is.
type steering struct {
	*member
	handover *handover
	traces   *traces

	steered  raftcore.Step       // what Steer said last
	unasked  bool                // leadership was on its way elsewhere at the last tick: a target may have come since Steer was asked
	progress []raftcore.Progress // as the board shows it; never changed
	scratch  []raftcore.Progress
}

// age takes a step towards the group's target, at most once per turn in which time has passed, while this
// replica leads and leadership is not on its way elsewhere. A joint configuration is left without a target too.
func (s *steering) age(ticks int) {
	if ticks == 0 {
		return
	}
	s.noteProgress()
	s.unasked = s.leading != 0 && s.handover.underWay()
	if s.leading == 0 || s.unasked {
		s.steered = raftcore.Step{}
		return
	}
	if len(s.target.Voters) == 0 && len(s.state.ConfState.GetVotersOutgoing()) == 0 {
		s.steered = raftcore.Step{}
		return
	}
	var err error
	s.steered, err = s.core.Steer(s.target)
	if s.traces.move != nil {
		s.traces.reached()
	}
	switch {
	case errors.Is(err, raftcore.ErrNotLeader), errors.Is(err, raftcore.ErrDropped): // another turn, another try
	case err != nil:
		s.cfg.Logger.Error("cannot change Raft group membership", "group", s.cfg.Group, "target", s.target.ID, "err", err)
	case s.steered.Change != nil:
		s.cfg.Counters.Changes.Add(1)
		s.traces.changing(s.steered.Change)
		s.cfg.Logger.Debug("membership change proposed", withTrace(s.traces.change, "group", s.cfg.Group, "target", s.target.ID, "change", s.steered.Change.String())...)
	case s.steered.Handover != 0:
		s.handover.begin(&Transfer{Replica: s.steered.Handover})
	}
}

func (s *steering) underWay() bool { return s.unasked || s.steered != raftcore.Step{} }

func (s *steering) end() {}

// promotes says that a learner is to be a voter, and is not gone. Perhaps it has had everything since the last tick, so that nothing
// is under way, and the next one makes it a voter.
func (s *steering) promotes() bool {
	return slices.ContainsFunc(s.progress, func(p raftcore.Progress) bool {
		_, wanted := s.target.Voters[p.Replica]
		return wanted && !p.Voter && !s.gone(&p)
	})
}

// noteProgress keeps what the board shows of the members; a new list only when something is another.
func (s *steering) noteProgress() {
	if s.leading == 0 {
		s.progress = nil
		return
	}
	now := s.core.AppendProgress(s.scratch[:0])
	s.scratch = now
	if !slices.Equal(now, s.progress) {
		s.progress = slices.Clone(now)
	}
}

// held returns up to which entry nobody will ask this replica for its log: it is applied here, and if this one leads, all members that
// are not gone have it.
func (s *steering) held() raftcore.Index {
	held := s.state.Applied
	for i := range s.progress {
		if p := &s.progress[i]; !s.gone(p) {
			held = min(held, p.Match)
		}
	}
	return held
}

// gone says that a member is not waited for.
func (s *steering) gone(p *raftcore.Progress) bool {
	return !p.Active && s.cfg.Gone != nil && s.cfg.Gone(p.Node)
}
