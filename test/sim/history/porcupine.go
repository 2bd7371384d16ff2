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
	// A window that is never idle is cut at this multiple of WindowAnswers.
	busyWindowFactor = 2
)

// Limits bounds Porcupine's search. Zero values mean the defaults.
type Limits struct {
	// WindowAnswers is the minimum number of responses in a window (default 20). The window ends at
	// the next moment with no operation in flight, or after twice as many responses. The position
	// of the cut does not affect which violations are found.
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

// Coverage holds the statistics of a Porcupine run. Undecided windows are not known to be correct.
type Coverage struct {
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
func Porcupine(h *History, limits Limits) (Coverage, error) {
	lm, err := newLogMatch(h)
	if err != nil {
		return Coverage{}, err
	}
	limits = limits.orDefaults()
	ws := &windowSearch{lm}
	windows := ws.windows(limits.WindowAnswers)
	cover := Coverage{WildRecords: len(lm.holes)}
	for i := range windows {
		v := ws.search(&windows[i], limits.SearchStepsMax, &cover)
		if v != nil {
			cover.NeverStarted = len(windows) - i - 1
			return cover, v
		}
	}
	return cover, nil
}

// cut is the end of a window. Its time is an odd logical time, which falls between two events.
type cut struct {
	time  int64
	floor int64 // highest offset proven before the cut, rounded up to a batch end
}

const never = math.MaxInt64

// windowSearch cuts a history into windows and runs Porcupine on each.
type windowSearch struct{ lm *logMatch }

func (ws *windowSearch) cuts(responses int) []cut {
	lm := ws.lm
	var cuts []cut
	floor, seen, inFlight := int64(0), 0, 0
	for seq, e := range lm.h.events() {
		switch {
		case seq == 0:
		case e >= 0:
			if lm.h.ops[e].Return != Forever {
				inFlight++
			}
		default:
			floor = max(floor, lm.roundUpToBatchEnd(lm.provenEnd(^e)))
			seen++
			inFlight--
			if seen >= responses && inFlight == 0 || seen >= busyWindowFactor*responses {
				cuts = append(cuts, cut{time: 2*int64(seq) + 1, floor: floor})
				seen = 0
			}
		}
	}
	return append(cuts, cut{time: never, floor: int64(len(lm.values))})
}

// roundUpToBatchEnd rounds an end offset up to a batch boundary. Batches are atomic, so observing
// part of one proves that all of it is stored.
func (lm *logMatch) roundUpToBatchEnd(end int64) int64 {
	end = min(max(end, 0), int64(len(lm.values)))
	if end > 0 && lm.occurrenceAt[end-1] != none {
		return lm.occurrences[lm.occurrenceAt[end-1]].end
	}
	return end
}

type window struct {
	from, to int64 // floors of the previous cut and of this window's cut
	end      int64 // logical time of the cut
	steps    []step
}

func (ws *windowSearch) windows(responses int) []window {
	lm := ws.lm
	cuts := ws.cuts(responses)
	windows := make([]window, len(cuts))
	from := int64(0)
	for i, c := range cuts {
		windows[i] = window{from: from, to: c.floor, end: c.time}
		from = c.floor
	}
	builder := &stepBuilder{lm: lm}
	for _, s := range builder.steps() {
		i := windowOf(cuts, s)
		windows[i].steps = append(windows[i].steps, s)
	}
	for i := range windows {
		win := &windows[i]
		win.steps = append(win.steps, step{
			kind: stepExactEnd, op: none, offset: win.from, end: win.to, values: lm.values[win.from:win.to], call: min(win.end, never-1), ret: never,
		})
		for j := range win.steps {
			lm.trimBelow(&win.steps[j], win.from)
		}
	}
	return windows
}

// windowOf returns the first window by whose cut the step has returned, or has been called and lies
// within the floor.
func windowOf(cuts []cut, s step) int {
	first := func(of func(c cut) bool) int {
		return min(sort.Search(len(cuts), func(i int) bool { return of(cuts[i]) }), len(cuts)-1)
	}
	returned := first(func(c cut) bool { return s.ret < c.time })
	called := first(func(c cut) bool { return s.call < c.time })
	within := first(func(c cut) bool { return s.position <= c.floor })
	return min(returned, max(called, within))
}

// search runs Porcupine on one window.
func (ws *windowSearch) search(win *window, stepsMax int, cover *Coverage) *Violation {
	ops := make([]porcupine.Operation, len(win.steps))
	for i := range win.steps {
		s := &win.steps[i]
		ops[i] = porcupine.Operation{Input: s, Call: s.call, Return: s.ret}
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
	return ws.explain(win, info.PartialLinearizations())
}

// maxConcurrency returns the largest number of overlapping steps, ignoring holes and the final-log
// step.
func maxConcurrency(steps []step) int {
	type change struct{ at, by int64 }
	var changes []change
	for _, s := range steps {
		if s.op != none {
			changes = append(changes, change{s.call, 1}, change{s.ret, -1})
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

// explain describes the longest valid order and the operations that could not come next.
func (ws *windowSearch) explain(win *window, partial [][][]int) *Violation {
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
	first := int64(never) // the next step must be called before this earliest remaining return
	for i, s := range win.steps {
		if !ordered[i] {
			first = min(first, s.ret)
		}
	}
	text, n := "", 0
	for i, s := range win.steps {
		if ordered[i] || s.call > first {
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

func (ws *windowSearch) stepText(s *step) string {
	switch {
	case s.op != none:
		return ws.lm.h.Describe(s.op)
	case s.kind == stepAppend:
		return fmt.Sprintf("{an unobserved record at %d}", s.offset)
	default:
		return fmt.Sprintf("{the final log, which holds %s in [%d, %d)}", valuesText(s.values), s.offset, s.end)
	}
}
