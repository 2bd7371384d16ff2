package history

import (
	"math"
	"math/bits"
	"slices"

	"github.com/anishathalye/porcupine"
)

// stepKind is what a modelStep does to the modeled log: append to it or check it.
type stepKind uint8

const (
	// stepAppend appends the step's records. The step's offset must equal the log's end offset.
	stepAppend stepKind = iota
	// stepCheckEndOffsetEquals checks that the log ends exactly at the step's endOffset, and holds
	// the step's recordValues at the step's offset.
	stepCheckEndOffsetEquals
	// stepCheckEndOffsetAtLeast checks that the log has reached at least the step's endOffset, and
	// holds the step's recordValues at the step's offset.
	stepCheckEndOffsetAtLeast
)

// modelStep is one operation in the sequential model of a partition that the Porcupine
// linearizability checker uses.
type modelStep struct {
	kind stepKind
	// op is the client operation behind this step. It is noIndex for a step that checks the final
	// log, or that appends a record which no client observed.
	op                   OpRef
	offset, endOffset    int64
	recordValues         []uint64 // a value of 0 matches any record
	callTime, returnTime int64    // results of logicalTime; infiniteTime if there is no response
	// offsetForChoosingWindow decides in which time window this step is checked. The step counts as
	// having taken effect once the log is known to have reached this offset (see windowIndexOf).
	offsetForChoosingWindow int64
}

// unreachableEndOffset is an end offset that the log never reaches, so a step with this end always
// fails.
const unreachableEndOffset = math.MaxInt64

// modelStepBuilder converts recorded client operations into the steps that the Porcupine
// linearizability checker tries to order.
type modelStepBuilder struct {
	lm *appendLogMatcher
	// For each offset, the time of the first response that showed it as stored; computed lazily.
	observedTimeByOffset []int64
}

func (b *modelStepBuilder) buildSteps() []modelStep {
	lm := b.lm
	var steps []modelStep
	for i := range lm.appendsWithRetries {
		steps = b.addStepsForAppend(steps, int32(i))
	}

	for i := range lm.history.ops {
		op := &lm.history.ops[i]
		if op.Kind == Append || op.Outcome != Done {
			continue
		}

		s := modelStep{
			kind:                    stepCheckEndOffsetEquals,
			op:                      OpRef(i),
			offset:                  op.Offset,
			endOffset:               op.endOffset(),
			recordValues:            lm.history.ValuesOfOp(OpRef(i)),
			callTime:                logicalTime(op.CallTime),
			returnTime:              logicalTime(op.ReturnTime),
			offsetForChoosingWindow: op.endOffset(),
		}

		if op.Kind == GetOffsets {
			s.offset = s.endOffset
		}

		if op.Kind == Read {
			s.kind, s.endOffset, s.offsetForChoosingWindow =
				stepCheckEndOffsetAtLeast, lm.endOffsetImpliedByResponse(OpRef(i)),
				lm.roundUpToBatchEnd(lm.endOffsetImpliedByResponse(OpRef(i)))
		}
		steps = append(steps, s)
	}

	for _, o := range lm.unobservedOffsets {
		steps = append(steps, modelStep{
			kind:                    stepAppend,
			op:                      noIndex,
			offset:                  o,
			endOffset:               o + 1,
			recordValues:            []uint64{0},
			callTime:                0,
			returnTime:              infiniteTime,
			offsetForChoosingWindow: o + 1,
		})
	}

	return steps
}

// addStepsForAppend adds the steps that represent append lm.appendsWithRetries[n] in the Porcupine
// model. One step stores the batch, if it was acknowledged or is in the log. Each attempt that was
// acknowledged or reported as a duplicate may add a step that checks that the batch was in the log
// by then.
func (b *modelStepBuilder) addStepsForAppend(steps []modelStep, n int32) []modelStep {
	lm := b.lm
	s := &lm.appendsWithRetries[n]
	values := lm.distinctBatches[s.distinctBatchIndex].recordValues
	offset, acked := lm.ackedOffset(n)
	if s.storedBatchIndex != noIndex && !acked {
		offset = lm.storedBatches[s.storedBatchIndex].baseOffset
	}

	if acked || s.storedBatchIndex != noIndex {
		end := offset + int64(len(values))
		steps = append(steps, modelStep{
			kind:                    stepAppend,
			op:                      lm.firstPossiblyStoredAttempt(n),
			offset:                  offset,
			endOffset:               end,
			recordValues:            values,
			callTime:                logicalTime(lm.earliestStoreTime(n)),
			returnTime:              b.latestStoreTime(n),
			offsetForChoosingWindow: end,
		})
	}

	for _, r := range s.attempts {
		op := &lm.history.ops[r]
		observed := modelStep{
			kind:       stepCheckEndOffsetAtLeast,
			op:         r,
			callTime:   logicalTime(op.CallTime),
			returnTime: logicalTime(op.ReturnTime),
		}

		switch {
		case op.Outcome == Done && len(s.attempts) > 1:
			observed.offset, observed.endOffset, observed.recordValues = op.Offset, op.endOffset(), values
		case op.Outcome == Duplicate && s.storedBatchIndex != noIndex:
			observed.endOffset = lm.endOffsetImpliedByResponse(r)
			observed.offset = observed.endOffset
		case op.Outcome == Duplicate && !acked && len(lm.unobservedOffsets) == 0:
			observed.endOffset = unreachableEndOffset
		default:
			continue
		}

		observed.offsetForChoosingWindow = observed.endOffset
		steps = append(steps, observed)
	}

	return steps
}

