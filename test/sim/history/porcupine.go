package history

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"sort"

	"github.com/anishathalye/porcupine"
)

// Defaults of Limits.
const (
	defaultWindowResponses = 20
	defaultSearchStepsMax  = 200_000
	blockedStepsShownMax   = 6
	// If operations are always in flight, a window ends after this multiple of
	// Limits.WindowAnswers.
	busyWindowFactor = 2
)

// Limits bounds Porcupine's search. Zero values mean the defaults.
type Limits struct {
	// WindowAnswers is the minimum number of responses in a window, the part of a history that is
	// searched at a time (default 20). A window ends at the next moment with no operation in
	// flight, or after twice as many responses. Window size does not affect which violations are
	// found.
	WindowAnswers int
	// SearchStepsMax is the number of tried steps after which a window counts as undecided (default
	// 200,000). A window has needed up to 3,000 with 8 concurrent operations and up to 20,000 with
	// 16; with 32, some stay undecided. The limit is in steps, not seconds, so that runs are
	// repeatable.
	SearchStepsMax int
}

func (l Limits) orDefaults() Limits {
	if l.WindowAnswers <= 0 {
		l.WindowAnswers = defaultWindowResponses
	}
	if l.SearchStepsMax <= 0 {
		l.SearchStepsMax = defaultSearchStepsMax
	}
	return l
}

// SearchStats holds the statistics of a Porcupine run. A window of the history is undecided, and
// not known to be correct, if its search reached the step limit.
type SearchStats struct {
	Windows      int // windows searched, including undecided ones
	Undecided    int
	Operations   int // total over all windows
	AtOnceMax    int // most concurrent operations
	StepsMax     int // most steps tried in one window
	WildRecords  int // unobserved records below the log start, which match any value
	NeverStarted int // windows skipped after a violation
}

// Porcupine searches each window of a history for an order of its operations that explains all
// responses and ends in the final log. Appends without a response are included, but producer
// sequences are not modeled. It returns nil, a *Violation with RuleOrder, or an error that wraps
// ErrMisuse.
//
// A history can be cut into windows at any moment. The highest offset proven to be stored before a
// cut is the cut's floor. An operation that returned before the cut belongs to the earlier window,
// and one called after it to the later window. An operation in flight belongs to the earlier window
// exactly if it lies within the floor. The next window starts from the final log up to the floor.
//
// A correct history passes, because each window contains what lies between two floors. No violation
// is missed: if two operations contradict each other across a cut, the later one needs a position
// below the floor.
func Porcupine(h *History, limits Limits) (SearchStats, error) {
	lm, err := newLogMatch(h)
	if err != nil {
		return SearchStats{}, err
	}
	limits = limits.orDefaults()
	ws := &windowSearch{lm}
	windows := ws.buildWindows(limits.WindowAnswers)
	cover := SearchStats{WildRecords: len(lm.unobservedOffsets)}
	for i := range windows {
		v := ws.search(&windows[i], limits.SearchStepsMax, &cover)
		if v != nil {
			cover.NeverStarted = len(windows) - i - 1
			return cover, v
		}
	}
	return cover, nil
}

// windowCut is the boundary between two windows of the history. Its logical time is odd, so it
// falls between two events.
type windowCut struct {
	time      int64
	storedEnd int64 // highest offset known to be stored before the cut, rounded up to a batch end
}

const neverTime = math.MaxInt64

// windowSearch cuts a history into windows and runs Porcupine on each.
type windowSearch struct{ lm *logMatch }

func (ws *windowSearch) findCuts(responses int) []windowCut {
	lm := ws.lm
	var cuts []windowCut
	floor, seen, inFlight := int64(0), 0, 0
	for seq, e := range lm.h.events() {
		switch {
		case seq == 0:
		case e >= 0:
			if lm.h.ops[e].Return != Forever {
				inFlight++
			}
		default:
			floor = max(floor, lm.roundUpToBatchEnd(lm.provenEndOffset(^e)))
			seen++
			inFlight--
			if seen >= responses && inFlight == 0 || seen >= busyWindowFactor*responses {
				cuts = append(cuts, windowCut{time: 2*int64(seq) + 1, storedEnd: floor})
				seen = 0
			}
		}
	}
	return append(cuts, windowCut{time: neverTime, storedEnd: int64(len(lm.values))})
}

