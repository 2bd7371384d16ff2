package raftcore

import (
	"errors"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// confChangeState tracks the membership changes that a Core has proposed and applied.
type confChangeState struct {
	// membershipTargetID identifies the newest desired membership that the Raft group has acted on.
	// It is the highest TargetMembership.ID in any applied membership change.
	membershipTargetID uint64
	// pendingConfChangeIndex is the log index that must be applied before the next membership
	// change is proposed. If a change is proposed sooner, etcd/raft silently turns it into an empty
	// entry.
	//
	// changeJustProposed is true if a change was proposed after the last call to
	// Core.Effects. pendingConfChangeIndex does not cover that change until the next call.
	pendingConfChangeIndex Index
	changeJustProposed     bool
	leaderTransferAttempts int // leadership transfers attempted in this term
	// lastIndexAtConfChange is the last log index at the time when this replica last applied a
	// membership change or became leader. The leader sends every later entry with a commit index
	// that covers the change. So once a later entry commits, a majority knows of the commit (see
	// MajorityKnowsConfChangeCommitted).
	//
	// changeJustApplied is true if a change was applied after the last call to Core.Effects.
	// lastIndexAtConfChange is then stale until the next call.
	lastIndexAtConfChange Index
	changeJustApplied     bool
}

// StepTowardTargetMembership takes at most one step towards the desired membership t. A step
// usually proposes a membership change. If the leader itself is being removed, the result may
// instead set TransferLeaderTo, and the caller must transfer leadership. Call this method
// repeatedly while the replica is leader. It retries a step that did not take effect.
//
// For stalled, see LeaderView.Stalled.
func (m *membershipChanger) StepTowardTargetMembership(
	t TargetMembership, stalled ...ReplicaID,
) (MembershipStep, error) {
	if err := m.requireLeader(); err != nil {
		return MembershipStep{}, err
	}
	if m.confChange.changeJustProposed || m.currentLeadership() != m.lastReportedLeadership ||
		m.observer.Status().Applied < m.confChange.pendingConfChangeIndex {
		return MembershipStep{WaitReason: WaitForApply}, nil
	}

	now := m.leaderView()
	now.Stalled = stalled
	step := now.NextMembershipStep(t)
	if step.TransferLeaderTo != noReplica {
		m.confChange.leaderTransferAttempts++
	}

	if step.Change == nil {
		if step == (MembershipStep{}) && len(t.Voters) > 0 && !m.MajorityKnowsConfChangeCommitted() {
			return MembershipStep{WaitReason: WaitForCommitPropagation}, m.proposeEmptyEntryAfterChange()
		}
		return step, nil
	}

	return step, m.proposeConfChange(step.Change)
}

// MajorityKnowsConfChangeCommitted reports whether a majority of the current members durably knows
// that the latest membership change is committed. A member knows this once it has stored any entry
// that the leader proposed after applying the change.
//
// The caller must not delete removed replicas until this method returns true. Until then, the
// removed replicas may be the only followers that know of the commit. If the leader fails, they
// must pass that knowledge on in their vote messages (see votes.go).
func (m *membershipChanger) MajorityKnowsConfChangeCommitted() bool {
	return m.requireLeader() == nil && !m.confChange.changeJustApplied &&
		m.lastReportedLeadership.role == raft.StateLeader &&
		m.observer.Status().Commit > m.confChange.lastIndexAtConfChange
}

// proposeEmptyEntryAfterChange proposes an empty entry. Replicating that entry informs the
// followers that the latest membership change is committed. The method does nothing if another
// entry has been appended since the change was applied, because that entry has the same effect.
func (m *membershipChanger) proposeEmptyEntryAfterChange() error {
	if !m.confChange.changeJustApplied && m.cachedLastIndex > m.confChange.lastIndexAtConfChange {
		return nil
	}
	return m.Propose([][]byte{nil})
}

func (m *membershipChanger) leaderView() LeaderView {
	return LeaderView{
		SelfID:                 m.cfg.SelfID,
		ConfState:              m.confState,
		Progress:               m.observer.Progress(),
		CommitIndex:            m.observer.Status().Commit,
		MembershipTargetID:     m.confChange.membershipTargetID,
		LeaderTransferAttempts: m.confChange.leaderTransferAttempts,
	}
}

// proposeConfChange proposes change after checking that it applies to the current membership.
func (m *membershipChanger) proposeConfChange(change *raftpb.ConfChangeV2) error {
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

	m.confChange.changeJustProposed = err == nil
	return err
}

// updateConfChangeState records which log indexes must be applied or committed before the next
// membership change. It runs on every call to Core.Effects that returns work. It enforces two
// rules:
//
//   - A new leader applies all entries of earlier terms before it proposes a membership change.
//   - Each membership change waits for the previous one.
func (m *membershipChanger) updateConfChangeState(leaderChanged bool) {
	if leaderChanged {
		m.confChange.leaderTransferAttempts = 0
	}
	if leaderChanged && m.lastReportedLeadership.role == raft.StateLeader || m.confChange.changeJustProposed {
		m.confChange.pendingConfChangeIndex = m.cachedLastIndex
	}
	if leaderChanged && m.lastReportedLeadership.role == raft.StateLeader || m.confChange.changeJustApplied {
		m.confChange.lastIndexAtConfChange = m.cachedLastIndex
	}

	m.confChange.changeJustProposed = false
	m.confChange.changeJustApplied = false
}

// MembershipTargetID identifies the newest desired membership that the Raft group has acted on. It
// is the highest TargetMembership.ID in any applied membership change. The caller must persist it
// along with ConfState and Members.
func (m *membershipChanger) MembershipTargetID() uint64 {
	return m.confChange.membershipTargetID
}
