package raftcore

import (
	"errors"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// confChangeState tracks the membership changes that a Core has proposed and applied.
type confChangeState struct {
	// membershipTargetID is the highest TargetMembership.ID in any applied membership
	// change.
	membershipTargetID uint64
	// pendingConfChangeIndex is the log index that must be applied before the next membership
	// change is proposed. etcd/raft silently turns a change proposed sooner into an empty entry.
	//
	// proposedSinceLastEffects is true if a change was proposed and Effects has not updated
	// pendingConfChangeIndex yet.
	pendingConfChangeIndex   Index
	proposedSinceLastEffects bool
	leaderTransferAttempts   int // leadership transfers attempted in this term
	// lastIndexAtConfChange is the index at which the log ended when this replica last applied a
	// membership change or became leader. When an entry after that index commits, a majority has
	// learned that the change is committed (see IsChangeKnownToMajority).
	//
	// appliedSinceLastEffects is true if a change was applied and Core.Effects has not updated
	// lastIndexAtConfChange yet.
	lastIndexAtConfChange   Index
	appliedSinceLastEffects bool
}

// StepTowardTargetMembership takes at most one step towards the desired membership t. It proposes a
// membership change, or sets TransferLeaderTo in the result to ask the caller to transfer
// leadership first. Call it repeatedly while the replica is leader; a step that did not take effect
// is retried.
func (m *membershipChanger) StepTowardTargetMembership(t TargetMembership) (MembershipStep, error) {
	if err := m.requireLeader(); err != nil {
		return MembershipStep{}, err
	}
	if m.confChange.proposedSinceLastEffects || m.currentLeadership() != m.lastReportedLeadership || m.observer.Status().Applied < m.confChange.pendingConfChangeIndex {
		return MembershipStep{WaitReason: WaitForApply}, nil
	}
	now := m.leaderView()
	step := now.NextMembershipStep(t)
	if step.TransferLeaderTo != noReplica {
		m.confChange.leaderTransferAttempts++
	}
	if step.Change == nil {
		if step == (MembershipStep{}) && len(t.Voters) > 0 && !m.IsChangeKnownToMajority() {
			return MembershipStep{WaitReason: WaitForCommitPropagation}, m.proposeEmptyEntryAfterChange()
		}
		return step, nil
	}
	return step, m.proposeChange(step.Change)
}

// IsChangeKnownToMajority reports whether a majority of the current members has durably learned
// that the latest membership change is committed. A member learns this when it stores any entry
// that the leader proposed after applying the change.
//
// The caller must not delete removed replicas until this method returns true. If the leader fails,
// the removed replicas may be the only ones that know of the commit and can pass it on to the
// remaining members (see votes.go).
func (m *membershipChanger) IsChangeKnownToMajority() bool {
	return m.requireLeader() == nil && !m.confChange.appliedSinceLastEffects && m.lastReportedLeadership.role == raft.StateLeader && m.observer.Status().Commit > m.confChange.lastIndexAtConfChange
}

// proposeEmptyEntryAfterChange proposes an empty entry, from which the followers learn that the
// latest membership change is committed. It does nothing if the log already has an entry after
// lastIndexAtConfChange.
func (m *membershipChanger) proposeEmptyEntryAfterChange() error {
	if !m.confChange.appliedSinceLastEffects && m.lastIndexAsOfEffects > m.confChange.lastIndexAtConfChange {
		return nil
	}
	return m.Propose([][]byte{nil})
}

func (m *membershipChanger) leaderView() LeaderView {
	return LeaderView{
		SelfID: m.cfg.SelfID, ConfState: m.confState, Progress: m.observer.Progress(), CommitIndex: m.observer.Status().Commit,
		MembershipTargetID: m.confChange.membershipTargetID, LeaderTransferAttempts: m.confChange.leaderTransferAttempts,
	}
}

// proposeChange proposes change after checking that it applies to the current membership.
func (m *membershipChanger) proposeChange(change *raftpb.ConfChangeV2) error {
	next, err := dryRunConfChange(m.confState, change)
	if err != nil {
		return err
	}
	if _, _, err := membersAfterConfChange(m.members, next, change.GetContext()); err != nil {
		return err
	}
	err = m.rawNode.ProposeConfChange(change)
	if errors.Is(err, raft.ErrProposalDropped) {
		return ErrProposalDropped
	}
	m.confChange.proposedSinceLastEffects = err == nil
	return err
}

// updateConfChangeState records which entries must be applied or committed before the next step of
// a membership change. It runs on every call to Core.Effects that returns work. A new leader must
// apply all entries of earlier terms before it proposes a change, and each change must wait for the
// previous change.
func (m *membershipChanger) updateConfChangeState(leaderChanged bool) {
	if leaderChanged {
		m.confChange.leaderTransferAttempts = 0
	}
	if leaderChanged && m.lastReportedLeadership.role == raft.StateLeader || m.confChange.proposedSinceLastEffects {
		m.confChange.pendingConfChangeIndex = m.lastIndexAsOfEffects
	}
	if leaderChanged && m.lastReportedLeadership.role == raft.StateLeader || m.confChange.appliedSinceLastEffects {
		m.confChange.lastIndexAtConfChange = m.lastIndexAsOfEffects
	}
	m.confChange.proposedSinceLastEffects, m.confChange.appliedSinceLastEffects = false, false
}

// MembershipTargetID returns the highest TargetMembership.ID in any applied membership
// change. The caller must persist it along with ConfState and Members.
func (m *membershipChanger) MembershipTargetID() uint64 {
	return m.confChange.membershipTargetID
}
