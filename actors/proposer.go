package actors

import (
	"errors"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
)

// proposer batches proposals into Raft entries, and replies to each when its entry is applied.
type proposer struct {
	*sharedState
	disk           *diskWriteTracker
	leaderTransfer *leaderTransfer
	metrics        *replicaMetrics
	traces         *traces

	queuedProposals []*Propose // queued and not yet proposed to Raft
	waiters         proposalWaiterQueue
	nextProposalSeq uint64
	// awaitingVoterClocks is set while proposals wait for more voters to report their clocks.
	// ticksAwaitingVoterClocks is how long they have waited in this term.
	awaitingVoterClocks      bool
	ticksAwaitingVoterClocks int
}

// proposeQueued merges the queued proposals into as few Raft entries as EntryBytesMax allows, and
// proposes the entries together.
//
// A proposal stays in the queue until it is rejected or is registered in a.waiters. If the replica
// panics in between, shutdown still finds the proposal and replies to it.
func (a *proposer) proposeQueued() {
	// Proposals stay queued during a leadership transfer.
	if len(a.queuedProposals) == 0 || a.leaderTransfer.hasPendingWork() {
		return
	}
	a.proposeQueuedNow()
}

// proposeQueuedNow is like proposeQueued, but ignores a leadership transfer that is still waiting for
// its proposals to commit.
func (a *proposer) proposeQueuedNow() {
	if a.leaderTerm == 0 {
		a.rejectQueuedProposals(a.notLeaderError())
		return
	}
	if a.disk.isStalled() {
		a.rejectQueuedProposals(ErrDiskStalled)
		return
	}

	a.rejectInvalidProposals()
	if len(a.queuedProposals) == 0 {
		return
	}

	now, ok := a.timestampForNewEntries()
	if !ok {
		return
	}

	buf := entryBufferPool.Get().(*[]byte)
	entries := a.mergeIntoEntries(a.queuedProposals, now, buf)
	err := a.raftCore.Propose(entries)
	if cap(*buf) <= pooledBufferBytesMax {
		entryBufferPool.Put(buf)
	}
	if err != nil {
		a.rejectQueuedProposals(a.translateProposeError(err))
		return
	}

	proposed := a.cfg.Counters.nowNanos()
	for _, p := range a.queuedProposals {
		if p.proposeSpan != nil {
			a.traces.addPendingProposal(a.nextProposalSeq, p.proposeSpan)
		}
		a.waiters.push(a.nextProposalSeq, proposalWaiter{p.Reply, proposed, p.Command.OffsetCount()})
		a.nextProposalSeq++
	}

	a.metrics.recordProposed(a.queuedProposals, proposed)
	a.cfg.Counters.Proposals.Add(uint64(len(a.queuedProposals)))
	a.cfg.Counters.Entries.Add(uint64(len(entries)))
	clear(a.queuedProposals)
	a.queuedProposals = a.queuedProposals[:0]
}

// timestampForNewEntries returns the timestamp for new entries, derived from the voters' clocks. It
// returns false if nothing can be proposed now.
//
// If too few voters have reported their time, or their clocks disagree, proposals wait. They wait
// for at most one election timeout per term. After that, timestampForNewEntries uses the best
// estimate, or rejects the proposals if there is none.
func (a *proposer) timestampForNewEntries() (millis int64, ok bool) {
	t := a.timeFromVoterClocks()
	a.awaitingVoterClocks = !t.Agreed && !t.Final
	if !a.awaitingVoterClocks {
		a.ticksAwaitingVoterClocks = 0
		return t.Millis, true
	}
	if a.ticksAwaitingVoterClocks < a.cfg.ElectionTicks {
		return 0, false
	}
	if !t.Known {
		a.rejectQueuedProposals(ErrVoterClocksUnknown)
	}
	return t.Millis, t.Known
}

// advanceTicks counts how long proposals have waited for the voters to report their clock times,
// from which entries get their timestamps.
func (a *proposer) advanceTicks(ticks int) {
	if a.awaitingVoterClocks {
		a.ticksAwaitingVoterClocks += ticks
	}
}

func (a *proposer) hasPendingWork() bool { return len(a.queuedProposals) > 0 || a.waiters.len() > 0 }

// shutdown fails all proposals. Queued proposals get ErrStopped. Proposals that are already in the
// Raft log get ErrOutcomeUnknown.
func (a *proposer) shutdown() {
	a.rejectQueuedProposals(ErrStopped)
	a.waiters.failAll(ErrOutcomeUnknown)
}

// completeProposals replies to the proposals in an applied entry. committedAtNanos is the monotonic
// time at which the replica learned that the entry was committed.
func (a *proposer) completeProposals(
	e *raftcore.Entry, at raftcore.Position, outcomes []raftcore.Outcome, committedAtNanos int64,
) {
	// Report at least a majority, because the entry is committed. Raft's own count can be lower if
	// this replica has just lost leadership and no longer tracks its followers.
	quorum := raftcore.QuorumSize(len(a.appliedState.ConfState.GetVoters()))
	fsynced := max(a.raftCore.CountFsyncedVoters(at.Index), quorum)
	now := a.cfg.Counters.nowNanos()
	settled := 0
	proposed := int64(0)

	for i := range outcomes {
		if w, ok := a.waiters.popAndFailSkippedWaiters(e.FirstSeq + uint64(i)); ok {
			w.OnProposalResult(ProposeResult{
				Outcome:          outcomes[i],
				EntryPosition:    at,
				FsyncedReplicas:  fsynced,
				CompletedAtNanos: now,
			})
			settled = settled + 1
			proposed = w.proposedAtNanos
		}
	}

	if a.cfg.Counters.Nanos != nil && settled > 0 {
		// Record the latencies. All proposals in an entry were proposed at the same time, so one
		// start time serves for all of them.
		a.cfg.Counters.StageCommit.ObserveN(committedAtNanos-proposed, settled)
		a.cfg.Counters.StageApply.ObserveN(now-committedAtNanos, settled)
	}
}

// rejectInvalidProposals rejects proposals that are too large for an entry or are tied to an
// earlier term.
func (a *proposer) rejectInvalidProposals() {
	a.queuedProposals = slices.DeleteFunc(a.queuedProposals, func(p *Propose) bool {
		switch {
		case p.Size() > a.payloadBytesMax(p):
			p.reject(ErrPayloadTooLarge)
		case p.Term != 0 && p.Term != a.leaderTerm:
			p.reject(a.notLeaderError())
		default:
			return false
		}
		return true
	})
}

// payloadBytesMax returns the size limit for the payload of p. A compaction command may exceed
// the usual limit by the size of its header, because it must be able to carry a record batch of the
// maximum size.
func (a *proposer) payloadBytesMax(p *Propose) int {
	limit := a.cfg.PayloadBytesMax
	if p.isCompactionCommand {
		limit += partition.ReplacementOverheadMax
	}
	return limit
}

func (a *proposer) rejectQueuedProposals(err error) {
	for i, p := range a.queuedProposals {
		a.queuedProposals[i] = nil
		p.reject(err)
	}
	a.queuedProposals = a.queuedProposals[:0]
}

// reject fails a proposal that has not entered the log.
func (m *Propose) reject(err error) {
	if m.proposeSpan != nil {
		m.proposeSpan.Fail(err)
		m.proposeSpan.End()
	}
	m.Reply.OnProposalResult(ProposeResult{Err: err})
}

func (a *proposer) translateProposeError(err error) error {
	if errors.Is(err, raftcore.ErrNotLeader) {
		return a.notLeaderError()
	}
	return ErrOverloaded
}
