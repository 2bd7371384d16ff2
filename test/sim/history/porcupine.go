package history

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"sort"

	"github.com/anishathalye/porcupine"
)

// Defaults of PorcupineLimits.
const (
	defaultResponsesPerWindow = 20
	defaultSearchStepsMax     = 200_000
	printedFailingStepsMax    = 6
	// windowSizeMultiplierMax caps the size of a time window that is checked as one unit, as a
	// multiple of PorcupineLimits.ResponsesPerWindowMin. A window normally ends earlier, at a
	// moment when no operation is in flight.
	windowSizeMultiplierMax = 2
)

// PorcupineLimits bounds Porcupine's search. Zero values mean the defaults.
type PorcupineLimits struct {
	// ResponsesPerWindowMin is the minimum number of responses per window (default 20). The checker
	// splits the recorded operations into time windows and searches each separately.
	//
	// After this many responses, a window ends as soon as no operation is in flight. After twice as
	// many, it ends regardless. The window size does not affect which violations are found.
	ResponsesPerWindowMin int
	// SearchStepsMax limits how many steps the search may try in one time window (default 200,000).
	// If the search reaches the limit, it gives up and counts the window as undecided. The limit is
	// in steps, not seconds, so that runs are repeatable.
	//
	// Windows have needed up to 3,000 steps with 8 concurrent operations, and up to 20,000 with 16.
	// With 32, some stay undecided.
	SearchStepsMax int
}

func (l PorcupineLimits) orDefaults() PorcupineLimits {
	if l.ResponsesPerWindowMin <= 0 {
		l.ResponsesPerWindowMin = defaultResponsesPerWindow
	}
	if l.SearchStepsMax <= 0 {
		l.SearchStepsMax = defaultSearchStepsMax
	}
	return l
}

// PorcupineStats holds the statistics of one run of the Porcupine linearizability checker. The run
// splits the history of client operations into time windows, and searches each window for a valid
// order. A window is undecided if its search gave up at PorcupineLimits.SearchStepsMax.
type PorcupineStats struct {
	Windows            int // windows searched, including undecided ones
	UndecidedWindows   int
	Operations         int // operations in all windows together
	PeakConcurrentOps  int // highest number of concurrent operations
	MostStepsPerWindow int // most steps tried in one window
	UnobservedRecords  int // truncated records that no client observed; they match any value
	SkippedWindows     int // windows skipped after a violation
}

// CheckWithPorcupine checks linearizability with the Porcupine library. It searches for an order of
// the operations that explains all responses and produces the final log. It includes appends
// without a response, but ignores producer sequence numbers. It returns nil, a *Violation with
// RuleLinearizability, or an error that wraps ErrInvalidRecording.
//
// To keep the search small, it cuts the history into time windows and checks each separately:
//   - Each boundary between two windows has a "stored end". That is the end offset that the log is
//     known to have reached by then, according to the responses.
//   - An operation in flight at a boundary belongs to the earlier window only if its offsets are
//     below the stored end.
//   - The later window starts from the final log, cut off at the stored end.
//
// The windows cause no false violations, because each window has all appends between its two stored
// ends. They also hide no violations. If two operations in different windows contradict each other,
// the later operation needs an offset below the stored end, so its window fails.
func CheckWithPorcupine(h *History, limits PorcupineLimits) (PorcupineStats, error) {
	lm, err := newAppendLogMatcher(h)
	if err != nil {
		return PorcupineStats{}, err
	}

	limits = limits.orDefaults()
	ws := &porcupineWindowChecker{lm}
	windows := ws.buildWindows(limits.ResponsesPerWindowMin)
	stats := PorcupineStats{UnobservedRecords: len(lm.unobservedOffsets)}

	for i := range windows {
		v := ws.checkWindowLinearizable(&windows[i], limits.SearchStepsMax, &stats)
		if v != nil {
			stats.SkippedWindows = len(windows) - i - 1
			return stats, v
		}
	}

	return stats, nil
}

