package raftcore

import (
	"errors"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// confChangeState tracks the membership changes that a Core has proposed and applied.
type confChangeState struct {
	// appliedTargetID is the highest ID of a target (desired) membership in any applied change.
	appliedTargetID uint64
	// pendingIndex is the log index that must be applied before the next membership change is
	// proposed. etcd/raft silently turns a change proposed sooner into an empty entry. justProposed
	// is true from a proposal until the next Effects sets pendingIndex.
	pendingIndex     Index
	justProposed     bool
	transferAttempts int // leadership transfers attempted in this term
	// Once an entry after announceIndex is committed, a majority knows that the latest membership
	// change is committed (see IsChangeAnnounced). announceIndex is set to the last log index when
	// this replica applies a change or becomes leader. justApplied is true from applying a change
	// until the next Effects sets announceIndex.
	announceIndex Index
	justApplied   bool
}

// StepTowardTarget takes at most one step towards the desired membership t. It proposes a
// membership change, or sets TransferTo in the result to ask the caller to transfer leadership
// first. Call it repeatedly while the replica is leader; a step that did not take effect is
// retried.
func (m *membershipChanger) StepTowardTarget(t TargetMembership) (MembershipStep, error) {
	if err := m.requireLeader(); err != nil {
		return MembershipStep{}, err
	}
	if m.confChange.justProposed || m.currentLeadership() != m.emittedLeadership || m.observer.Status().Applied < m.confChange.pendingIndex {
		return MembershipStep{WaitReason: WaitApply}, nil
	}
	now := m.leaderView()
	step := now.NextStep(t)
	if step.TransferTo != noReplica {
		m.confChange.transferAttempts++
	}
	if step.Change == nil {
		if step == (MembershipStep{}) && len(t.Voters) > 0 && !m.IsChangeAnnounced() {
			return MembershipStep{WaitReason: WaitTold}, m.announceChange()
		}
		return step, nil
	}
	return step, m.proposeChange(step.Change)
}

// IsChangeAnnounced reports whether a majority of the current members has durably learned that the
// latest membership change is committed. A member learns that by storing any entry proposed after
// the change was applied.
//
// Removed replicas must not be deleted until it returns true. If the leader fails, they may be the
// only replicas that can inform the remaining members (see votes.go).
func (m *membershipChanger) IsChangeAnnounced() bool {
	return m.requireLeader() == nil && !m.confChange.justApplied && m.emittedLeadership.role == raft.StateLeader && m.observer.Status().Commit > m.confChange.announceIndex
}

// announceChange proposes an empty entry, from which the followers learn that the latest membership
// change is committed. It does nothing if the log already has an entry after announceIndex.
func (m *membershipChanger) announceChange() error {
	if !m.confChange.justApplied && m.emittedLastIndex > m.confChange.announceIndex {
		return nil
	}
	return m.Propose([][]byte{nil})
}

func (m *membershipChanger) leaderView() LeaderView {
	return LeaderView{
		Self: m.cfg.Self, Conf: m.confState, Progress: m.observer.Progress(), Commit: m.observer.Status().Commit,
		AppliedTargetID: m.confChange.appliedTargetID, TransferAttempts: m.confChange.transferAttempts,
	}
}

// proposeChange proposes change after checking that it applies to the current membership.
func (m *membershipChanger) proposeChange(change *raftpb.ConfChangeV2) error {
	next, err := confAfter(m.confState, change)
	if err != nil {
		return err
	}
	if _, _, err := membersAfter(m.members, next, change.GetContext()); err != nil {
		return err
	}
	err = m.rawNode.ProposeConfChange(change)
	if errors.Is(err, raft.ErrProposalDropped) {
		return ErrProposalDropped
	}
	m.confChange.justProposed = err == nil
	return err
}

// updateConfChangeState runs on every Effects. It makes a new leader wait until all inherited
// entries are applied before proposing a change, and makes each change wait for the previous one.
func (m *membershipChanger) updateConfChangeState(changed bool) {
	if changed {
		m.confChange.transferAttempts = 0
	}
	if changed && m.emittedLeadership.role == raft.StateLeader || m.confChange.justProposed {
		m.confChange.pendingIndex = m.emittedLastIndex
	}
	if changed && m.emittedLeadership.role == raft.StateLeader || m.confChange.justApplied {
		m.confChange.announceIndex = m.emittedLastIndex
	}
	m.confChange.justProposed, m.confChange.justApplied = false, false
}

// AppliedTargetID returns the highest ID of a target (desired) membership in any applied change.
// The caller must persist it along with ConfState and Members.
func (m *membershipChanger) AppliedTargetID() uint64 { return m.confChange.appliedTargetID }
