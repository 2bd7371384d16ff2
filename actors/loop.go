package actors

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/multiraftd/multiraftd/raftcore"
)

// runIteration flushes the work that messages have queued since the last iteration. The order
// matters:
//
//  1. Ticks run after Raft messages, which were stepped on arrival. A heartbeat that waited in the
//     mailbox must count before the timeout that it prevents.
//  2. A leadership transfer is driven before proposals, which wait for it to end.
//  3. Proposals and reads are submitted, so that one flush covers them all.
//  4. The flush passes Raft's output to the disk, the peers and the state machine.
//  5. Snapshots and unary RPCs are stepped and flushed one at a time, so that Raft's response can
//     be identified.
//  6. A follower may quiesce, now that all earlier work is stored or in progress.
//  7. The status is published.
func (r *Replica) runIteration() {
	if r.failure != nil {
		r.shutdown()
		return
	}
	r.tick()
	r.leaderTransfer.advancePhase()
	r.groupCoordinator.activate()
	r.proposer.propose()
	r.settings.confirmRenewals()
	r.reads.startRound()
	r.flush(nil)
	r.groupCoordinator.deliverResults()
	r.installSnapshots()
	r.stepUnaryRPCs()
	r.applier.truncateDeferred()
	r.leaderTransfer.scheduleIfDrained()
	r.quiescence.tryQuiesceFollower(r.busy)
	r.traces.endIteration()
	r.publish()
}

// tick passes the accumulated ticks to the components, but at most ElectionTicks-1. More could fire
// CheckQuorum twice and depose a healthy leader.
func (r *Replica) tick() {
	n := r.cfg.Ticks.take()
	if r.quiescence.quiesced {
		r.tickQuiesced(n)
		return
	}
	r.quiescence.ticksSinceRequest += n
	r.advanceExpiry(r.quiescence.takeSkippedTicks())
	if n > 0 && r.quiescence.tryQuiesceLeader(r.busy) {
		r.quiescence.skippedTicks = n
		r.traces.endOnQuiesce()
		return
	}
	n = min(n, r.cfg.ElectionTicks-1)
	for _, p := range r.components() {
		p.advance(n)
	}
	r.traces.advance(n)
	if n > 0 {
		r.quiescence.clearChanged()
		r.log.EvictCacheUpTo(r.reconfigurer.replicatedIndex())
	}
}

// tickQuiesced runs the retention and expiry checks of a quiesced leader, every RetentionTicks. It
// wakes the group if a check proposes a command.
func (r *Replica) tickQuiesced(ticks int) {
	if r.advanceExpiry(ticks); len(r.proposer.proposals) > 0 {
		r.quiescence.wake()
	}
}

// advanceExpiry advances the timers that run even while a group is quiesced: retention and the
// expiry of producers and consumer groups.
func (r *Replica) advanceExpiry(ticks int) {
	if ticks > 0 {
		r.retention.advance(ticks)
		r.producerExpiry.advance(ticks)
		r.groupCoordinator.advance(ticks)
	}
}

// busy reports whether any component has work in progress.
func (r *Replica) busy() bool {
	for _, p := range r.components() {
		if p.busy() {
			return true
		}
	}
	return false
}

// flush processes Raft's Ready structs until none is left. If the unary RPC u is not nil, Raft's
// response to it goes to u.Reply instead of the network.
func (r *Replica) flush(u *UnaryRPC) (answered bool) {
	for {
		eff, ok := r.core.Effects()
		if !ok {
			return answered
		}
		r.cfg.Counters.Readies.Add(1)
		if eff.LeaderChanged && r.cfg.Tracing.Tracer != nil {
			r.traces.updateElection(&eff)
		}
		if r.traces.pendingProposals != nil || r.traces.confChangeSpan != nil {
			r.traces.assignIndexes(eff.Append)
		}
		// Submit to the disk first and send to peers last. The Go scheduler runs the most recently
		// woken goroutine first, so this starts replication, the slower path, sooner.
		if eff.Append != nil {
			if r.disk.write(&eff, u) {
				u, answered = nil, true
			}
		}
		for _, m := range eff.Messages {
			if u.isAnsweredBy(m) {
				u.Reply.Answered(r.rpcs.buildResponse(u, m))
				u, answered = nil, true
				continue
			}
			r.send(m)
		}
		r.traces.endProposeSpans()
		if eff.Apply != nil {
			r.applier.apply(eff.Apply)
		}
		r.reads.confirmRounds(eff.ReadStates)
		r.updateLeadership()
	}
}