// windowBoundary is a point at which the history of operations is split into two time windows that
// are checked separately. Calls and responses have even logical times and boundaries have odd ones,
// so a boundary never coincides with a call or response.
type windowBoundary struct {
	logicalTime int64
	// storedEndOffset is the end offset that the log is known to have reached at logicalTime,
	// rounded up to the end of a batch.
	storedEndOffset int64
}

const infiniteTime = math.MaxInt64

// porcupineWindowChecker splits the recorded client operations into time windows, and runs the
// Porcupine linearizability checker on each window.
type porcupineWindowChecker struct{ lm *appendLogMatcher }

func (ws *porcupineWindowChecker) findWindowBoundaries(responses int) []windowBoundary {
	lm := ws.lm
	var cuts []windowBoundary
	storedEnd := int64(0)
	seen := 0
	inFlight := 0

	for seq, e := range lm.history.callsAndResponses() {
		switch {
		case seq == 0:
		case e >= 0:
			if lm.history.ops[e].ReturnTime != NoResponseTime {
				inFlight++
			}
		default:
			storedEnd = max(storedEnd, lm.roundUpToBatchEnd(lm.endOffsetImpliedByResponse(^e)))
			seen++
			inFlight--
			if seen >= responses && inFlight == 0 || seen >= windowSizeMultiplierMax*responses {
				cuts = append(cuts, windowBoundary{logicalTime: 2*int64(seq) + 1, storedEndOffset: storedEnd})
				seen = 0
			}
		}
	}

	return append(cuts, windowBoundary{logicalTime: infiniteTime, storedEndOffset: int64(len(lm.recordValueByOffset))})
}

// roundUpToBatchEnd rounds an end offset up to a batch boundary. Batches are atomic, so observing
// part of one proves that all of it is stored.
func (lm *appendLogMatcher) roundUpToBatchEnd(end int64) int64 {
	end = min(max(end, 0), int64(len(lm.recordValueByOffset)))
	if end > 0 && lm.storedBatchByOffset[end-1] != noIndex {
		return lm.storedBatches[lm.storedBatchByOffset[end-1]].endOffset
	}
	return end
}

type historyWindow struct {
	// startOffset and endOffset are the end offsets that the log is known to have reached when the
	// window begins and when it ends.
	startOffset, endOffset int64
	endTime                int64 // logical time at which the window ends
	steps                  []modelStep
}

func (ws *porcupineWindowChecker) buildWindows(responses int) []historyWindow {
	lm := ws.lm
	cuts := ws.findWindowBoundaries(responses)
	windows := make([]historyWindow, len(cuts))
	from := int64(0)
	for i, c := range cuts {
		windows[i] = historyWindow{startOffset: from, endOffset: c.storedEndOffset, endTime: c.logicalTime}
		from = c.storedEndOffset
	}

	builder := &modelStepBuilder{lm: lm}
	for _, s := range builder.buildSteps() {
		i := windowIndexOf(cuts, s)
		windows[i].steps = append(windows[i].steps, s)
	}

	for i := range windows {
		win := &windows[i]
		win.steps = append(win.steps, modelStep{
			kind:         stepCheckEndOffsetEquals,
			op:           noIndex,
			offset:       win.startOffset,
			endOffset:    win.endOffset,
			recordValues: lm.recordValueByOffset[win.startOffset:win.endOffset],
			callTime:     min(win.endTime, infiniteTime-1),
			returnTime:   infiniteTime,
		})
		for j := range win.steps {
			lm.checkAndTrimRecordsBelow(&win.steps[j], win.startOffset)
		}
	}

	return windows
}

// windowIndexOf returns the index of the time window in which step s is checked. cuts holds the
// boundaries between the windows.
//
// A step normally belongs to the window in which it returned. It belongs to an earlier window if it
// had already taken effect by then: it had been called, and the log was known to have reached
// s.offsetForChoosingWindow.
func windowIndexOf(cuts []windowBoundary, s modelStep) int {
	first := func(of func(c windowBoundary) bool) int {
		return min(sort.Search(len(cuts), func(i int) bool { return of(cuts[i]) }), len(cuts)-1)
	}
	returned := first(func(c windowBoundary) bool { return s.returnTime < c.logicalTime })
	called := first(func(c windowBoundary) bool { return s.callTime < c.logicalTime })
	within := first(func(c windowBoundary) bool { return s.offsetForChoosingWindow <= c.storedEndOffset })
	return min(returned, max(called, within))
}

