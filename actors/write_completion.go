package actors

import "github.com/multiraftd/multiraftd/raftcore"

// onWriteCompleted passes the storage responses of a completed write to Raft. It ignores writes
// that were submitted before this replica's actor was restarted.
func (r *Replica) onWriteCompleted(m *WriteCompleted) {
	if m.ActorIncarnation != r.cfg.Incarnation || r.fatalErr != nil {
		return
	}
	if m.SnapshotInstalled {
		r.reloadFromSnapshot()
	}

	for _, resp := range m.Responses {
		if err := r.raftCore.StepLocal(resp); err != nil {
			panic(err)
		}
		if r.traces.tracedEntries != nil {
			r.traces.recordAck(resp)
		}
	}

	r.disk.pendingWrites--
	if m.wasEmptyWrite {
		return
	}

	r.disk.stallTicks = 0
	r.disk.stallTicksBeforeTransfer = r.cfg.ElectionTicks
	if m.IsStateMachineWrite {
		r.readWaiters.setReadableBounds(m.storedBounds())
		r.kind.onAppliedStateStored(m.appliedIndex)
		return
	}

	r.metrics.recordWriteLatency(m)
}

// deferCompletionsIfUnneeded decides whether the next WriteCompleted wakes the replica. Most
// completions only release memory, because the Responder itself responds to peers and notifies
// watchers. Such a completion waits in the mailbox until the next message or tick, and is still
// processed in order (invariant 58).
func (r *Replica) deferCompletionsIfUnneeded(st raftcore.Status) {
	if mailbox := r.cfg.Status.mailbox.Load(); mailbox != nil {
		mailbox.defersCompletions.Store(r.disk.pendingWrites > 0 && !r.awaitsWriteCompletion(st))
	}
}

// awaitsWriteCompletion reports whether the completion of a pending write may let the replica make
// progress without any other message.
func (r *Replica) awaitsWriteCompletion(st raftcore.Status) bool {
	// Raft applies only entries that are stored locally.
	canApply := st.Commit > r.appliedState.AppliedIndex

	// The leader's own write may complete a quorum.
	canCommit := r.leaderTerm != 0 && st.LastIndex > st.Commit &&
		(len(r.appliedState.ConfState.GetVoters()) == 1 || r.replicationFilter.hasAckAbove(st.Commit))

	// A candidate counts its own vote once the vote is durable.
	isCandidate := st.Role == raftcore.PreCandidate || st.Role == raftcore.Candidate

	// A follower is in sync only once Raft counts the missed entries as applied.
	isCatchingUp := st.Applied < r.followerLag.appliedIndexNeededForSync

	hasWaitingReads := len(r.readWaiters.waitingReads) > 0
	hasOtherWork := r.reloadingSnapshot || r.quiescence.quiesceRequest != nil || r.leaderTransfer.hasPendingWork() ||
		r.traces.hasOpenTraces() || r.kind.hasPendingWork() || r.cfg.Group == raftcore.MetadataGroup

	return canApply || canCommit || isCandidate || isCatchingUp || hasWaitingReads || hasOtherWork
}

// markStored runs on the goroutine that completes the write, before m is sent to the replica.
func (m *WriteCompleted) markStored(nowNanos int64) {
	m.completedAtNanos = nowNanos
	if m.watches != nil {
		m.watches.endWrite(m.storedBounds())
	}
}

func (m *WriteCompleted) storedBounds() StoredBounds {
	return StoredBounds{LogStart: m.logStart, LastStable: m.lastStable, HighWatermark: m.ReadableEndOffset}
}
