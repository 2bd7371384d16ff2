package history

// checkRealTimeOrder checks linearizability. Each response proves that the log was stored up to
// some offset at that time. Only two violations are possible:
//
//   - An End or ReadToEnd returns less than was proven before its call.
//   - A batch lies below an offset that was proven before its append was called.
//
// To see why, order the appends by offset, and put each end h between the batch that ends at h and
// the one that begins there. Two operations contradict this order only if the later one returned
// before the earlier one was called. If the earlier one is an end, that is the first case; if it is
// an append, the second. An append without a response has no Return, so only its call can
// contradict. An order without contradictions extends to a total order of all operations. A plain
// Read may lag, so it proves an offset but is never too low.
//
// One pass over the events tracks the highest proven offset and the response that proved it.
func (lm *logMatch) checkRealTimeOrder() *Violation {
	provenBy := make([]Ref, len(lm.values)) // by offset: the first response that proved it stored
	for o := range provenBy {
		provenBy[o] = noIndex
	}
	// latest is the response with the highest end offset so far, and started the response with the
	// highest log start.
	var latest, started Ref = noIndex, noIndex
	known, logStart := int64(0), int64(0)
	for _, e := range lm.h.events()[1:] {
		if e >= 0 {
			if v := lm.checkNotStale(e, known, latest, logStart, started); v != nil {
				return v
			}
			continue
		}
		r := ^e
		if end := min(lm.provenEndOffset(r), int64(len(lm.values))); end > known {
			for o := known; o < end; o++ {
				provenBy[o] = r
			}
			known, latest = end, r
		}
		if op := &lm.h.ops[r]; op.Kind == End && op.LogStart > logStart {
			logStart, started = op.LogStart, r
		}
	}
	return lm.checkCalledInTime(provenBy)
}

// checkNotStale checks that r returns at least the end and log start that were known at its call.
func (lm *logMatch) checkNotStale(r Ref, known int64, latest Ref, logStart int64, started Ref) *Violation {
	op := &lm.h.ops[r]
	if !op.linearizable() {
		return nil
	}
	if end := op.end(); end < known {
		return newViolation(RuleStaleEnd, "%s; before its call, the log was known up to %d from %s",
			lm.h.Describe(r), known, lm.h.Describe(latest))
	}
	if op.Kind == End && op.LogStart < logStart {
		return newViolation(RuleLogStart, "%s; before its call, the log start was known to be %d from %s",
			lm.h.Describe(r), logStart, lm.h.Describe(started))
	}
	return nil
}

// checkCalledInTime checks that each batch's append was called before the first response that
// showed any record of the batch to be stored.
func (lm *logMatch) checkCalledInTime(provenBy []Ref) *Violation {
	for _, o := range lm.occurrences {
		r := provenBy[o.base]
		if o.submission == noIndex || r == noIndex || lm.calledAt(o.submission).Before(lm.h.ops[r].Return) {
			continue
		}
		rule := RuleEndTooHigh
		switch lm.h.ops[r].Kind {
		case Append:
			rule = RuleAppendOrder
		case Read:
			rule = RuleReadPastCommit
		}
		return newViolation(rule, "[%d, %d) was appended by %s, after it had been shown by %s",
			o.base, o.end, lm.describe(&lm.submissions[o.submission]), lm.h.Describe(r))
	}
	return nil
}
