package actors

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/multiraftd/multiraftd/raftcore"
)

// runLoopIteration runs one iteration of the replica's event loop. It processes the work that
// messages have queued since the last iteration, in this order:
//
//  1. Pending ticks. Raft messages were already stepped on arrival, so a heartbeat that waited in
//     the mailbox resets the election timeout before these ticks can expire it.
//  2. A leadership transfer, because proposals wait for it to end.
//  3. Proposals and reads, so that one Raft Ready covers them all.
//  4. Raft's output (processRaftReady), which goes to the disk, the peers and the state machine.
//     Then the stored entries that were loaded for lagging followers.
//  5. Snapshots and unary RPCs. processRaftReady runs again after each one, so that Raft's response
//     can be matched to the request.
//  6. Quiescing a follower, now that all earlier work is stored or in progress.
//  7. Publishing the status, and deciding which messages the replica needs next.
func (r *Replica) runLoopIteration() {
	if r.fatalErr != nil {
		r.shutdown()
		return
	}

	r.cfg.Counters.Iterations.Add(1)
	r.processPendingTicks()
	r.leaderTransfer.advancePhase()
	r.kind.activateIfLeader()
	r.proposer.proposeQueued()
	r.linearizableReads.startReadBatch()
	r.processRaftReady(nil)
	if r.catchUp.advance() {
		r.processRaftReady(nil)
	}

	r.runCommandCallbacks()
	r.installSnapshots()
	r.stepRaftRPCs()
	r.applier.retryTruncation()
	r.leaderTransfer.resumeIfProposalsCommitted()
	r.quiescence.tryQuiesceFollower(r.hasPendingWork)
	r.traces.clearIncomingWrites()
	r.publishStatus()

	st := r.raftCore.Status()
	r.commitRequester.requestIfNeeded(st)
	r.deferCompletionsIfUnneeded(st)
}

// processPendingTicks passes the pending ticks to the replica's components. It passes at most
// ElectionTicks-1 ticks, so that one scheduling delay cannot use up a whole election timeout. Raft
// itself receives at most one of these ticks.
func (r *Replica) processPendingTicks() {
	n := r.cfg.Ticks.takePendingTicks()
	if r.quiescence.quiesced {
		r.tickWhileQuiesced(n)
		return
	}

	r.quiescence.ticksSinceQuiesceRequest += n
	skipped := r.quiescence.takeSkippedTicks()
	r.replicationFilter.recordTicks(n, r.quiescence.mustTickBeforeQuiescing)
	r.commitRequester.recordTicks(n + skipped)
	r.advanceExpiryTimers(skipped)
	if n > 0 && r.quiescence.tryQuiesceLeader(r.hasPendingWork) {
		r.replicationFilter.sendWithheldUpdates()
		r.quiescence.ticksSkippedWhileQuiesced = n
		r.traces.endSpansOnQuiesce()
		return
	}

	n = min(n, r.cfg.ElectionTicks-1)
	for _, p := range r.components() {
		p.advanceTicks(n)
	}

	r.applier.truncationDelay.nowTicks += int64(n)
	r.traces.advanceTicks(n)
	if n > 0 {
		r.quiescence.allowQuiescing()
		r.applier.recent.advanceTicks(n)
		r.noticeAbsentReaders()
		r.log.EvictCacheUpTo(r.catchUp.highestIndexToEvict())
	}
}

// noticeAbsentReaders lets a leader notice that its readers have left. On a follower, commitRequester
// does that.
func (r *Replica) noticeAbsentReaders() {
	if r.leaderTerm != 0 && len(r.readWaiters.waitingReads) == 0 {
		r.cfg.Status.watches.takeHadReaders()
	}
}

// tickWhileQuiesced handles the ticks that a quiesced (idle) leader receives every RetentionTicks.
// It runs the retention and expiry checks, and wakes the Raft group if a check proposes a command.
func (r *Replica) tickWhileQuiesced(ticks int) {
	if ticks >= r.cfg.RetentionTicks && r.leaderTerm != 0 {
		// Warn the lagging voters again. A follower that was unreachable when the Raft group
		// quiesced gets no heartbeats, so it may not know that it lags.
		r.followerLag.notifyLaggingVoters(r.appliedState.AppliedIndex)
	}

	r.advanceExpiryTimers(ticks)
	if len(r.proposer.queuedProposals) > 0 || r.kind.mustWake() {
		r.quiescence.wake()
	}
}

// advanceExpiryTimers advances the timers that run even while a Raft group is quiesced: retention,
// compaction, and the expiry of producers, transactions and consumer groups.
func (r *Replica) advanceExpiryTimers(ticks int) {
	if ticks > 0 {
		r.kind.advanceExpiryTimers(ticks)
		r.applier.truncationDelay.nowTicks += int64(ticks)
	}
}

// hasPendingWork reports whether any component of the replica has work in progress.
func (r *Replica) hasPendingWork() bool {
	for _, p := range r.components() {
		if p.hasPendingWork() {
			return true
		}
	}
	return len(r.undeliveredCommandResults) > 0
}