// roundUpToBatchEnd rounds an end offset up to a batch boundary. Batches are atomic, so observing
// part of one proves that all of it is stored.
func (lm *logMatch) roundUpToBatchEnd(end int64) int64 {
	end = min(max(end, 0), int64(len(lm.values)))
	if end > 0 && lm.occurrenceAt[end-1] != noIndex {
		return lm.occurrences[lm.occurrenceAt[end-1]].end
	}
	return end
}

type historyWindow struct {
	from, to int64 // log end offsets known at the start and at the end of the window
	end      int64 // logical time at which the window ends
	steps    []modelStep
}

func (ws *windowSearch) buildWindows(responses int) []historyWindow {
	lm := ws.lm
	cuts := ws.findCuts(responses)
	windows := make([]historyWindow, len(cuts))
	from := int64(0)
	for i, c := range cuts {
		windows[i] = historyWindow{from: from, to: c.storedEnd, end: c.time}
		from = c.storedEnd
	}
	builder := &stepBuilder{lm: lm}
	for _, s := range builder.buildSteps() {
		i := windowOf(cuts, s)
		windows[i].steps = append(windows[i].steps, s)
	}
	for i := range windows {
		win := &windows[i]
		win.steps = append(win.steps, modelStep{
			kind: stepExactEnd, op: noIndex, offset: win.from, end: win.to, values: lm.values[win.from:win.to], callTime: min(win.end, neverTime-1), returnTime: neverTime,
		})
		for j := range win.steps {
			lm.trimBelow(&win.steps[j], win.from)
		}
	}
	return windows
}

// windowOf returns the index of the window that step s belongs to. That is the first window by
// whose end s has returned, or has been called and its position is known to be stored.
func windowOf(cuts []windowCut, s modelStep) int {
	first := func(of func(c windowCut) bool) int {
		return min(sort.Search(len(cuts), func(i int) bool { return of(cuts[i]) }), len(cuts)-1)
	}
	returned := first(func(c windowCut) bool { return s.returnTime < c.time })
	called := first(func(c windowCut) bool { return s.callTime < c.time })
	within := first(func(c windowCut) bool { return s.position <= c.storedEnd })
	return min(returned, max(called, within))
}

// search runs Porcupine on one window.
func (ws *windowSearch) search(win *historyWindow, stepsMax int, cover *SearchStats) *Violation {
	ops := make([]porcupine.Operation, len(win.steps))
	for i := range win.steps {
		s := &win.steps[i]
		ops[i] = porcupine.Operation{Input: s, Call: s.callTime, Return: s.returnTime}
	}
	taken, m := newModel(win, stepsMax)
	ok := porcupine.CheckOperations(m, ops)
	cover.Windows++
	cover.Operations += len(ops) - 1
	cover.AtOnceMax = max(cover.AtOnceMax, maxConcurrency(win.steps))
	cover.StepsMax = max(cover.StepsMax, *taken)
	if ok {
		return nil
	}
	if *taken > stepsMax {
		cover.Undecided++
		return nil
	}
	_, retry := newModel(win, stepsMax)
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
	most, n := int64(0), int64(0)
	for _, c := range changes {
		n += c.by
		most = max(most, n)
	}
	return int(most)
}

// describeFailure returns a violation that describes the longest valid order of operations that the
// search found, and the operations that could not come next.
func (ws *windowSearch) describeFailure(win *historyWindow, partial [][][]int) *Violation {
	var longest []int
	for _, order := range partial[0] {
		if len(order) > len(longest) {
			longest = order
		}
	}
	ordered := make([]bool, len(win.steps))
	end := win.from
	for _, i := range longest {
		ordered[i] = true
		if win.steps[i].kind == stepAppend {
			end = win.steps[i].end
		}
	}
	first := int64(neverTime) // earliest return time among the steps not yet ordered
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
		if n++; n <= blockedStepsShownMax {
			text += "\n\t" + ws.stepText(&s)
		}
	}
	if n > blockedStepsShownMax {
		text += fmt.Sprintf("\n\tand %d more", n-blockedStepsShownMax)
	}
	return newViolation(RuleOrder, "of %d operations from offset %d on, %d have an order and bring the log to %d; none of these can be next:%s",
		len(win.steps)-1, win.from, len(longest), end, text)
}

func (ws *windowSearch) stepText(s *modelStep) string {
	switch {
	case s.op != noIndex:
		return ws.lm.h.Describe(s.op)
	case s.kind == stepAppend:
		return fmt.Sprintf("{an unobserved record at %d}", s.offset)
	default:
		return fmt.Sprintf("{the final log, which holds %s in [%d, %d)}", valuesText(s.values), s.offset, s.end)
	}
}
