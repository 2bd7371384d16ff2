package history

// checkRealTimeOrder checks linearizability. Each response proves that the log had reached some end
// offset by the time of the response. Only two violations are possible:
//
//  1. A GetOffsets or ReadToEnd operation returns an end offset that is lower than an end offset
//     proven before its call.
//  2. A batch is stored below an end offset that was proven before its append was called.
//
// To see why, sort the appends by offset. Insert each GetOffsets or ReadToEnd right after the batch
// whose end offset it returned. Let A precede B in this order. Real time contradicts the order only
// if B returned before A was called. That is case 2 if A is an append, and case 1 otherwise. An
// append without a response never returns, so only its call time matters. Without contradictions,
// the order extends to a total order of all operations.
//
// A plain Read may be served by a lagging replica. It proves an end offset, but is never reported
// as stale.
func (lm *appendLogMatcher) checkRealTimeOrder() *Violation {
	// provenBy holds, for each offset, the first operation whose response showed that the offset
	// was stored.
	provenBy := make([]OpRef, len(lm.recordValueByOffset))
	for o := range provenBy {
		provenBy[o] = noIndex
	}

	// A response proves that the log has reached some end offset. endProof is the operation that
	// has proven the highest end offset so far. logStartProof is the operation that has returned
	// the highest log start offset so far.
	var endProof, logStartProof OpRef = noIndex, noIndex

	provenEnd := int64(0)
	logStart := int64(0)
	for _, e := range lm.history.callsAndResponses()[1:] {
		if e >= 0 {
			if v := lm.checkResponseNotStale(e, provenEnd, endProof, logStart, logStartProof); v != nil {
				return v
			}
			continue
		}

		r := ^e
		if end := min(lm.endOffsetImpliedByResponse(r), int64(len(lm.recordValueByOffset))); end > provenEnd {
			for o := provenEnd; o < end; o++ {
				provenBy[o] = r
			}
			provenEnd, endProof = end, r
		}

		if op := &lm.history.ops[r]; op.Kind == GetOffsets && op.LogStart > logStart {
			logStart, logStartProof = op.LogStart, r
		}
	}

	return lm.checkSentBeforeObserved(provenBy)
}

// checkResponseNotStale checks that the response to r is not stale. Its end offset and log start
// offset must be at least those that other responses had returned before r was called.
func (lm *appendLogMatcher) checkResponseNotStale(
	r OpRef, provenEnd int64, endProof OpRef, logStart int64, logStartProof OpRef,
) *Violation {
	op := &lm.history.ops[r]
	if !op.returnedExactEndOffset() {
		return nil
	}
	if end := op.endOffset(); end < provenEnd {
		return newViolation(RuleStaleEndOffset, "%s; before its call, the log was known up to %d from %s",
			lm.history.Describe(r), provenEnd, lm.history.Describe(endProof))
	}
	if op.Kind == GetOffsets && op.LogStart < logStart {
		return newViolation(RuleInvalidLogStart, "%s; before its call, the log start was known to be %d from %s",
			lm.history.Describe(r), logStart, lm.history.Describe(logStartProof))
	}
	return nil
}

// checkSentBeforeObserved checks that no response showed a batch as stored before the client had
// even sent that batch.
func (lm *appendLogMatcher) checkSentBeforeObserved(provenBy []OpRef) *Violation {
	for _, o := range lm.storedBatches {
		r := provenBy[o.baseOffset]
		if o.appendIndex == noIndex || r == noIndex ||
			lm.earliestStoreTime(o.appendIndex).Before(lm.history.ops[r].ReturnTime) {
			continue
		}

		rule := RuleEndOffsetTooHigh
		switch lm.history.ops[r].Kind {
		case Append:
			rule = RuleAppendsReordered
		case Read:
			rule = RuleReadBeforeAppend
		}

		return newViolation(rule, "[%d, %d) was appended by %s, after it had been shown by %s",
			o.baseOffset, o.endOffset, lm.describeAttempts(&lm.appendsWithRetries[o.appendIndex]),
			lm.history.Describe(r))
	}
	return nil
}
