package raftcore

import (
	"errors"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// confChangeState tracks the membership changes that a Core has proposed and applied.
type confChangeState struct {
	// target is the highest target ID in any applied membership change.
	target uint64
	// pendingIndex must be applied before the next change is proposed; etcd/raft silently turns an
	// earlier change into an empty entry. proposed is true from a proposal until the next Effects
	// sets pendingIndex.
	pendingIndex     Index
	proposed         bool
	transferAttempts int // leadership transfers attempted in this term (see Situation.Handovers)
	// announceIndex is the last log index at the time this replica applied the latest change or, if
	// later, became leader. justApplied is true from applying a change until the next Effects sets
	// announceIndex. See Told.
	announceIndex Index
	justApplied   bool
}

// Steer takes at most one step towards the target membership t. It proposes a membership change, or
// returns a Step whose Handover asks the caller to transfer leadership first. Call it repeatedly
// while the replica is leader; a step that did not take effect is retried.
func (m *membership) Steer(t Target) (Step, error) {
	if err := m.requireLeader(); err != nil {
		return Step{}, err
	}
	if m.confChange.proposed || m.leadership() != m.emittedLeadership || m.observer.Status().Applied < m.confChange.pendingIndex {
		return Step{Wait: WaitApply}, nil
	}
	now := m.situation()
	step := now.Next(t)
	if step.Handover != noReplica {
		m.confChange.transferAttempts++
	}
	if step.Change == nil {
		if step == (Step{}) && len(t.Voters) > 0 && !m.Told() {
			return Step{Wait: WaitTold}, m.announceChange()
		}
		return step, nil
	}
	return step, m.proposeChange(step.Change)
}

// Told reports whether a majority of the current members has durably learned that the latest
// membership change is committed. Storing any entry proposed after the change was applied has that
// effect. Removed replicas must not be deleted before then: if the leader fails, they may be the
// only ones that can inform the remaining members (see votes.go).
func (m *membership) Told() bool {
	return m.requireLeader() == nil && !m.confChange.justApplied && m.emittedLeadership.role == raft.StateLeader && m.observer.Status().Commit > m.confChange.announceIndex
}

// announceChange proposes an empty entry so that Told becomes true, unless the log already has an
// entry after announceIndex.
func (m *membership) announceChange() error {
	if !m.confChange.justApplied && m.emittedLast > m.confChange.announceIndex {
		return nil
	}
	return m.Propose([][]byte{nil})
}

func (m *membership) situation() Situation {
	return Situation{
		Self: m.cfg.Self, Conf: m.conf, Progress: m.observer.Progress(), Commit: m.observer.Status().Commit,
		Target: m.confChange.target, Handovers: m.confChange.transferAttempts,
	}
}

// proposeChange proposes change after checking that it applies to the current membership.
func (m *membership) proposeChange(change *raftpb.ConfChangeV2) error {
	next, err := confAfter(m.conf, change)
	if err != nil {
		return err
	}
	if _, _, err := membersAfter(m.members, next, change.GetContext()); err != nil {
		return err
	}
	err = m.rn.ProposeConfChange(change)
	if errors.Is(err, raft.ErrProposalDropped) {
		return ErrDropped
	}
	m.confChange.proposed = err == nil
	return err
}

// updateConfChangeState runs on every Effects. It makes a new leader wait until all inherited
// entries are applied before proposing a change, and makes each change wait for the previous one.
func (m *membership) updateConfChangeState(changed bool) {
	if changed {
		m.confChange.transferAttempts = 0
	}
	if changed && m.emittedLeadership.role == raft.StateLeader || m.confChange.proposed {
		m.confChange.pendingIndex = m.emittedLast
	}
	if changed && m.emittedLeadership.role == raft.StateLeader || m.confChange.justApplied {
		m.confChange.announceIndex = m.emittedLast
	}
	m.confChange.proposed, m.confChange.justApplied = false, false
}

// FollowedTarget returns the highest target ID in any applied membership change. The caller must
// persist it along with ConfState and Members.
func (m *membership) FollowedTarget() uint64 { return m.confChange.target }
