package history

import (
	"cmp"
	"fmt"
	"slices"
)

// noIndex is the index of an operation, append or stored batch that does not exist.
const noIndex = -1

// logMatch matches the appends of a history to positions in the final log. It reports only parts of
// the log that cannot be parsed into batches. Other errors leave entries unmatched, for the
// checkers to find. It uses three terms:
//
//	content     the values of a batch
//	submission  what may store a content once: a non-idempotent append, or all attempts
//	            with the same Producer
//	occurrence  a position in the log at which a content is stored
type logMatch struct {
	h                 *History
	values            []uint64 // indexed by offset; 0 if truncated and never observed
	observedBy        []Ref    // by offset below the log start: the operation that observed it
	unobservedOffsets []int64  // truncated offsets whose batch is unknown
	contents          []batchContent
	positionOf        map[uint64]valuePosition
	submissions       []appendSubmission
	submissionOf      []int32 // indexed by the Ref of an append
	occurrences       []storedBatchRange
	occurrenceAt      []int32 // indexed by offset; none outside any batch

	parseError *Violation // first part of the log that is not a valid batch; may be nil
}

type valuePosition struct{ content, index int32 }

type batchContent struct {
	values      []uint64
	submissions []int32
	occurrences []int32
}

type appendSubmission struct {
	content    int32
	occurrence int32 // index into logMatch.occurrences; none if the batch is not in the log
	attempts   []Ref // in call order
}

type storedBatchRange struct {
	base, end  int64
	content    int32
	submission int32 // index into logMatch.submissions; none if no append matches
}

func newLogMatch(h *History) (*logMatch, error) {
	if !h.hasLog {
		h.setMisuse("there is no final log")
	}
	if h.misuseErr != nil {
		return nil, h.misuseErr
	}
	lm := &logMatch{h: h, positionOf: make(map[uint64]valuePosition, int64(len(h.log))+h.logStart)}
	if err := lm.groupAppends(); err != nil {
		return nil, err
	}
	lm.fillValues()
	lm.splitIntoBatches()
	lm.matchSubmissions()
	return lm, nil
}

// groupAppends groups the appends by their record values (lm.contents), and groups the retries of
// each idempotent batch (lm.submissions).
func (lm *logMatch) groupAppends() error {
	lm.submissionOf = make([]int32, len(lm.h.ops))
	ofProducer := make(map[Producer]int32)
	for i := range lm.h.ops {
		op := &lm.h.ops[i]
		lm.submissionOf[i] = noIndex
		if op.Kind != Append {
			continue
		}
		c, err := lm.contentOf(Ref(i))
		if err != nil {
			return err
		}
		s, attempted := ofProducer[op.Producer]
		if op.Producer.ID == 0 || !attempted {
			s = int32(len(lm.submissions))
			ofProducer[op.Producer] = s
			lm.submissions = append(lm.submissions, appendSubmission{content: c, occurrence: noIndex})
			lm.contents[c].submissions = append(lm.contents[c].submissions, s)
		}
		if lm.submissions[s].content != c {
			return fmt.Errorf("%w: %s and %s have one sequence and differ", ErrMisuse,
				lm.h.Describe(lm.submissions[s].attempts[0]), lm.h.Describe(Ref(i)))
		}
		lm.submissions[s].attempts = append(lm.submissions[s].attempts, Ref(i))
		lm.submissionOf[i] = s
	}
	return nil
}

// contentOf returns the index in lm.contents of the values that append r sent, and adds them if
// they are new. A value must be nonzero and belong to only one batch.
func (lm *logMatch) contentOf(r Ref) (int32, error) {
	values := lm.h.Values(r)
	if p, known := lm.positionOf[values[0]]; known && slices.Equal(lm.contents[p.content].values, values) {
		return p.content, nil
	}
	c := int32(len(lm.contents))
	for i, v := range values {
		if _, known := lm.positionOf[v]; known || v == 0 {
			return 0, fmt.Errorf("%w: %s: value %d is zero or belongs to another batch too", ErrMisuse, lm.h.Describe(r), v)
		}
		lm.positionOf[v] = valuePosition{content: c, index: int32(i)}
	}
	lm.contents = append(lm.contents, batchContent{values: values})
	return c, nil
}

