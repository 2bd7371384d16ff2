package flow

import (
	"context"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

const (
	OutcomeTimeout = 30 * time.Second       // an append without an end for this long ends as unknown
	SweepInterval  = 250 * time.Millisecond // between two checks for failed or stalled replicas
)

// SweepLoop looks for proposals that their replica will not end any more.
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

// Sweep ends what a failed replica left, with its admission, and what has waited for too long, whose
// Admission stays taken: a stalled replica still holds it in memory.
func (a *Admission) Sweep(now time.Time) {
	if a.items.Load() == 0 { // an idle node, however many groups it has, does nothing here
		return
	}
	a.disk.expire(now)
	for h, l := range a.loads() {
		if st := h.Board.Load(); st != nil && st.Failure != "" {
			a.abandon(l.admittedBefore(now), true)
			continue
		}
		a.abandon(l.admittedBefore(now.Add(-OutcomeTimeout)), false)
	}
}

// AbandonAll releases every admitted proposal and ends it with an unknown outcome.
func (a *Admission) AbandonAll() {
	for _, l := range a.loads() {
		a.abandon(l.admittedBefore(time.Now().Add(time.Hour)), true)
	}
}

// loads are those of the replicas here to which something is admitted.
func (a *Admission) loads() map[*dispatch.Hosted]*load {
	busy, t := map[*dispatch.Hosted]*load{}, a.core.Table()
	for _, g := range t.Groups() {
		h, _ := t.Hosted(g)
		if l, ok := h.Admission.Load().(*load); ok && l.items.Load() > 0 {
			busy[h] = l
		}
	}
	return busy
}

func (a *Admission) abandon(ps []*Proposal, release bool) {
	slices.Reverse(ps) // the oldest first
	for _, p := range ps {
		if release {
			p.Release()
		}
		if !p.answered.Load() {
			a.counters.Abandoned.Add(1)
		}
		p.answer(actors.ProposeResult{Err: actors.ErrOutcomeUnknown})
	}
}
