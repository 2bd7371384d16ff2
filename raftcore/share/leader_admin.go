package share

import (
	"cmp"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore"
)

func (r *Describe) serve(g *groupLeader) {
	s := g.state
	log := g.host.Log()
	d := Description{
		Totals:           s.totals,
		Epoch:            s.epoch,
		Index:            g.host.AppliedIndex(),
		Start:            s.end,
		End:              s.end,
		LogStart:         log.First,
		HighWatermark:    log.End,
		Dead:             s.dead.offsets,
		UnfinishedRanges: s.unfinished.len(),
		DeadRanges:       s.dead.len(),
	}

	if first, ok := s.unfinished.first(); ok {
		d.Start = first.First
	}
	if first, ok := s.dead.first(); ok {
		d.FirstDead = first.First
	}

	for _, h := range g.holds.holdList {
		if h.kind == locked {
			d.Locked += h.intersect(log).Len()
		}
	}
	for _, t := range s.timelines() {
		for _, delayed := range t.delayedAt(g.host.WallMillis()) {
			d.Delayed += delayed.Len()
		}
	}
	d.Waiting = max(0, s.unfinished.offsets+int64(log.End-s.end)-d.Locked-d.Delayed)

	d.FirstUnscheduled, d.FirstDueMillis = s.findOldest()

	if r.WithRanges {
		d.Ranges = s.ranges(log)
		slices.SortFunc(d.Ranges, func(a, b Range) int { return cmp.Compare(a.First, b.First) })
	}
	r.Reply(d, nil)
}

func (r *RetryDead) serve(g *groupLeader) {
	span := r.Span.intersect(g.host.Log())
	count := int64(0)
	for _, dead := range g.state.dead.overlapping(span) {
		count += dead.intersect(span).Len()
	}

	// The command is written even if count is 0, so that a deposed leader cannot report success.
	g.writeAndNotify([]change{changeOf(opRevive, span)}, func(err error) { r.Reply(count, err) })
}

func (r *Restore) serve(g *groupLeader) {
	var changes []change
	end := raftcore.Offset(0)
	deadRanges := g.state.dead.len()
	for _, saved := range r.Ranges {
		if saved.First < end || saved.Len() == 0 || saved.End > r.End || saved.Cause > Exhausted ||
			saved.Attempts < 0 || saved.Attempts > attemptsStoredMax || saved.RetryMillis < 0 {
			r.Fail(ErrInvalidRequest)
			return
		}

		saved = g.withValidDetails(saved, deadRanges)
		if saved.Cause != NotDead {
			deadRanges++
		}

		changes = append(changes, changeOf(opSkip, Span{end, saved.First}), change{op: opExpire, Range: saved})
		end = saved.End
	}
	changes = append(changes, changeOf(opSkip, Span{end, r.End}))

	// Records that are appended while the commands are in flight must not be affected.
	for i := range changes {
		changes[i].Span = changes[i].intersect(g.host.Log())
	}
	changes = slices.DeleteFunc(changes, func(c change) bool { return c.Len() == 0 })

	g.writeAndNotify(changes, r.Reply)
}

// withValidDetails applies the limits of reasons and chosen delays to a restored range.
func (g *groupLeader) withValidDetails(r Range, deadRanges int) Range {
	r.IsScheduled = r.IsScheduled && r.Cause == NotDead
	if r.IsScheduled {
		r.RetryMillis = min(r.RetryMillis, max(0, g.host.WallMillis()+DelayMillisMax))
	}

	r.Reason = CleanReason(r.Reason)
	if r.Cause == NotDead || deadRanges >= rangesWithReasonMax {
		r.Reason = ""
	}
	return r
}

func (r *ListDead) serve(g *groupLeader) {
	var found []Range
	span := Span{r.From, g.state.end}
	wanted := r.RecordsMax
	g.state.dead.visit(span, func(dead Range) bool {
		dead.Span = dead.intersect(span).prefix(wanted)
		wanted -= dead.Len()
		found = append(found, dead)
		return wanted > 0
	})

	r.Reply(g.newTicket(), found, nil)
}

func (r *FinishDead) serve(g *groupLeader) {
	if r.Ticket.Epoch != g.state.epoch {
		r.Fail(ErrReset)
		return
	}

	var changes []change
	for _, s := range r.Written {
		changes = appendChange(changes, changeOf(opMoveDead, s))
	}
	for _, s := range r.Empty {
		changes = appendChange(changes, changeOf(opSkipDead, s))
	}
	g.writeAndNotify(changes, r.Reply)
}

func (g *groupLeader) writeAndNotify(changes []change, reply func(error)) {
	g.write(changes, func(err error) {
		g.notifyAvailable()
		reply(err)
	})
}
