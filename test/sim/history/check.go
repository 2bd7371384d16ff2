package history

import (
	"fmt"
	"slices"
)

// Check validates a whole history against the final log, in time and memory linear in the number of
// operations and records. It returns nil, a *Violation, or an error that wraps ErrInvalidRecording.
func Check(h *History) error {
	lm, err := newAppendLogMatcher(h)
	if err != nil {
		return err
	}

	for _, rule := range []func(*appendLogMatcher) *Violation{
		(*appendLogMatcher).checkObservedRecords,
		(*appendLogMatcher).checkLogIsWholeBatches,
		(*appendLogMatcher).checkBatchesMatchAppends,
		(*appendLogMatcher).checkEndOffsets,
		(*appendLogMatcher).checkProducerSequences,
		(*appendLogMatcher).checkRealTimeOrder,
	} {
		if v := rule(lm); v != nil {
			return v
		}
	}

	return nil
}

// checkObservedRecords checks that acknowledged and read records are at the offsets that clients
// received.
func (lm *appendLogMatcher) checkObservedRecords() *Violation {
	for i := range lm.history.ops {
		if op := &lm.history.ops[i]; op.Outcome == Done && op.Kind != GetOffsets {
			if v := lm.checkRecordsMatchLog(OpRef(i)); v != nil {
				return v
			}
		}
	}
	return nil
}

func (lm *appendLogMatcher) checkRecordsMatchLog(r OpRef) *Violation {
	op := &lm.history.ops[r]
	for i, v := range lm.history.ValuesOfOp(r) {
		o := op.Offset + int64(i)
		if o >= 0 && o < int64(len(lm.recordValueByOffset)) && lm.recordValueByOffset[o] == v {
			continue
		}

		if op.Kind == Append {
			if s := lm.describeStoredOffsets(r); s != "" {
				return newViolation(RuleWrongOffset, "%s; the batch stands %s", lm.history.Describe(r), s)
			}
		}

		if o < 0 || o >= int64(len(lm.recordValueByOffset)) {
			return newViolation(RuleLostRecord, "%s; the final log is [%d, %d) and does not have %d at %d",
				lm.history.Describe(r), lm.history.logStart, len(lm.recordValueByOffset), v, o)
		}

		return newViolation(RuleChangedRecord, "%s; offset %d should hold %d and holds %d%s",
			lm.history.Describe(r), o, v, lm.recordValueByOffset[o], lm.describeObservingOp(o))
	}
	return nil
}

// describeStoredOffsets lists the offsets at which an append's batch is stored, or returns "".
func (lm *appendLogMatcher) describeStoredOffsets(r OpRef) string {
	c := &lm.distinctBatches[lm.appendsWithRetries[lm.appendIndexByOp[r]].distinctBatchIndex]
	var bases []int64
	for _, o := range c.storedBatchIndexes {
		bases = append(bases, lm.storedBatches[o].baseOffset)
	}

	if bases == nil {
		return ""
	}
	return fmt.Sprintf("at %d", bases)
}

func (lm *appendLogMatcher) checkLogIsWholeBatches() *Violation { return lm.batchSplitViolation }

// checkBatchesMatchAppends checks that every batch in the final log was stored by some append, and
// that every batch reported as stored is in the log.
func (lm *appendLogMatcher) checkBatchesMatchAppends() *Violation {
	for i := range lm.appendsWithRetries {
		s := &lm.appendsWithRetries[i]
		if s.storedBatchIndex != noIndex || !lm.wasReportedStored(int32(i)) {
			continue
		}

		if offset, acked := lm.ackedOffset(int32(i)); acked {
			return newViolation(RuleOffsetAckedTwice,
				"offset %d was given to another append of the same records as well as to %s",
				offset, lm.describeAttempts(s))
		}

		if len(lm.unobservedOffsets) == 0 {
			return newViolation(RuleFalseDuplicate, "the log has nothing of %s", lm.describeAttempts(s))
		}
	}

	for _, o := range lm.storedBatches {
		if o.appendIndex != noIndex {
			continue
		}

		c := &lm.distinctBatches[o.distinctBatchIndex]
		appended := lm.describeAttempts(&lm.appendsWithRetries[c.appendIndexes[0]])
		if !slices.ContainsFunc(c.appendIndexes, lm.mayHaveBeenStored) {
			return newViolation(RuleFailedAppendStored, "the log has at %d what cannot be stored: %s",
				o.baseOffset, appended)
		}

		return newViolation(RuleStoredTwice, "the batch at %d occurs %d times; %d appends can have stored it, first %s",
			o.baseOffset, len(c.storedBatchIndexes), len(c.appendIndexes), appended)
	}

	return nil
}

func (lm *appendLogMatcher) describeAttempts(s *appendWithRetries) string {
	text := lm.history.Describe(s.attempts[0])
	for _, r := range s.attempts[1:] {
		text += " and again " + lm.history.Describe(r)
	}
	return text
}

