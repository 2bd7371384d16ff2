package share

import (
	"cmp"
	"slices"
)

func (r *Reserve) serve(g *groupLeader) {
	now := g.host.WallMillis()
	g.capDelays(now)

	held, deadline := g.holds.summarize()
	res := g.pick(now, min(max(r.RecordsMax, 1), g.settings().LocksMax-held), r.HasOtherRecords)
	if !res.HasAvailable {
		res.IdleMillis = min(deadline, g.host.SteadyMillis()+idleMillisMax) - g.host.SteadyMillis()
		for next := range g.state.delayedAt(now) {
			res.IdleMillis = min(res.IdleMillis, next.millis-now)
			break
		}
	}
	if r.RecordsMax <= 0 {
		res.Deliveries = nil
	}

	res.Ticket = g.newTicket()
	slices.SortFunc(res.Deliveries, func(a, b Delivery) int { return cmp.Compare(a.First, b.First) })

	settleBy := min(g.newDeadline(), g.host.SteadyMillis()+reservationMillisMax)
	for _, d := range res.Deliveries {
		g.holds.set(hold{d, reserved, r.Owner, res.Ticket.Sequence, settleBy})
	}
	r.Reply(res, nil)
}

func (g *groupLeader) newDeadline() int64 { return g.host.SteadyMillis() + g.settings().LockMillis }

// pick selects at most the given number of available offsets: due retries first, then new ones.
func (g *groupLeader) pick(nowMillis, wanted int64, hasOtherRecords bool) (res Reservation) {
	readable := Span{0, g.host.ReadableEnd(g.settings().ReadCommitted)}
	add := func(r Range) {
		// A record that crashes its worker must not use up the last attempt of its neighbors.
		isLastAttempt := r.Attempts > 0 && r.Attempts+1 >= g.settings().AttemptsMax
		for free := range g.holds.free(r.intersect(readable)) {
			if wanted <= 0 {
				return
			}

			res.HasAvailable = true
			if isLastAttempt && (hasOtherRecords || len(res.Deliveries) > 0) {
				wanted = 0
				return
			}
			if isLastAttempt {
				res.IsLastAttempt = true
				wanted = 1
			}

			free = free.prefix(wanted)
			wanted -= free.Len()
			res.Deliveries = append(res.Deliveries, Delivery{free, r.Attempts + 1})
		}
	}

	for _, r := range g.state.dueAt(nowMillis) {
		add(r)
		if wanted <= 0 {
			return res
		}
	}

	g.wasAtRangeLimit = g.isAtRangeLimit()
	if !g.wasAtRangeLimit {
		add(Range{Span: Span{g.state.end, readable.End}})
	}
	return res
}

func (g *groupLeader) isAtRangeLimit() bool {
	n := g.state.unfinished.len()
	if g.settings().DeadLetterTopic != "" {
		n += g.state.dead.len()
	}
	return n >= UnfinishedRangesMax
}

// capDelays shortens delays that exceed the maximum backoff, because a clock was wrong or the
// setting was lowered. If the command fails, a later request repeats it.
func (g *groupLeader) capDelays(nowMillis int64) {
	limit := max(0, nowMillis+g.settings().BackoffMillisMax)
	last, _, _ := g.state.byRetryTime.Max()
	if g.isCappingDelays || last.millis <= limit+clockSkewMillisMax {
		return
	}

	g.isCappingDelays = true
	g.write([]change{{op: opCapDelays, Range: Range{RetryMillis: limit}}}, func(err error) {
		g.isCappingDelays = false
		if err == nil {
			g.host.NotifyAvailable()
		}
	})
}

func (r *Settle) serve(g *groupLeader) {
	if r.Ticket.Term != g.leader.term || r.Ticket.Epoch != g.state.epoch {
		r.Fail(ErrNotLocked)
		return
	}

	isOwn := func(h *hold) bool { return h.kind == reserved && h.sequence == r.Ticket.Sequence }
	err := g.lock(r.Sent, isOwn)
	if unsent := g.holds.take(isOwn); len(unsent) > 0 {
		g.host.NotifyAvailable()
	}

	// A gap can reach far beyond the reservation. Other holds in it end by themselves.
	var skips []change
	for _, empty := range r.Empty {
		for free := range g.holds.free(empty) {
			skips = appendChange(skips, changeOf(opSkip, free))
		}
	}

	g.commitInBackground(skips)
	r.Reply(err)
}

// lock turns reservations into locks: either all of them or none.
func (g *groupLeader) lock(sent []Delivery, isOwn func(*hold) bool) error {
	var all []hold
	for _, d := range sent {
		parts, ok := g.holds.covering(d.Span, isOwn)
		if !ok {
			return ErrNotLocked
		}
		all = append(all, parts...)
	}

	for _, h := range all {
		h.kind = locked
		h.deadlineMillis = g.newDeadline()
		g.holds.set(h)
	}
	return nil
}