// send sends a Raft message. A leader with a stalled disk drops its heartbeats and appends, so that
// the followers time out and elect another leader. If the disk recovers first, Raft resends what
// was dropped.
func (r *Replica) send(m *raftpb.Message) {
	if t := m.GetType(); (t == raftpb.MsgHeartbeat || t == raftpb.MsgApp) && r.disk.isStalled() {
		r.cfg.Counters.LeaderMessagesHeld.Add(1)
		return
	}
	if m.GetType() == raftpb.MsgSnap {
		r.snapshotsOut.send(m)
		return
	}
	node := r.nodeOf(raftcore.ReplicaID(m.GetTo()))
	if node == 0 {
		r.cfg.Counters.UnknownMember.Add(1)
		return
	}
	r.metrics.recordSent(m)
	if r.traces.active() {
		if contexts := r.traces.contextsFor(m); contexts != nil {
			r.cfg.Tracing.Carrier.Carry(node, raftcore.ToEnvelope(r.cfg.Group, m), contexts)
			return
		}
	}
	r.cfg.Sender.Send(node, raftcore.ToEnvelope(r.cfg.Group, m))
}

// onPersisted passes the storage responses of a completed write to Raft. It ignores writes that an
// earlier actor of this replica submitted.
func (r *Replica) onPersisted(m *Persisted) {
	if m.Incarnation != r.cfg.Incarnation || r.failure != nil {
		return
	}
	if m.SnapshotInstalled {
		r.applier.reload()
	}
	for _, resp := range m.Responses {
		if err := r.core.StepLocal(resp); err != nil {
			panic(err)
		}
		if r.traces.entries != nil {
			r.traces.recordAck(resp)
		}
	}
	r.disk.pendingWrites--
	if m.nothingStored {
		return
	}
	r.disk.stallTicks, r.disk.transferAtStallTicks = 0, r.cfg.ElectionTicks
	if m.Applied {
		r.readWaiters.setReadable(m.ReadableOffset)
		return
	}
	r.metrics.recordWritten(m)
}

// updateLeadership detects a gain or loss of leadership, and fails the pending requests of the term
// that has ended. Call it after applying committed entries, so that their proposals succeed.
func (r *Replica) updateLeadership() {
	leading, st := uint64(0), r.core.Status()
	if st.Role == raftcore.Leader {
		leading = st.Term
	}
	r.metrics.recordRole(st)
	if leading == r.leaderTerm {
		return
	}
	r.proposer.waiters.failAll(ErrOutcomeUnknown)
	if r.leaderTerm != 0 {
		r.traces.failAll(ErrOutcomeUnknown)
	}
	r.reads.failRounds(r.notLeaderError())
	r.snapshotsOut.cancelOtherTerms(leading)
	r.metrics.timedAppends, r.metrics.unwrittenAppends = r.metrics.timedAppends[:0], 0
	r.leaderTerm, r.proposer.awaitingVoterClocks, r.proposer.clockWaitTicks = leading, false, 0
	r.quiescence.changedSinceTick = true
	r.settings.invalidate()
	r.groupCoordinator.deactivate(ErrOutcomeUnknown)
	if leading != 0 {
		r.campaigner.campaignsLeft = 0
		r.cfg.Counters.LeaderStarts.Add(1)
		r.cfg.Logger.Info("became leader", r.traces.withElectionTrace("group", r.cfg.Group, "term", leading)...)
	}
}