// checkWindowLinearizable runs the Porcupine linearizability checker on the operations of one time
// window.
func (ws *porcupineWindowChecker) checkWindowLinearizable(
	win *historyWindow, stepsMax int, stats *PorcupineStats,
) *Violation {
	ops := make([]porcupine.Operation, len(win.steps))
	for i := range win.steps {
		s := &win.steps[i]
		ops[i] = porcupine.Operation{Input: s, Call: s.callTime, Return: s.returnTime}
	}

	taken, m := newPorcupineModel(win, stepsMax)
	ok := porcupine.CheckOperations(m, ops)
	stats.Windows++
	stats.Operations += len(ops) - 1
	stats.PeakConcurrentOps = max(stats.PeakConcurrentOps, maxConcurrency(win.steps))
	stats.MostStepsPerWindow = max(stats.MostStepsPerWindow, *taken)
	if ok {
		return nil
	}
	if *taken > stepsMax {
		stats.UndecidedWindows++
		return nil
	}

	_, retry := newPorcupineModel(win, stepsMax)
	_, info := porcupine.CheckOperationsVerbose(retry, ops, 0)
	return ws.describeFailure(win, info.PartialLinearizations())
}

// maxConcurrency returns the largest number of client operations that overlap in time.
func maxConcurrency(steps []modelStep) int {
	type change struct{ at, by int64 }
	var changes []change
	for _, s := range steps {
		if s.op != noIndex {
			changes = append(changes, change{s.callTime, 1}, change{s.returnTime, -1})
		}
	}

	slices.SortFunc(changes, func(a, b change) int { return cmp.Compare(a.at, b.at) })
	most := int64(0)
	n := int64(0)
	for _, c := range changes {
		n += c.by
		most = max(most, n)
	}
	return int(most)
}

// describeFailure returns a violation that describes the longest valid order of operations that the
// search found, and the operations that could not come next.
func (ws *porcupineWindowChecker) describeFailure(win *historyWindow, partial [][][]int) *Violation {
	var longest []int
	for _, order := range partial[0] {
		if len(order) > len(longest) {
			longest = order
		}
	}

	ordered := make([]bool, len(win.steps))
	end := win.startOffset
	for _, i := range longest {
		ordered[i] = true
		if win.steps[i].kind == stepAppend {
			end = win.steps[i].endOffset
		}
	}

	// first is the earliest return time of any step that the search could not order.
	first := int64(infiniteTime)
	for i, s := range win.steps {
		if !ordered[i] {
			first = min(first, s.returnTime)
		}
	}

	text, n := "", 0
	for i, s := range win.steps {
		if ordered[i] || s.callTime > first {
			continue
		}
		n++
		if n <= printedFailingStepsMax {
			text += "\n\t" + ws.stepText(&s)
		}
	}

	if n > printedFailingStepsMax {
		text += fmt.Sprintf("\n\tand %d more", n-printedFailingStepsMax)
	}

	return newViolation(RuleLinearizability,
		"of %d operations from offset %d on, %d have an order and bring the log to %d; none of these can be next:%s",
		len(win.steps)-1, win.startOffset, len(longest), end, text)
}

func (ws *porcupineWindowChecker) stepText(s *modelStep) string {
	switch {
	case s.op != noIndex:
		return ws.lm.history.Describe(s.op)
	case s.kind == stepAppend:
		return fmt.Sprintf("{an unobserved record at %d}", s.offset)
	default:
		return fmt.Sprintf("{the final log, which holds %s in [%d, %d)}",
			formatValues(s.recordValues), s.offset, s.endOffset)
	}
}