// checkEndOffsets checks the end offset that each GetOffsets or ReadToEnd operation returned
// against the final log. It ignores the real-time order of operations.
func (lm *appendLogMatcher) checkEndOffsets() *Violation {
	for i := range lm.history.ops {
		op := &lm.history.ops[i]
		if !op.returnedExactEndOffset() {
			continue
		}

		end := op.endOffset()
		switch {
		case end > int64(len(lm.recordValueByOffset)):
			return newViolation(RuleLostRecord, "the final log ends at %d: %s",
				len(lm.recordValueByOffset), lm.history.Describe(OpRef(i)))
		case op.Kind == GetOffsets && (op.LogStart < 0 || op.LogStart > end):
			return newViolation(RuleInvalidLogStart, "the log start is not within the log: %s",
				lm.history.Describe(OpRef(i)))
		case op.Kind == GetOffsets && op.LogStart > lm.history.logStart:
			return newViolation(RuleInvalidLogStart, "the final log starts at %d: %s",
				lm.history.logStart, lm.history.Describe(OpRef(i)))
		case lm.isInsideBatch(end):
			o := lm.storedBatches[lm.storedBatchByOffset[end]]
			return newViolation(RuleEndOffsetInsideBatch, "the batch at [%d, %d) is one: %s",
				o.baseOffset, o.endOffset, lm.history.Describe(OpRef(i)))
		}
	}
	return nil
}

// isInsideBatch reports whether offset is inside a batch, after its first record.
func (lm *appendLogMatcher) isInsideBatch(offset int64) bool {
	return offset > 0 && offset < int64(len(lm.recordValueByOffset)) && lm.storedBatchByOffset[offset] != noIndex &&
		lm.storedBatchByOffset[offset] == lm.storedBatchByOffset[offset-1]
}

// checkProducerSequences checks the stored batches of each idempotent producer. Within an epoch,
// sequences must start at 0 and have no gaps. No batch may follow one of a later epoch. A gap is
// accepted if the missing batch may have been truncated before any client observed it.
func (lm *appendLogMatcher) checkProducerSequences() *Violation {
	latest := make(map[int64]int32) // index of the latest stored batch, by producer ID
	holes := lm.unobservedOffsets

	// hole is the highest offset below the current batch that was truncated before any client
	// observed it.
	hole := int64(noIndex)
	for i, o := range lm.storedBatches {
		for len(holes) > 0 && holes[0] < o.baseOffset {
			hole, holes = holes[0], holes[1:]
		}

		p, _ := lm.producerOfStoredBatch(int32(i))
		if p.ID == 0 {
			continue
		}

		last, seen := latest[p.ID]
		latest[p.ID] = int32(i)
		want := Producer{ID: p.ID, Epoch: p.Epoch}
		before := OpRef(noIndex)
		end := int64(0) // end of the producer's previous batch

		if seen {
			var q Producer
			q, before = lm.producerOfStoredBatch(last)
			end = lm.storedBatches[last].endOffset
			if q.Epoch == p.Epoch {
				want.Sequence = q.Sequence + end - lm.storedBatches[last].baseOffset
			}
			want.Epoch = max(q.Epoch, p.Epoch)
		}

		if v := lm.checkBatchSequence(int32(i), want, before, hole >= end); v != nil {
			return v
		}
	}

	return nil
}

// producerOfStoredBatch returns the producer of lm.storedBatches[o], and the earliest append
// attempt that can have stored that batch. The OpRef is noIndex if no append matches the batch.
func (lm *appendLogMatcher) producerOfStoredBatch(o int32) (Producer, OpRef) {
	s := lm.storedBatches[o].appendIndex
	if s == noIndex {
		return Producer{}, noIndex
	}
	r := lm.firstPossiblyStoredAttempt(s)
	return lm.history.ops[r].Producer, r
}

// checkBatchSequence checks that the stored batch with index o has the producer epoch and sequence
// number in want. `previous` is the append that stored the same producer's preceding batch, or
// noIndex if there is none.
func (lm *appendLogMatcher) checkBatchSequence(o int32, want Producer, previous OpRef, allowGap bool) *Violation {
	p, r := lm.producerOfStoredBatch(o)
	wrongOrder := p.Epoch < want.Epoch || p.Sequence < want.Sequence
	if p == want || allowGap && !wrongOrder {
		return nil
	}

	after := "nothing"
	if previous != noIndex {
		after = lm.history.Describe(previous)
	}
	if wrongOrder {
		return newViolation(RuleSequenceOutOfOrder, "at %d stands %s, after %s",
			lm.storedBatches[o].baseOffset, lm.history.Describe(r), after)
	}

	return newViolation(RuleSequenceGap, "at %d stands %s, after %s: sequence %d is missing",
		lm.storedBatches[o].baseOffset, lm.history.Describe(r), after, want.Sequence)
}
