package flow

import (
	"context"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

const (
	// ProposalTimeout is how long an append may stay pending before it fails with an unknown
	// outcome.
	ProposalTimeout            = 30 * time.Second
	StuckProposalCheckInterval = 250 * time.Millisecond // time between checks for failed or stalled replicas
)

// FailStuckProposalsLoop calls FailStuckProposals every StuckProposalCheckInterval until ctx ends.
func (a *Admission) FailStuckProposalsLoop(ctx context.Context) {
	t := time.NewTicker(StuckProposalCheckInterval)
	defer t.Stop()

	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
			a.FailStuckProposals(time.Now())
		}
	}
}

// FailStuckProposals fails the appends whose replica has failed, and those older than
// ProposalTimeout. An append to a failed replica stops counting against the limits on in-flight
// appends. An append that has timed out keeps counting, because the stalled replica still holds it
// in memory.
func (a *Admission) FailStuckProposals(now time.Time) {
	if a.proposals.Load() == 0 { // an idle node skips the scan of all its Raft groups
		return
	}

	a.backpressureQueue.rejectExpiredAppends(now)
	for h, l := range a.proposalListsByReplica() {
		if st := h.Status.Load(); st != nil && st.Failure != "" {
			a.failWithUnknownOutcome(l.admittedBefore(now), true)
			continue
		}
		a.failWithUnknownOutcome(l.admittedBefore(now.Add(-ProposalTimeout)), false)
	}
}

// AbandonAllProposals releases every admitted proposal and ends it with an unknown outcome.
func (a *Admission) AbandonAllProposals() {
	for _, l := range a.proposalListsByReplica() {
		a.failWithUnknownOutcome(l.admittedBefore(time.Now().Add(time.Hour)), true)
	}
}

// proposalListsByReplica returns the local replicas that have proposals in flight, with those
// proposals.
func (a *Admission) proposalListsByReplica() map[*dispatch.ReplicaHandle]*replicaProposalList {
	busy := map[*dispatch.ReplicaHandle]*replicaProposalList{}
	t := a.dispatcher.Table()
	for _, g := range t.Groups() {
		h, _ := t.Replica(g)
		if l, ok := h.Admission.Load().(*replicaProposalList); ok && l.proposals.Load() > 0 {
			busy[h] = l
		}
	}
	return busy
}

func (a *Admission) failWithUnknownOutcome(ps []*Proposal, releaseCapacity bool) {
	slices.Reverse(ps) // oldest first
	for _, p := range ps {
		if releaseCapacity {
			p.Release()
		}
		if !p.resultDelivered.Load() {
			a.counters.Abandoned.Add(1)
		}
		p.deliverResult(actors.ProposeResult{Err: actors.ErrOutcomeUnknown})
	}
}