// fillValues sets the record value of every offset. Values at or above the log start come from the
// final log, and truncated ones from client responses. Acknowledgements take precedence over reads,
// because they cover whole batches.
func (lm *logMatch) fillValues() {
	start := lm.h.logStart
	lm.values = make([]uint64, start+int64(len(lm.h.log)))
	copy(lm.values[start:], lm.h.log)
	lm.observedBy = make([]Ref, start)
	if start == 0 {
		return
	}
	for _, appends := range []bool{true, false} {
		for i := range lm.h.ops {
			op := &lm.h.ops[i]
			if op.Outcome == Done && op.Kind != End && (op.Kind == Append) == appends {
				lm.fillFromResponse(Ref(i))
			}
		}
	}
}

func (lm *logMatch) fillFromResponse(r Ref) {
	base := lm.h.ops[r].Offset
	for i, v := range lm.h.Values(r) {
		o := base + int64(i)
		if o < 0 || o >= lm.h.logStart {
			continue
		}
		if lm.values[o] == 0 {
			lm.values[o], lm.observedBy[o] = v, r
		}
	}
}

// splitIntoBatches parses the log into stored batches (lm.occurrences) and truncated offsets that
// no client observed (lm.unobservedOffsets).
func (lm *logMatch) splitIntoBatches() {
	lm.occurrenceAt = make([]int32, len(lm.values))
	free := int64(0) // first offset not yet covered by a batch or an invalid record
	for o := int64(0); o < int64(len(lm.values)); {
		lm.occurrenceAt[o] = noIndex
		if lm.values[o] == 0 && o < lm.h.logStart {
			o++
			continue
		}
		p, appended := lm.positionOf[lm.values[o]]
		if !appended {
			lm.setParseError(newViolation(RuleInvented, "offset %d holds %d, which was never appended%s", o, lm.values[o], lm.describeObserver(o)))
			o++
			free = o
			continue
		}
		base := o - int64(p.index)
		if v := lm.checkTorn(p.content, base, o, free); v != nil {
			lm.setParseError(v)
			o++
			free = o
			continue
		}
		o = lm.addOccurrence(p.content, base)
		free = o
	}
	for o, v := range lm.values[:lm.h.logStart] {
		if v == 0 && lm.occurrenceAt[o] == noIndex {
			lm.unobservedOffsets = append(lm.unobservedOffsets, int64(o))
		}
	}
}

func (lm *logMatch) setParseError(v *Violation) {
	if lm.parseError == nil {
		lm.parseError = v
	}
}

// checkTorn returns a violation unless the whole batch c is stored at offset base. o is the first
// offset known to hold one of the batch's values. No client observed the offsets in [free, o).
func (lm *logMatch) checkTorn(c int32, base, o, free int64) *Violation {
	values := lm.contents[c].values
	first := lm.submissions[lm.contents[c].submissions[0]].attempts[0]
	if base < free {
		return newViolation(RuleTorn, "offset %d holds %d, from the middle of the batch of %s, without what comes before it%s",
			o, lm.values[o], lm.h.Describe(first), lm.describeObserver(o))
	}
	for i, v := range values {
		at := base + int64(i)
		switch {
		case at >= int64(len(lm.values)):
			return newViolation(RuleTorn, "the log ends at %d, within the batch at %d of %s", len(lm.values), base, lm.h.Describe(first))
		case at < lm.h.logStart && lm.values[at] == 0, lm.values[at] == v:
		default:
			return newViolation(RuleTorn, "offset %d holds %d, but %d follows in the batch at %d of %s%s",
				at, lm.values[at], v, base, lm.h.Describe(first), lm.describeObserver(at))
		}
	}
	return nil
}

// addOccurrence records that batch c is stored at offset base, and returns its end offset. This
// also identifies the records of the batch that no client observed.
func (lm *logMatch) addOccurrence(c int32, base int64) int64 {
	n := int32(len(lm.occurrences))
	end := base + int64(len(lm.contents[c].values))
	for o := base; o < end; o++ {
		lm.occurrenceAt[o] = n
	}
	lm.occurrences = append(lm.occurrences, storedBatchRange{base: base, end: end, content: c, submission: noIndex})
	lm.contents[c].occurrences = append(lm.contents[c].occurrences, n)
	return end
}

