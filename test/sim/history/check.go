package history

import (
	"fmt"
	"slices"
)

// Check validates a whole history against the final log, in time and memory linear in the number of
// operations and records. It returns nil, a *Violation, or an error that wraps ErrMisuse.
func Check(h *History) error {
	lm, err := newLogMatch(h)
	if err != nil {
		return err
	}
	for _, rule := range []func(*logMatch) *Violation{
		(*logMatch).checkObserved,
		(*logMatch).checkLogParsed,
		(*logMatch).checkStored,
		(*logMatch).checkEndOffsets,
		(*logMatch).checkProducers,
		(*logMatch).checkRealTimeOrder,
	} {
		if v := rule(lm); v != nil {
			return v
		}
	}
	return nil
}

// checkObserved checks that acknowledged and read records are at the offsets that clients received.
func (lm *logMatch) checkObserved() *Violation {
	for i := range lm.h.ops {
		if op := &lm.h.ops[i]; op.Outcome == Done && op.Kind != End {
			if v := lm.checkRecords(Ref(i)); v != nil {
				return v
			}
		}
	}
	return nil
}

func (lm *logMatch) checkRecords(r Ref) *Violation {
	op := &lm.h.ops[r]
	for i, v := range lm.h.Values(r) {
		o := op.Offset + int64(i)
		if o >= 0 && o < int64(len(lm.values)) && lm.values[o] == v {
			continue
		}
		if op.Kind == Append {
			if s := lm.describeOccurrences(r); s != "" {
				return newViolation(RuleElsewhere, "%s; the batch stands %s", lm.h.Describe(r), s)
			}
		}
		if o < 0 || o >= int64(len(lm.values)) {
			return newViolation(RuleLost, "%s; the final log is [%d, %d) and does not have %d at %d",
				lm.h.Describe(r), lm.h.logStart, len(lm.values), v, o)
		}
		return newViolation(RuleChanged, "%s; offset %d should hold %d and holds %d%s", lm.h.Describe(r), o, v, lm.values[o], lm.describeObserver(o))
	}
	return nil
}

// describeOccurrences lists the offsets at which an append's batch is stored, or returns "".
func (lm *logMatch) describeOccurrences(r Ref) string {
	c := &lm.contents[lm.submissions[lm.submissionOf[r]].content]
	var bases []int64
	for _, o := range c.occurrences {
		bases = append(bases, lm.occurrences[o].base)
	}
	if bases == nil {
		return ""
	}
	return fmt.Sprintf("at %d", bases)
}

func (lm *logMatch) checkLogParsed() *Violation { return lm.parseError }

// checkStored checks that every batch in the final log was stored by some append, and that every
// batch reported as stored is in the log.
func (lm *logMatch) checkStored() *Violation {
	for i := range lm.submissions {
		s := &lm.submissions[i]
		if s.occurrence != noIndex || !lm.reportedStored(int32(i)) {
			continue
		}
		if offset, acked := lm.ackedOffset(int32(i)); acked {
			return newViolation(RuleSharedOffset, "offset %d was given to another append of the same records as well as to %s",
				offset, lm.describe(s))
		}
		if len(lm.unobservedOffsets) == 0 {
			return newViolation(RuleNotADuplicate, "the log has nothing of %s", lm.describe(s))
		}
	}
	for _, o := range lm.occurrences {
		if o.submission != noIndex {
			continue
		}
		c := &lm.contents[o.content]
		appended := lm.describe(&lm.submissions[c.submissions[0]])
		if !slices.ContainsFunc(c.submissions, lm.mayStore) {
			return newViolation(RuleStoredFailed, "the log has at %d what cannot be stored: %s", o.base, appended)
		}
		return newViolation(RuleStoredTwice, "the batch at %d occurs %d times; %d appends can have stored it, first %s",
			o.base, len(c.occurrences), len(c.submissions), appended)
	}
	return nil
}

func (lm *logMatch) describe(s *appendSubmission) string {
	text := lm.h.Describe(s.attempts[0])
	for _, r := range s.attempts[1:] {
		text += " and again " + lm.h.Describe(r)
	}
	return text
}

