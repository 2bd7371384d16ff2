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

// step is an operation in Porcupine's model.
type step struct {
	kind        stepKind
	op          Ref // none for the final log and for holes
	offset, end int64
	values      []uint64 // 0 is a wildcard
	call, ret   int64    // logical times (see logicalTime), or never
	position    int64    // the step belongs before any cut whose floor reaches this offset
}

// impossible is an end offset that no state satisfies. It makes a step fail.
const impossible = math.MaxInt64

// stepBuilder turns the operations of a history into the steps of Porcupine's model.
type stepBuilder struct {
	lm       *logMatch
	provenAt []int64 // cache for firstProvenAt
}

func (b *stepBuilder) steps() []step {
	lm := b.lm
	var steps []step
	for i := range lm.submissions {
		steps = b.appendSteps(steps, int32(i))
	}
	for i := range lm.h.ops {
		op := &lm.h.ops[i]
		if op.Kind == Append || op.Outcome != Done {
			continue
		}
		s := step{
			kind: stepExactEnd, op: Ref(i), offset: op.Offset, end: op.end(), values: lm.h.Values(Ref(i)),
			call: logicalTime(op.Call), ret: logicalTime(op.Return), position: op.end(),
		}
		if op.Kind == End {
			s.offset = s.end
		}
		if op.Kind == Read {
			s.kind, s.end, s.position = stepMinEnd, lm.provenEnd(Ref(i)), lm.roundUpToBatchEnd(lm.provenEnd(Ref(i)))
		}
		steps = append(steps, s)
	}
	for _, o := range lm.holes {
		steps = append(steps, step{kind: stepAppend, op: none, offset: o, end: o + 1, values: []uint64{0}, call: 0, ret: never, position: o + 1})
	}
	return steps
}

// appendSteps adds the step that stores submission n, and a step for what each of its responses
// observed.
func (b *stepBuilder) appendSteps(steps []step, n int32) []step {
	lm := b.lm
	s := &lm.submissions[n]
	values := lm.contents[s.content].values
	offset, acked := lm.ackedAt(n)
	if s.occurrence != none && !acked {
		offset = lm.occurrences[s.occurrence].base
	}
	if acked || s.occurrence != none {
		end := offset + int64(len(values))
		steps = append(steps, step{
			kind: stepAppend, op: lm.storingAttempt(n), offset: offset, end: end, values: values,
			call: logicalTime(lm.calledAt(n)), ret: b.storedBy(n), position: end,
		})
	}
	for _, r := range s.attempts {
		op := &lm.h.ops[r]
		observed := step{kind: stepMinEnd, op: r, call: logicalTime(op.Call), ret: logicalTime(op.Return)}
		switch {
		case op.Outcome == Done && len(s.attempts) > 1:
			observed.offset, observed.end, observed.values = op.Offset, op.end(), values
		case op.Outcome == Duplicate && s.occurrence != none:
			observed.end = lm.provenEnd(r)
			observed.offset = observed.end
		case op.Outcome == Duplicate && !acked && len(lm.holes) == 0:
			observed.end = impossible
		default:
			continue
		}
		observed.position = observed.end
		steps = append(steps, observed)
	}
	return steps
}

// storedBy returns the latest time at which a submission can have been stored: its first successful
// response or, without one, the first response of any operation that includes it. If that precedes
// the call, the search fails on the other operation.
func (b *stepBuilder) storedBy(n int32) int64 {
	lm := b.lm
	s := &lm.submissions[n]
	at := int64(never)
	for _, r := range s.attempts {
		if op := &lm.h.ops[r]; op.Outcome == Done || op.Outcome == Duplicate {
			at = min(at, logicalTime(op.Return))
		}
	}
	if at != never || s.occurrence == none {
		return at
	}
	provenAt := b.firstProvenAt(lm.occurrences[s.occurrence].base)
	if provenAt > logicalTime(lm.calledAt(n)) {
		return provenAt
	}
	return never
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
			for end := min(lm.provenEnd(^e), int64(len(lm.values))); known < end; known++ {
				b.provenAt[known] = 2 * int64(seq)
			}
		}
		for ; known < int64(len(lm.values)); known++ {
			b.provenAt[known] = never
		}
	}
	return b.provenAt[offset]
}

func logicalTime(m Moment) int64 {
	if m == Forever {
		return never
	}
	return 2 * m.Seq
}

// trimBelow compares the part of a step below offset from with the final log, and removes that part
// so that the search need not check it. A mismatch makes the step impossible.
func (lm *logMatch) trimBelow(s *step, from int64) {
	switch {
	case s.kind == stepAppend || s.offset >= from:
		return
	case s.offset < 0:
		s.end = impossible
		return
	}
	below := s.values[:min(from-s.offset, int64(len(s.values)))]
	for i, v := range below {
		o := s.offset + int64(i)
		if lm.values[o] != 0 && lm.values[o] != v {
			s.end = impossible
		}
	}
	s.offset, s.values = s.offset+int64(len(below)), s.values[len(below):]
}

// logState is a state of the model: the log above a window's floor, as a linked list with the
// newest batch first. States are immutable, so the orders that the search tries share their common
// prefix.
type logState struct {
	older  *logState
	end    int64
	values []uint64 // the newest batch, which ends at end
	hash   uint64
}

// newModel returns a counter of tried steps and Porcupine's model of a window. After stepsMax tries
// every step fails, which ends the search.
func newModel(win *window, stepsMax int) (*int, porcupine.Model) {
	taken := new(int)
	return taken, porcupine.Model{
		Init: func() any { return &logState{end: win.from} },
		Step: func(state, input, _ any) (bool, any) {
			if *taken++; *taken > stepsMax {
				return false, state
			}
			return state.(*logState).apply(input.(*step))
		},
		Equal: func(a, b any) bool { return a.(*logState).equal(b.(*logState)) },
		Hash:  func(state any) uint64 { return state.(*logState).hash },
	}
}

func (t *logState) apply(s *step) (bool, any) {
	switch {
	case s.kind == stepAppend && t.end == s.offset:
		return true, &logState{older: t, end: s.end, values: s.values, hash: mixHash(t.hash, s.values[0])}
	case s.kind == stepExactEnd && t.end == s.end && t.contains(s.offset, s.values),
		s.kind == stepMinEnd && t.end >= s.end && t.contains(s.offset, s.values):
		return true, t
	}
	return false, t
}

// mixHash only needs to distinguish most orders of one window; equal resolves collisions.
func mixHash(hash, v uint64) uint64 { return bits.RotateLeft64((hash^v)*0x9E3779B97F4A7C15, 29) }

// contains reports whether the log has values at offset. It compares only the part above the
// window's floor; trimBelow has checked the rest.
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
