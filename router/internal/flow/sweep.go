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

// Sweep fails the proposals that their replica will not complete. The proposals of a failed replica
// also release their capacity. Proposals older than OutcomeTimeout keep it, because a stalled
// replica still holds them in memory.
func (a *Admission) Sweep(now time.Time) {
	if a.items.Load() == 0 { // keeps an idle node cheap, however many Raft groups it has
		return
	}
	a.disk.expire(now)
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
		if !p.delivered.Load() {
			a.counters.Abandoned.Add(1)
		}
		p.deliver(actors.ProposeResult{Err: actors.ErrOutcomeUnknown})
	}
}
