package flow

import (
	"context"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

const (
	// An append still pending after this long fails with an unknown outcome.
	OutcomeTimeout = 30 * time.Second
	SweepInterval  = 250 * time.Millisecond // time between checks for failed or stalled replicas
)

// SweepLoop calls Sweep every SweepInterval until ctx ends.
func (a *Admission) SweepLoop(ctx context.Context) {
	t := time.NewTicker(SweepInterval)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
			a.Sweep(time.Now())
		}
	}
}

// Sweep fails the proposals of failed replicas and releases their capacity. It also fails proposals
// older than OutcomeTimeout, but keeps their capacity reserved, because a stalled replica still
// holds them in memory.
func (a *Admission) Sweep(now time.Time) {
	if a.items.Load() == 0 { // an idle node skips the scan of all its Raft groups
		return
	}
	a.diskQueue.expire(now)
	for h, l := range a.activeLoads() {
		if st := h.Board.Load(); st != nil && st.Failure != "" {
			a.abandon(l.admittedBefore(now), true)
			continue
		}
		a.abandon(l.admittedBefore(now.Add(-OutcomeTimeout)), false)
	}
}

// AbandonAll releases every admitted proposal and ends it with an unknown outcome.
func (a *Admission) AbandonAll() {
	for _, l := range a.activeLoads() {
		a.abandon(l.admittedBefore(time.Now().Add(time.Hour)), true)
	}
}

// activeLoads returns the loads of the local replicas that have proposals in flight.
func (a *Admission) activeLoads() map[*dispatch.Hosted]*replicaLoad {
	busy, t := map[*dispatch.Hosted]*replicaLoad{}, a.core.Table()
	for _, g := range t.Groups() {
		h, _ := t.Hosted(g)
		if l, ok := h.Admission.Load().(*replicaLoad); ok && l.items.Load() > 0 {
			busy[h] = l
		}
	}
	return busy
}

func (a *Admission) abandon(ps []*Proposal, release bool) {
	slices.Reverse(ps) // oldest first
	for _, p := range ps {
		if release {
			p.Release()
		}
		if !p.resultDelivered.Load() {
			a.counters.Abandoned.Add(1)
		}
		p.deliverResult(actors.ProposeResult{Err: actors.ErrOutcomeUnknown})
	}
}
