package share

// handover holds the locks that a leader has sent before it transferred its leadership. It is not
// stored: without it, the records are delivered again, as after any other leader change.
type handover struct {
	term  uint64 // of the sender
	locks holdList
}

// apply discards the locks at any other change, which shows that a leader has served the queue
// again. Until then they outlast further terms, because a leader can be replaced before it is ready.
func (h *handover) apply(c *change) {
	if c.op != opHandOver || c.term != h.term {
		*h = handover{term: c.term}
	}
	if c.op == opHandOver && c.Len() > 0 {
		h.locks.set(hold{Delivery: Delivery{c.Span, c.Attempts + 1}, kind: locked, ticket: c.ticket, hasReceipts: true})
	}
}

// inheritedLocks returns the locks for the leader of a term, without their deadlines. It omits those
// that a command just before the handover has ended.
func (g *groupState) inheritedLocks(term uint64) (locks holdList) {
	if g.handover.term >= term {
		return nil
	}

	for _, h := range g.handover.locks {
		for _, r := range g.unfinishedIn(h.Span) {
			if r.Attempts+1 == h.Attempt && r.fence <= h.ticket.Index {
				lock := h
				lock.Span, lock.ticket.Epoch = r.Span, g.epoch
				locks = append(locks, lock)
			}
		}
	}
	return locks
}

// inheritLocks gives each lock its full duration, because the previous leader may have renewed it
// after the handover.
func (g *groupLeader) inheritLocks() {
	for _, h := range g.state.inheritedLocks(g.leader.term) {
		h.deadlineMillis = g.newDeadline()
		g.holds.set(h)
	}
}

// HandOver proposes the locks of all receipts, and reports whether there are any. The Host calls it
// when a leadership transfer begins. Kafka consumers drop their records when the leader changes, so
// their locks are not sent.
func (l *Leader) HandOver() (hasProposed bool) {
	var e commandEncoder
	send := func() {
		if len(e.body) > 0 {
			l.host.Propose(e.body, func(error) {}) // after an error, the records are delivered again
			e, hasProposed = commandEncoder{}, true
		}
	}

	for _, id := range l.state.SubscriptionIDs() {
		holds := l.state.groups[id].inheritedLocks(l.term)
		if g := l.groups[id]; g != nil {
			g.expireLocks()
			holds = g.holds.holdList
		}

		// A committing hold counts, because its worker repeats a failed acknowledgement.
		for _, h := range holds {
			if h.kind == reserved || !h.hasReceipts {
				continue
			}

			e.add(&change{
				op:           opHandOver,
				subscription: id,
				Range:        Range{Span: h.Span, Attempts: min(h.Attempt-1, attemptsStoredMax)},
				term:         l.term,
				ticket:       h.ticket,
			})
			if len(e.body) >= commandBytesMax {
				send()
			}
		}
	}

	send()
	return hasProposed
}