// describeObserver names the operation that observed a truncated offset. It returns "" for offsets
// still in the log.
func (lm *logMatch) describeObserver(o int64) string {
	if o >= lm.h.logStart {
		return ""
	}
	return ", as told to " + lm.h.Describe(lm.observedBy[o])
}

// matchSubmissions determines which append stored each batch in the log. An acknowledged append
// gets the batch at its acknowledged offset. The remaining batches go to the remaining appends of
// the same records, in call order: if any assignment is valid, this one is.
func (lm *logMatch) matchSubmissions() {
	for i := range lm.contents {
		c := &lm.contents[i]
		for _, s := range c.submissions {
			lm.linkAckedSubmission(c, s)
		}
		var free []int32
		for _, o := range c.occurrences {
			if lm.occurrences[o].submission == noIndex {
				free = append(free, o)
			}
		}
		if len(free) == 0 {
			continue
		}
		for j, s := range lm.candidateSubmissions(c, len(free)) {
			lm.linkToOccurrence(s, free[j])
		}
	}
}

func (lm *logMatch) linkAckedSubmission(c *batchContent, s int32) {
	offset, acked := lm.ackedOffset(s)
	if !acked {
		return
	}
	for _, o := range c.occurrences {
		if lm.occurrences[o].base == offset && lm.occurrences[o].submission == noIndex {
			lm.linkToOccurrence(s, o)
			return
		}
	}
}

func (lm *logMatch) linkToOccurrence(s, o int32) {
	lm.submissions[s].occurrence, lm.occurrences[o].submission = o, s
}

// candidateSubmissions returns at most n unacknowledged appends that may have stored batch c, in
// call order. It prefers appends that were reported as duplicates, because they must be stored.
func (lm *logMatch) candidateSubmissions(c *batchContent, n int) []int32 {
	var must, may []int32
	for _, s := range c.submissions {
		_, acked := lm.ackedOffset(s)
		switch {
		case acked || !lm.mayStore(s):
		case lm.reportedStored(s):
			must = append(must, s)
		default:
			may = append(may, s)
		}
	}
	all := slices.Concat(must, may) // each list is sorted by the time of the first call
	all = all[:min(n, len(all))]
	slices.SortStableFunc(all, func(a, b int32) int { return cmp.Compare(lm.calledAt(a).Seq, lm.calledAt(b).Seq) })
	return all
}

// ackedOffset returns the offset of a submission's first acknowledged attempt.
func (lm *logMatch) ackedOffset(s int32) (offset int64, acked bool) {
	for _, r := range lm.submissions[s].attempts {
		if op := &lm.h.ops[r]; op.Outcome == Done {
			return op.Offset, true
		}
	}
	return 0, false
}

func (lm *logMatch) mayStore(s int32) bool { return lm.storingAttempt(s) != noIndex }

func (lm *logMatch) reportedStored(s int32) bool {
	return slices.ContainsFunc(lm.submissions[s].attempts, func(r Ref) bool {
		return lm.h.ops[r].Outcome == Done || lm.h.ops[r].Outcome == Duplicate
	})
}

// storingAttempt returns the first attempt of append s that did not definitely fail, or none.
func (lm *logMatch) storingAttempt(s int32) Ref {
	for _, r := range lm.submissions[s].attempts {
		if lm.h.ops[r].Outcome != Failed {
			return r
		}
	}
	return noIndex
}

// calledAt returns the call time of the first attempt of append s that did not definitely fail.
func (lm *logMatch) calledAt(s int32) Moment {
	if r := lm.storingAttempt(s); r != noIndex {
		return lm.h.ops[r].Call
	}
	return Forever
}

// provenEndOffset returns the offset up to which r's response proves the log to be stored.
func (lm *logMatch) provenEndOffset(r Ref) int64 {
	op := &lm.h.ops[r]
	switch {
	case op.Outcome == Duplicate:
		if o := lm.submissions[lm.submissionOf[r]].occurrence; o != noIndex {
			return lm.occurrences[o].end
		}
		return 0
	case op.Outcome != Done, op.Kind == Read && op.valuesStart == op.valuesEnd:
		return 0
	}
	return op.end()
}
