package actors

import (
	"errors"
	"fmt"

	"github.com/multiraftd/multiraftd/raftcore/store"
)

// openStateMachine loads the applied state from the log and opens the state machine.
func (r *Replica) openStateMachine() error {
	r.appliedState = r.log.AppliedState().Clone()
	v, err := r.cfg.Log.View()
	if err != nil {
		return err
	}

	machine, err := r.cfg.OpenMachine(v, store.StateMachineKeyPrefix(r.cfg.Group, r.log.KeyGeneration()))
	if err != nil {
		return errors.Join(err, v.Close())
	}

	r.setStateMachine(machine)
	if records := r.records; records != nil && records.Discarded() > r.appliedState.AppliedIndex {
		err = fmt.Errorf("%w: retention has deleted the Raft log through index %d, but the replica has applied it "+
			"only through index %d", store.ErrDamaged, records.Discarded(), r.appliedState.AppliedIndex)
	}

	if err == nil {
		r.startDeadEntrySearch()
	}
	return errors.Join(err, v.Close())
}

// reloadFromSnapshot reopens the state machine after a received snapshot has become durable. Call
// it before reporting the snapshot as stored to Raft, because Raft then delivers the next entries.
func (r *Replica) reloadFromSnapshot() {
	if err := r.openStateMachine(); err != nil {
		panic(fmt.Errorf("cannot load the installed snapshot of Raft group %d: %w", r.cfg.Group, err))
	}

	r.reloadingSnapshot = false
	r.resetRecent()
	r.raftCore.SetMembers(r.appliedState.Members)
	r.raftCore.SetMembershipTargetID(r.appliedState.LastAssignmentID)
	r.membersChanged = true
	clear(r.nonMemberPeers)

	b := r.appliedOffsetBounds()
	r.cfg.Status.watches.resetBounds(b)
	r.readWaiters.setReadableBounds(b)
	r.cfg.Logger.Debug("reloaded the state machine from the installed snapshot",
		appendTraceID(r.traces.snapshotInstallSpan, "group", r.cfg.Group, "applied", r.appliedState.AppliedIndex, "end",
			b.HighWatermark)...)
	r.traces.snapshotInstallSpan.End()
	r.traces.snapshotInstallSpan = nil
	if r.cfg.OnApplied != nil {
		r.cfg.OnApplied(r.stateMachine)
	}
}