// processRaftReady processes Raft's Ready structs until none is left. u is an RPC that was just
// passed to Raft, or nil. Raft's response to that RPC goes to u.Reply instead of the network.
// answered reports whether Raft produced such a response.
func (r *Replica) processRaftReady(u *RaftRPC) (answered bool) {
	for {
		r.storage.isBuildingReady = true
		eff, ok := r.raftCore.Effects()
		r.storage.isBuildingReady = false
		if !ok {
			return answered
		}

		r.publishTerm() // before any message or vote of a new term can leave the node
		r.cfg.Counters.Readies.Add(1)
		if eff.LeaderChanged && r.cfg.Tracing.Tracer != nil {
			r.traces.updateElectionTrace(&eff)
		}
		if r.traces.pendingProposals != nil || r.traces.confChangeSpan != nil {
			r.traces.matchProposalsToEntries(eff.StorageAppend)
		}

		// The local disk write is submitted before the messages to peers, so that replication
		// starts first. The Go scheduler runs the most recently woken goroutine first. Replication
		// should start first because it takes longer than the local write.
		if eff.StorageAppend != nil {
			r.replicationFilter.recordAppendedEntries(eff.StorageAppend.GetEntries())
			if r.disk.submitStorageAppend(&eff, u) {
				u, answered = nil, true
			}
		}

		for _, m := range eff.Messages {
			if u.isAnsweredBy(m) {
				u.Reply.OnRPCResponse(r.raftRPCs.buildResponse(u, m))
				u, answered = nil, true
				continue
			}
			r.sendRaftMessage(m)
		}

		r.traces.endProposeSpans()
		if eff.StorageApply != nil {
			r.applier.apply(eff.StorageApply)
		}

		r.linearizableReads.confirmReadBatches(eff.ReadStates)
		r.updateLeadership()

		// Raft has a Ready for as long as committed entries are waiting to be loaded.
		if r.applyLoader.isLoading() && len(eff.Messages) == 0 && eff.StorageAppend == nil {
			return answered
		}
	}
}

// sendRaftMessage sends a Raft message. A leader with a stalled disk drops its heartbeats and
// appends, so that the followers time out and elect another leader. If the disk recovers first,
// Raft resends what was dropped.
func (r *Replica) sendRaftMessage(m *raftpb.Message) {
	if t := m.GetType(); (t == raftpb.MsgHeartbeat || t == raftpb.MsgApp) && r.disk.isStalled() {
		r.cfg.Counters.LeaderMessagesHeld.Add(1)
		return
	}
	if m.GetType() == raftpb.MsgSnap {
		r.outgoingSnapshots.startSnapshotTransfer(m)
		return
	}
	if r.replicationFilter.shouldDrop(m) || r.catchUp.isRepeatedEmptyAppend(m) {
		return
	}

	node := r.nodeOf(raftcore.ReplicaID(m.GetTo()))
	if node == 0 {
		r.cfg.Counters.UnknownMember.Add(1)
		return
	}

	r.metrics.startReplicationTimer(m)
	if r.traces.hasOpenTraces() {
		if contexts := r.traces.traceContextsFor(m); contexts != nil {
			r.cfg.Tracing.Carrier.Carry(node, raftcore.ToEnvelope(r.cfg.Group, m), contexts)
			return
		}
	}

	r.cfg.Sender.Send(node, raftcore.ToEnvelope(r.cfg.Group, m))
}

// updateLeadership detects a gain or loss of leadership, and fails the pending requests of the term
// that has ended. Call it after applying committed entries, so that committed proposals are not
// failed.
func (r *Replica) updateLeadership() {
	leading := uint64(0)
	st := r.raftCore.Status()
	if st.Role == raftcore.Leader {
		leading = st.Term
	}

	r.metrics.recordRole(st)
	if leading == r.leaderTerm {
		return
	}

	r.proposer.waiters.failAll(ErrOutcomeUnknown)
	if r.leaderTerm != 0 {
		r.traces.failOpenSpans(ErrOutcomeUnknown)
	}

	r.linearizableReads.failReadBatches(r.notLeaderError())
	r.outgoingSnapshots.cancelTransfersOfOtherTerms(leading)
	r.metrics.appendsBeingTimed = r.metrics.appendsBeingTimed[:0]
	r.metrics.proposalsAwaitingLogWrite = 0
	r.leaderTerm = leading
	r.replicationFilter.onLeadershipChanged()
	r.catchUp.onLeadershipChanged()
	r.proposer.awaitingVoterClocks = false
	r.proposer.ticksAwaitingVoterClocks = 0
	r.quiescence.mustTickBeforeQuiescing = true
	r.kind.onLeadershipChanged()
	r.runCommandCallbacks()

	if leading != 0 {
		r.campaigner.campaignAttemptsLeft = 0
		r.cfg.Counters.LeaderStarts.Add(1)
		r.cfg.Logger.Info("became leader", r.traces.withElectionTraceID("group", r.cfg.Group, "term", leading)...)
	}
}
