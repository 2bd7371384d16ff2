package share

import (
	"slices"

	"github.com/multiraftd/multiraftd/raftcore"
)

func (r *Acknowledge) serve(g *groupLeader) {
	g.acknowledge(r.Acknowledgements, func(h *hold) bool { return h.kind == locked && h.owner == r.Owner }, r.Reply)
}

func (r *AcknowledgeReceipt) serve(g *groupLeader) {
	ticket := r.Receipt.Ticket
	span := SpanOf(r.Receipt.Offset)
	isOwn := func(h *hold) bool {
		return h.kind == locked && h.sequence == ticket.Sequence && ticket.Term == g.leader.term
	}

	holds := g.holds.overlapping(span)
	stored, isUnfinished := g.state.find(span.First)
	switch {
	case ticket.Term > g.leader.term:
		r.Fail(ErrDeposed)
	case ticket.Epoch != g.state.epoch:
		r.Fail(ErrReset)
	case r.Action != Accept || len(holds) > 0 && isOwn(&holds[0]):
		g.acknowledge([]Acknowledgement{{span, r.Action}}, isOwn, r.Reply)
	case len(holds) > 0 && holds[0].kind == committing:
		g.serveAfterWrites(r)
	case !isUnfinished || stored.fence > ticket.Index:
		r.Fail(ErrReceiptUsed)
	default:
		g.commit([]change{changeOf(opAccept, span)}, r.Reply)
	}
}

func (g *groupLeader) acknowledge(acks []Acknowledgement, isOwn func(*hold) bool, reply func(error)) {
	if err := g.validate(acks); err != nil {
		reply(err)
		return
	}

	var changes []change
	var renewed []hold
	now := g.host.WallMillis()
	for _, a := range acks {
		parts, ok := g.holds.covering(a.Span, isOwn)
		if !ok {
			reply(ErrNotLocked)
			return
		}
		if a.Action == Renew {
			renewed = append(renewed, parts...)
			continue
		}

		for _, h := range parts {
			changes = appendChange(changes, g.changeFor(h.Delivery, a.Action, now))
		}
	}

	for _, h := range renewed {
		h.deadlineMillis = g.newDeadline()
		g.holds.set(h)
	}
	g.commit(changes, reply)
}

func (g *groupLeader) validate(acks []Acknowledgement) error {
	end := raftcore.Offset(0)
	for _, a := range acks {
		if a.First < end || a.Len() == 0 || a.Action < Accept || a.Action > Return {
			return ErrInvalidRequest
		}
		if a.Action == Renew && !g.settings().AllowsRenewal {
			return ErrRenewalOff
		}
		end = a.End
	}
	return nil
}

func (g *groupLeader) changeFor(d Delivery, action Action, nowMillis int64) change {
	if action == Accept {
		return changeOf(opAccept, d.Span)
	}

	c := changeOf(opFail, d.Span)
	c.Attempts = min(d.Attempt, attemptsStoredMax)
	switch delay := g.settings().backoffMillis(d.Attempt); {
	case action == Return:
		c.Attempts--
	case action == Reject:
		c.Cause = Rejected
	case d.Attempt >= g.settings().AttemptsMax:
		c.Cause = Exhausted
	case delay > 0:
		c.RetryMillis = max(0, nowMillis+delay)
	}
	return c
}

func (r *ReleaseAll) serve(g *groupLeader) {
	g.endHolds(func(h *hold) bool { return h.kind != committing && h.owner == r.Owner }, r.CountsAsAttempt)
}

func (g *groupLeader) expireLocks() {
	now := g.host.SteadyMillis()
	g.endHolds(func(h *hold) bool { return h.kind != committing && h.deadlineMillis <= now }, true)
}

// endHolds removes holds that no acknowledgement has ended.
func (g *groupLeader) endHolds(matches func(*hold) bool, countsAsAttempt bool) {
	ended := g.holds.take(matches)
	if len(ended) == 0 {
		return
	}

	var changes []change
	now := g.host.WallMillis()
	for _, h := range ended {
		if h.kind == locked && countsAsAttempt {
			c := g.changeFor(h.Delivery, Release, now)
			c.op = opExpire
			changes = appendChange(changes, c)
		}
	}

	g.commitInBackground(changes)
	g.host.NotifyAvailable()
}

// commitInBackground is commit for changes that no request waits for. If they fail, their offsets
// are available again, and a later fetch leads to the same changes.
func (g *groupLeader) commitInBackground(changes []change) { g.commit(changes, func(error) {}) }

// commit writes changes, and holds their offsets meanwhile.
func (g *groupLeader) commit(changes []change, reply func(error)) {
	if len(changes) == 0 {
		reply(nil)
		return
	}

	// An accept makes records available only by lifting a limit.
	held, _ := g.holds.summarize()
	mayUnblock := held >= g.settings().LocksMax ||
		slices.ContainsFunc(changes, func(c change) bool { return c.op != opAccept })

	sequence := g.leader.nextSequence()
	for _, c := range changes {
		g.holds.set(hold{Delivery: Delivery{Span: c.Span}, kind: committing, sequence: sequence})
	}

	g.write(g.withDeadLimit(changes), func(err error) {
		g.holds.take(func(h *hold) bool { return h.sequence == sequence })
		if mayUnblock || g.wasAtRangeLimit || err != nil {
			g.host.NotifyAvailable()
		}
		reply(err)
	})
}

func (g *groupLeader) withDeadLimit(changes []change) []change {
	isDead := func(c change) bool { return c.Cause != NotDead }
	if g.settings().DeadLetterTopic == "" && slices.ContainsFunc(changes, isDead) {
		return append(changes, change{op: opLimitDead})
	}
	return changes
}