// checkEndOffsets checks the end offset that each End or ReadToEnd operation returned against the
// final log. It ignores the real-time order of operations.
func (lm *logMatch) checkEndOffsets() *Violation {
	for i := range lm.h.ops {
		op := &lm.h.ops[i]
		if !op.linearizable() {
			continue
		}
		end := op.end()
		switch {
		case end > int64(len(lm.values)):
			return newViolation(RuleLost, "the final log ends at %d: %s", len(lm.values), lm.h.Describe(Ref(i)))
		case op.Kind == End && (op.LogStart < 0 || op.LogStart > end):
			return newViolation(RuleLogStart, "the log start is not within the log: %s", lm.h.Describe(Ref(i)))
		case op.Kind == End && op.LogStart > lm.h.logStart:
			return newViolation(RuleLogStart, "the final log starts at %d: %s", lm.h.logStart, lm.h.Describe(Ref(i)))
		case lm.inBatch(end):
			o := lm.occurrences[lm.occurrenceAt[end]]
			return newViolation(RuleEndInBatch, "the batch at [%d, %d) is one: %s", o.base, o.end, lm.h.Describe(Ref(i)))
		}
	}
	return nil
}

// inBatch reports whether offset is inside a batch, after its first record.
func (lm *logMatch) inBatch(offset int64) bool {
	return offset > 0 && offset < int64(len(lm.values)) && lm.occurrenceAt[offset] != noIndex && lm.occurrenceAt[offset] == lm.occurrenceAt[offset-1]
}

// checkProducers checks that the batches of each producer epoch are stored in sequence order, from
// 0 and without gaps, and that an epoch fences earlier ones. A gap is accepted if the missing batch
// may have been truncated before any client observed it.
func (lm *logMatch) checkProducers() *Violation {
	latest := make(map[int64]int32) // index of the latest stored batch, by producer ID
	holes := lm.unobservedOffsets
	hole := int64(noIndex) // highest unobserved offset below the current batch
	for i, o := range lm.occurrences {
		for len(holes) > 0 && holes[0] < o.base {
			hole, holes = holes[0], holes[1:]
		}
		p, _ := lm.producerOf(int32(i))
		if p.ID == 0 {
			continue
		}
		last, seen := latest[p.ID]
		latest[p.ID] = int32(i)
		want, before := Producer{ID: p.ID, Epoch: p.Epoch}, Ref(noIndex)
		end := int64(0) // end of the producer's previous batch
		if seen {
			var q Producer
			q, before = lm.producerOf(last)
			end = lm.occurrences[last].end
			if q.Epoch == p.Epoch {
				want.Sequence = q.Sequence + end - lm.occurrences[last].base
			}
			want.Epoch = max(q.Epoch, p.Epoch)
		}
		if v := lm.checkSequence(int32(i), want, before, hole >= end); v != nil {
			return v
		}
	}
	return nil
}

// producerOf returns the producer of the stored batch o and the earliest append attempt that can
// have stored it. The Ref is none if no append matches the batch.
func (lm *logMatch) producerOf(o int32) (Producer, Ref) {
	s := lm.occurrences[o].submission
	if s == noIndex {
		return Producer{}, noIndex
	}
	r := lm.storingAttempt(s)
	return lm.h.ops[r].Producer, r
}

// checkSequence checks that the stored batch o has the expected epoch and sequence. before is the
// append of the producer's previous batch, or none. If lenient is set, a gap is accepted.
func (lm *logMatch) checkSequence(o int32, want Producer, before Ref, lenient bool) *Violation {
	p, r := lm.producerOf(o)
	wrongOrder := p.Epoch < want.Epoch || p.Sequence < want.Sequence
	if p == want || lenient && !wrongOrder {
		return nil
	}
	after := "nothing"
	if before != noIndex {
		after = lm.h.Describe(before)
	}
	if wrongOrder {
		return newViolation(RuleProducerOrder, "at %d stands %s, after %s", lm.occurrences[o].base, lm.h.Describe(r), after)
	}
	return newViolation(RuleProducerGap, "at %d stands %s, after %s: sequence %d is missing",
		lm.occurrences[o].base, lm.h.Describe(r), after, want.Sequence)
}
