package history

import (
	"cmp"
	"fmt"
	"slices"
)

// none stands for a missing operation, submission or occurrence.
const none = -1

// logMatch matches the appends of a history to positions in the final log. It reports only parts of
// the log that cannot be parsed into batches. Other errors leave entries unmatched, for the
// checkers to find. It uses three terms:
//
//	content     the values of a batch
//	submission  what may store a content once: a non-idempotent append, or all attempts
//	            with the same Producer
//	occurrence  a position in the log at which a content is stored
type logMatch struct {
	h            *History
	values       []uint64 // indexed by offset; 0 if truncated and never observed
	observer     []Ref    // by offset below the log start: the operation that observed it
	holes        []int64  // truncated offsets whose batch is unknown
	contents     []content
	positionOf   map[uint64]valuePosition
	submissions  []submission
	submissionOf []int32 // indexed by the Ref of an append
	occurrences  []occurrence
	occurrenceAt []int32 // indexed by offset; none outside any batch

	parseError *Violation // the first part of the log that is not a valid batch
}

type valuePosition struct{ content, index int32 }

type content struct {
	values      []uint64
	submissions []int32
	occurrences []int32
}

type submission struct {
	content    int32
	occurrence int32 // none if not found in the log
	attempts   []Ref // in call order
}

type occurrence struct {
	base, end  int64
	content    int32
	submission int32 // none if unmatched
}

