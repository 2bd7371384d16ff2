package history

import (
	"math"
	"math/bits"
	"slices"

	"github.com/anishathalye/porcupine"
)

// stepKind is the effect of an operation in Porcupine's model.
type stepKind uint8

const (
	stepAppend   stepKind = iota // appends values at offset, which must be the log's end
	stepExactEnd                 // the log ends exactly at end, and has values at offset
	stepMinEnd                   // the log ends at or after end, and has values at offset
)

// modelStep is an operation in Porcupine's model.
type modelStep struct {
	kind                 stepKind
	op                   Ref // none if the step stands for the final log or an unobserved record
	offset, end          int64
	values               []uint64 // a value of 0 matches any record
	callTime, returnTime int64    // logical times (see logicalTime), or never
	position             int64    // log offset that decides which window gets the step; see windowOf
}

// impossibleEnd is an end offset that the log never reaches, so a step with this end always fails.
const impossibleEnd = math.MaxInt64

// stepBuilder turns the operations of a history into the steps of Porcupine's model.
type stepBuilder struct {
	lm       *logMatch
	provenAt []int64 // by offset, when a response first showed it stored; computed lazily
}

func (b *stepBuilder) buildSteps() []modelStep {
	lm := b.lm
	var steps []modelStep
	for i := range lm.submissions {
		steps = b.appendSteps(steps, int32(i))
	}
	for i := range lm.h.ops {
		op := &lm.h.ops[i]
		if op.Kind == Append || op.Outcome != Done {
			continue
		}
		s := modelStep{
			kind: stepExactEnd, op: Ref(i), offset: op.Offset, end: op.end(), values: lm.h.Values(Ref(i)),
			callTime: logicalTime(op.Call), returnTime: logicalTime(op.Return), position: op.end(),
		}
		if op.Kind == End {
			s.offset = s.end
		}
		if op.Kind == Read {
			s.kind, s.end, s.position = stepMinEnd, lm.provenEndOffset(Ref(i)), lm.roundUpToBatchEnd(lm.provenEndOffset(Ref(i)))
		}
		steps = append(steps, s)
	}
	for _, o := range lm.unobservedOffsets {
		steps = append(steps, modelStep{kind: stepAppend, op: noIndex, offset: o, end: o + 1, values: []uint64{0}, callTime: 0, returnTime: neverTime, position: o + 1})
	}
	return steps
}

// appendSteps adds the model steps for append n: one that stores its batch, and one for each
// response that showed the batch to be stored.
func (b *stepBuilder) appendSteps(steps []modelStep, n int32) []modelStep {
	lm := b.lm
	s := &lm.submissions[n]
	values := lm.contents[s.content].values
	offset, acked := lm.ackedOffset(n)
	if s.occurrence != noIndex && !acked {
		offset = lm.occurrences[s.occurrence].base
	}
	if acked || s.occurrence != noIndex {
		end := offset + int64(len(values))
		steps = append(steps, modelStep{
			kind: stepAppend, op: lm.storingAttempt(n), offset: offset, end: end, values: values,
			callTime: logicalTime(lm.calledAt(n)), returnTime: b.storedBy(n), position: end,
		})
	}
	for _, r := range s.attempts {
		op := &lm.h.ops[r]
		observed := modelStep{kind: stepMinEnd, op: r, callTime: logicalTime(op.Call), returnTime: logicalTime(op.Return)}
		switch {
		case op.Outcome == Done && len(s.attempts) > 1:
			observed.offset, observed.end, observed.values = op.Offset, op.end(), values
		case op.Outcome == Duplicate && s.occurrence != noIndex:
			observed.end = lm.provenEndOffset(r)
			observed.offset = observed.end
		case op.Outcome == Duplicate && !acked && len(lm.unobservedOffsets) == 0:
			observed.end = impossibleEnd
		default:
			continue
		}
		observed.position = observed.end
		steps = append(steps, observed)
	}
	return steps
}

// storedBy returns the latest time at which append n can have been stored. That is the time of its
// first successful response or, without one, of the first response of another operation that
// includes its records. If that response precedes the append's call, storedBy returns neverTime,
// and the search fails on the other operation.
func (b *stepBuilder) storedBy(n int32) int64 {
	lm := b.lm
	s := &lm.submissions[n]
	at := int64(neverTime)
	for _, r := range s.attempts {
		if op := &lm.h.ops[r]; op.Outcome == Done || op.Outcome == Duplicate {
			at = min(at, logicalTime(op.Return))
		}
	}
	if at != neverTime || s.occurrence == noIndex {
		return at
	}
	provenAt := b.firstProvenAt(lm.occurrences[s.occurrence].base)
	if provenAt > logicalTime(lm.calledAt(n)) {
		return provenAt
	}
	return neverTime
}