// latestStoreTime returns the latest time at which append lm.appendsWithRetries[n] can have been
// stored. Normally that is the time of its first successful response. Without such a response, it
// is the time at which another operation first saw the records.
//
// If that operation saw the records before the append was even called, the result is infiniteTime.
// The linearizability check then fails on that operation.
func (b *modelStepBuilder) latestStoreTime(n int32) int64 {
	lm := b.lm
	s := &lm.appendsWithRetries[n]
	at := int64(infiniteTime)
	for _, r := range s.attempts {
		if op := &lm.history.ops[r]; op.Outcome == Done || op.Outcome == Duplicate {
			at = min(at, logicalTime(op.ReturnTime))
		}
	}

	if at != infiniteTime || s.storedBatchIndex == noIndex {
		return at
	}

	provenAt := b.firstObservedTime(lm.storedBatches[s.storedBatchIndex].baseOffset)
	if provenAt > logicalTime(lm.earliestStoreTime(n)) {
		return provenAt
	}
	return infiniteTime
}

// firstObservedTime returns the time of the first response that showed that the given offset was
// stored.
func (b *modelStepBuilder) firstObservedTime(offset int64) int64 {
	lm := b.lm
	if b.observedTimeByOffset == nil {
		b.observedTimeByOffset = make([]int64, len(lm.recordValueByOffset))
		known := int64(0)
		for seq, e := range lm.history.callsAndResponses() {
			if seq == 0 || e >= 0 {
				continue
			}
			for end := min(lm.endOffsetImpliedByResponse(^e),
				int64(len(lm.recordValueByOffset))); known < end; known++ {
				b.observedTimeByOffset[known] = 2 * int64(seq)
			}
		}

		for ; known < int64(len(lm.recordValueByOffset)); known++ {
			b.observedTimeByOffset[known] = infiniteTime
		}
	}
	return b.observedTimeByOffset[offset]
}

func logicalTime(m EventTime) int64 {
	if m == NoResponseTime {
		return infiniteTime
	}
	return 2 * m.Seq
}

// checkAndTrimRecordsBelow checks the records of step s that lie below offset `from`, and then
// removes them from s, so that the linearizability search need not check them. It compares those
// records with the final log. If they differ, it changes s so that s always fails.
func (lm *appendLogMatcher) checkAndTrimRecordsBelow(s *modelStep, from int64) {
	switch {
	case s.kind == stepAppend || s.offset >= from:
		return
	case s.offset < 0:
		s.endOffset = unreachableEndOffset
		return
	}

	below := s.recordValues[:min(from-s.offset, int64(len(s.recordValues)))]
	for i, v := range below {
		o := s.offset + int64(i)
		if lm.recordValueByOffset[o] != 0 && lm.recordValueByOffset[o] != v {
			s.endOffset = unreachableEndOffset
		}
	}

	s.offset = s.offset + int64(len(below))
	s.recordValues = s.recordValues[len(below):]
}

// logState is the partition's log as the Porcupine linearizability search sees it: the batches
// appended so far in the current time window. It is an immutable linked list, newest first, so that
// states can share older batches.
type logState struct {
	previous        *logState
	endOffset       int64
	lastBatchValues []uint64 // the newest batch, which ends at endOffset
	hash            uint64
}

// newPorcupineModel returns the partition model with which the Porcupine linearizability checker
// searches one time window. It also returns a counter of the steps that the search has tried. After
// stepsMax tries, the model rejects every step, which ends the search.
func newPorcupineModel(win *historyWindow, stepsMax int) (*int, porcupine.Model) {
	taken := new(int)
	return taken, porcupine.Model{
		Init: func() any { return &logState{endOffset: win.startOffset} },
		Step: func(state, input, _ any) (bool, any) {
			*taken++
			if *taken > stepsMax {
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
	case s.kind == stepAppend && t.endOffset == s.offset:
		return true, &logState{
			previous:        t,
			endOffset:       s.endOffset,
			lastBatchValues: s.recordValues,
			hash:            mixHash(t.hash, s.recordValues[0]),
		}
	case s.kind == stepCheckEndOffsetEquals && t.endOffset == s.endOffset && t.contains(s.offset, s.recordValues),
		s.kind == stepCheckEndOffsetAtLeast && t.endOffset >= s.endOffset && t.contains(s.offset, s.recordValues):
		return true, t
	}
	return false, t
}

// mixHash adds v to a hash of the log. The hash can be weak, because logState.equal resolves
// collisions.
func mixHash(hash, v uint64) uint64 { return bits.RotateLeft64((hash^v)*0x9E3779B97F4A7C15, 29) }

// contains reports whether the log holds the given values, starting at offset. It compares only the
// records appended in the current time window. checkAndTrimRecordsBelow has already checked the
// older records.
func (t *logState) contains(offset int64, values []uint64) bool {
	for ; t.previous != nil && t.endOffset > offset; t = t.previous {
		base := t.endOffset - int64(len(t.lastBatchValues))
		for i, v := range t.lastBatchValues {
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
	for ; t != o; t, o = t.previous, o.previous {
		if t == nil || o == nil || t.endOffset != o.endOffset || t.hash != o.hash ||
			!slices.Equal(t.lastBatchValues, o.lastBatchValues) {
			return false
		}
	}
	return true
}