func newLogMatch(h *History) (*logMatch, error) {
	if !h.hasLog {
		h.setMisuse("there is no final log")
	}
	if h.misuse != nil {
		return nil, h.misuse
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

// groupAppends groups the appends into contents and submissions.
func (lm *logMatch) groupAppends() error {
	lm.submissionOf = make([]int32, len(lm.h.ops))
	ofProducer := make(map[Producer]int32)
	for i := range lm.h.ops {
		op := &lm.h.ops[i]
		lm.submissionOf[i] = none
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
			lm.submissions = append(lm.submissions, submission{content: c, occurrence: none})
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

// contentOf returns the content of an append, creating it if needed. Values must be nonzero and
// unique across contents.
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
	lm.contents = append(lm.contents, content{values: values})
	return c, nil
}

// fillValues takes the values from the log start on from the final log, and earlier ones from
// client responses. Acknowledgements take precedence over reads, because they cover whole batches.
func (lm *logMatch) fillValues() {
	start := lm.h.logStart
	lm.values = make([]uint64, start+int64(len(lm.h.log)))
	copy(lm.values[start:], lm.h.log)
	lm.observer = make([]Ref, start)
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
			lm.values[o], lm.observer[o] = v, r
		}
	}
}

// splitIntoBatches parses the log into occurrences and holes.
func (lm *logMatch) splitIntoBatches() {
	lm.occurrenceAt = make([]int32, len(lm.values))
	free := int64(0) // first offset not yet covered by a batch or an invalid record
	for o := int64(0); o < int64(len(lm.values)); {
		lm.occurrenceAt[o] = none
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
		if v == 0 && lm.occurrenceAt[o] == none {
			lm.holes = append(lm.holes, int64(o))
		}
	}
}

func (lm *logMatch) setParseError(v *Violation) {
	if lm.parseError == nil {
		lm.parseError = v
	}
}

// checkTorn returns a violation if content c is not stored whole at base. o is the first offset
// known to hold one of its values, and all offsets in [free, o) are holes.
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

// addOccurrence records content c at base and returns its end offset. Its unobserved records do not
// count as holes.
func (lm *logMatch) addOccurrence(c int32, base int64) int64 {
	n := int32(len(lm.occurrences))
	end := base + int64(len(lm.contents[c].values))
	for o := base; o < end; o++ {
		lm.occurrenceAt[o] = n
	}
	lm.occurrences = append(lm.occurrences, occurrence{base: base, end: end, content: c, submission: none})
	lm.contents[c].occurrences = append(lm.contents[c].occurrences, n)
	return end
}

// describeObserver names the operation that observed a truncated offset. It returns "" for offsets
// still in the log.
func (lm *logMatch) describeObserver(o int64) string {
	if o >= lm.h.logStart {
		return ""
	}
	return ", as told to " + lm.h.Describe(lm.observer[o])
}

// matchSubmissions assigns each occurrence to a submission with the same content. Acknowledged
// submissions get their acknowledged offset. The others have no binding Return, so the earliest
// occurrences go to the earliest calls: if any assignment is valid, that one is.
func (lm *logMatch) matchSubmissions() {
	for i := range lm.contents {
		c := &lm.contents[i]
		for _, s := range c.submissions {
			lm.bindAcked(c, s)
		}
		var free []int32
		for _, o := range c.occurrences {
			if lm.occurrences[o].submission == none {
				free = append(free, o)
			}
		}
		if len(free) == 0 {
			continue
		}
		for j, s := range lm.candidates(c, len(free)) {
			lm.bind(s, free[j])
		}
	}
}

func (lm *logMatch) bindAcked(c *content, s int32) {
	offset, acked := lm.ackedAt(s)
	if !acked {
		return
	}
	for _, o := range c.occurrences {
		if lm.occurrences[o].base == offset && lm.occurrences[o].submission == none {
			lm.bind(s, o)
			return
		}
	}
}

func (lm *logMatch) bind(s, o int32) {
	lm.submissions[s].occurrence, lm.occurrences[o].submission = o, s
}

// candidates returns at most n unacknowledged submissions that may have stored c, in call order.
// Those reported as duplicates must be stored, so they are chosen first.
func (lm *logMatch) candidates(c *content, n int) []int32 {
	var must, may []int32
	for _, s := range c.submissions {
		_, acked := lm.ackedAt(s)
		switch {
		case acked || !lm.mayStore(s):
		case lm.reportedStored(s):
			must = append(must, s)
		default:
			may = append(may, s)
		}
	}
	all := slices.Concat(must, may) // both are in the order of first calls
	all = all[:min(n, len(all))]
	slices.SortStableFunc(all, func(a, b int32) int { return cmp.Compare(lm.calledAt(a).Seq, lm.calledAt(b).Seq) })
	return all
}

// ackedAt returns the offset of a submission's first acknowledged attempt.
func (lm *logMatch) ackedAt(s int32) (offset int64, acked bool) {
	for _, r := range lm.submissions[s].attempts {
		if op := &lm.h.ops[r]; op.Outcome == Done {
			return op.Offset, true
		}
	}
	return 0, false
}

func (lm *logMatch) mayStore(s int32) bool { return lm.storingAttempt(s) != none }

func (lm *logMatch) reportedStored(s int32) bool {
	return slices.ContainsFunc(lm.submissions[s].attempts, func(r Ref) bool {
		return lm.h.ops[r].Outcome == Done || lm.h.ops[r].Outcome == Duplicate
	})
}

// storingAttempt returns the first attempt that can have stored a submission, or none.
func (lm *logMatch) storingAttempt(s int32) Ref {
	for _, r := range lm.submissions[s].attempts {
		if lm.h.ops[r].Outcome != Failed {
			return r
		}
	}
	return none
}

// calledAt returns the time of the earliest call that can have stored a submission.
func (lm *logMatch) calledAt(s int32) Moment {
	if r := lm.storingAttempt(s); r != none {
		return lm.h.ops[r].Call
	}
	return Forever
}

// provenEnd returns the offset up to which r's response proves the log to be stored.
func (lm *logMatch) provenEnd(r Ref) int64 {
	op := &lm.h.ops[r]
	switch {
	case op.Outcome == Duplicate:
		if o := lm.submissions[lm.submissionOf[r]].occurrence; o != none {
			return lm.occurrences[o].end
		}
		return 0
	case op.Outcome != Done, op.Kind == Read && op.from == op.to:
		return 0
	}
	return op.end()
}