// firstProvenAt returns the time of the first response that proved offset to be stored.
func (b *stepBuilder) firstProvenAt(offset int64) int64 {
	lm := b.lm
	if b.provenAt == nil {
		b.provenAt = make([]int64, len(lm.values))
		known := int64(0)
		for seq, e := range lm.h.events() {
			if seq == 0 || e >= 0 {
				continue
			}
			for end := min(lm.provenEndOffset(^e), int64(len(lm.values))); known < end; known++ {
				b.provenAt[known] = 2 * int64(seq)
			}
		}
		for ; known < int64(len(lm.values)); known++ {
			b.provenAt[known] = neverTime
		}
	}
	return b.provenAt[offset]
}

func logicalTime(m Moment) int64 {
	if m == Forever {
		return neverTime
	}
	return 2 * m.Seq
}

// trimBelow compares the part of a step below offset from with the final log, and removes that part
// so that the search need not check it. A mismatch makes the step impossible.
func (lm *logMatch) trimBelow(s *modelStep, from int64) {
	switch {
	case s.kind == stepAppend || s.offset >= from:
		return
	case s.offset < 0:
		s.end = impossibleEnd
		return
	}
	below := s.values[:min(from-s.offset, int64(len(s.values)))]
	for i, v := range below {
		o := s.offset + int64(i)
		if lm.values[o] != 0 && lm.values[o] != v {
			s.end = impossibleEnd
		}
	}
	s.offset, s.values = s.offset+int64(len(below)), s.values[len(below):]
}

// logState is a state of the model: the batches appended in the current window, as a linked list
// with the newest first. States are immutable, so the orders that the search tries share their
// common prefix.
type logState struct {
	older  *logState
	end    int64
	values []uint64 // the newest batch, which ends at end
	hash   uint64
}

// newModel returns Porcupine's model of one window of the history, and a counter of the steps
// tried. After stepsMax tries every step fails, which ends the search.
func newModel(win *historyWindow, stepsMax int) (*int, porcupine.Model) {
	taken := new(int)
	return taken, porcupine.Model{
		Init: func() any { return &logState{end: win.from} },
		Step: func(state, input, _ any) (bool, any) {
			if *taken++; *taken > stepsMax {
				return false, state
			}
			return state.(*logState).apply(input.(*modelStep))
		},
		Equal: func(a, b any) bool { return a.(*logState).equal(b.(*logState)) },
		Hash:  func(state any) uint64 { return state.(*logState).hash },
	}
}

func (t *logState) apply(s *modelStep) (bool, any) {
	switch {
	case s.kind == stepAppend && t.end == s.offset:
		return true, &logState{older: t, end: s.end, values: s.values, hash: mixHash(t.hash, s.values[0])}
	case s.kind == stepExactEnd && t.end == s.end && t.contains(s.offset, s.values),
		s.kind == stepMinEnd && t.end >= s.end && t.contains(s.offset, s.values):
		return true, t
	}
	return false, t
}

// mixHash adds v to a hash of the log. The hash can be weak, because logState.equal resolves
// collisions.
func mixHash(hash, v uint64) uint64 { return bits.RotateLeft64((hash^v)*0x9E3779B97F4A7C15, 29) }

// contains reports whether the log holds the given values at offset. It compares only records
// appended in the current window; trimBelow has checked earlier ones.
func (t *logState) contains(offset int64, values []uint64) bool {
	for ; t.older != nil && t.end > offset; t = t.older {
		base := t.end - int64(len(t.values))
		for i, v := range t.values {
			at := base + int64(i) - offset
			if at < 0 || at >= int64(len(values)) || v == 0 || values[at] == 0 {
				continue
			}
			if values[at] != v {
				return false
			}
		}
	}
	return true
}

func (t *logState) equal(o *logState) bool {
	for ; t != o; t, o = t.older, o.older {
		if t == nil || o == nil || t.end != o.end || t.hash != o.hash || !slices.Equal(t.values, o.values) {
			return false
		}
	}
	return true
}
