package history

import (
	"errors"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/anishathalye/porcupine"
)

// perturbHistory makes random changes to a recorded history of client operations. The changed
// history may or may not be linearizable.
func perturbHistory(h *History, rng *rand.Rand) {
	for i := range h.ops {
		h.ops[i].LogStart = 0 // the Porcupine model ignores log starts
	}

	for range 1 + rng.IntN(3) {
		switch rng.IntN(6) {
		case 0, 1:
			shiftEndOffset(h, rng)
		case 2, 3, 4:
			delayEvent(h, 1+rng.Int64N(h.lastEventTime.Seq-1), 1+rng.Int64N(12))
		case 5:
			dropResponse(h, rng)
		}
	}
}

func shiftEndOffset(h *History, rng *rand.Rand) {
	var ends []*Op
	for i := range h.ops {
		if h.ops[i].returnedExactEndOffset() {
			ends = append(ends, &h.ops[i])
		}
	}

	if ends == nil {
		return
	}

	op := ends[rng.IntN(len(ends))]
	if op.Kind == GetOffsets {
		op.HighWatermark = max(0, op.HighWatermark+rng.Int64N(7)-3)
	}
	if op.Kind == ReadToEnd && op.valuesEnd > op.valuesStart {
		op.valuesEnd--
	}
}

// delayEvent moves the call or response at position seq later in the history, by up to `events`
// positions. A call never moves past its own response.
func delayEvent(h *History, seq, events int64) {
	for ; events > 0 && seq < h.lastEventTime.Seq; events-- {
		swapWithNextEvent(h, seq)
		seq++
	}
}

// swapWithNextEvent exchanges the call or response at position seq in the history with the one that
// follows it.
func swapWithNextEvent(h *History, seq int64) {
	events := h.callsAndResponses()
	a, b := events[seq], events[seq+1]
	if a == ^b || a >= 0 && b >= 0 {
		return // a call must stay before its response, and calls must keep their order
	}

	moment := func(e OpRef) *EventTime {
		if e < 0 {
			return &h.ops[^e].ReturnTime
		}
		return &h.ops[e].CallTime
	}
	moment(a).Seq, moment(b).Seq = seq+1, seq
}

func dropResponse(h *History, rng *rand.Rand) {
	op := &h.ops[rng.IntN(len(h.ops))]
	if op.Kind != Append || op.Outcome != Done {
		return
	}

	droppedSeq := op.ReturnTime.Seq
	op.Outcome = Unknown
	op.ReturnTime = NoResponseTime
	for i := range h.ops {
		for _, m := range []*EventTime{&h.ops[i].CallTime, &h.ops[i].ReturnTime} {
			if *m != NoResponseTime && m.Seq > droppedSeq {
				m.Seq--
			}
		}
	}

	h.lastEventTime.Seq--
}

// isDetectableByPorcupine reports whether err is a violation that Porcupine's model covers too.
func isDetectableByPorcupine(err error) bool {
	var v *Violation
	return errors.As(err, &v) && v.Rule != RuleSequenceOutOfOrder && v.Rule != RuleSequenceGap
}

func TestCheckersAgreeOnPerturbedHistories(t *testing.T) {
	good, bad := 0, 0
	for seed := range uint64(1500) {
		rng := rand.New(rand.NewPCG(seed, 9))
		h := generateHistory(seed, 2+int(seed%6), 60).h
		perturbHistory(h, rng)
		err := Check(h)
		if errors.Is(err, ErrInvalidRecording) {
			t.Fatalf("seed %d: Check(perturbed history) = %v, want nil or a violation", seed, err)
		}

		for _, answers := range []int{1, 4, 16, 1000} {
			stats, other := CheckWithPorcupine(h, PorcupineLimits{ResponsesPerWindowMin: answers})
			if stats.UndecidedWindows > 0 {
				t.Fatalf("seed %d: CheckWithPorcupine stats = %+v, want no undecided windows", seed, stats)
			}
			if isDetectableByPorcupine(err) != (other != nil) {
				t.Fatalf("seed %d, %d responses per window: Check = %v, CheckWithPorcupine = %v, want them to agree",
					seed, answers, err, other)
			}
		}

		if isDetectableByPorcupine(err) {
			bad++
		} else {
			good++
		}
	}

	if good < 400 || bad < 400 {
		t.Errorf("generated %d linearizable and %d non-linearizable histories, want at least 400 each", good, bad)
	}
	t.Logf("%d good, %d bad", good, bad)
}

// checkWithNaiveModel checks linearizability with a naive model of the partition. For an append
// without a response, this model tries every possible position. The real checkers, Check and
// CheckWithPorcupine, look up the position in the final log instead.
func checkWithNaiveModel(h *History, stepsMax int) (ok, decided bool) {
	var ops []porcupine.Operation
	for i := range h.ops {
		op := &h.ops[i]
		if op.Outcome == Failed || op.Kind != Append && op.Outcome == Unknown {
			continue
		}

		ops = append(ops, porcupine.Operation{
			Input:  OpRef(i),
			Call:   2 * op.CallTime.Seq,
			Return: logicalTime(op.ReturnTime),
		})
	}

	// Add a read of the final log after all responses. An unanswered append may never have been
	// stored. Porcupine can order such an append after this read, where no other operation observes
	// it.
	ops = append(ops, porcupine.Operation{
		Input:  OpRef(noIndex),
		Call:   2*h.lastEventTime.Seq + 1,
		Return: infiniteTime - 1,
	})

	taken := 0
	ok = porcupine.CheckOperations(porcupine.Model{
		Init: func() any { return []uint64(nil) },
		Step: func(state, input, _ any) (bool, any) {
			taken++
			if taken > stepsMax {
				return false, state
			}
			return applyNaiveModelStep(h, state.([]uint64), input.(OpRef))
		},
		Equal: func(a, b any) bool { return slices.Equal(a.([]uint64), b.([]uint64)) },
		Hash: func(state any) uint64 {
			var hash uint64
			for _, v := range state.([]uint64) {
				hash = mixHash(hash, v)
			}
			return hash
		},
	}, ops)
	return ok, taken <= stepsMax
}

func applyNaiveModelStep(h *History, log []uint64, r OpRef) (bool, any) {
	if r == noIndex {
		return slices.Equal(log, h.finalLog), log
	}

	op := &h.ops[r]
	values := h.ValuesOfOp(r)
	high := int64(len(log))
	switch op.Kind {
	case Append:
		base := high
		if at := slices.Index(log, values[0]); at >= 0 && op.Producer.ID != 0 {
			base = int64(at)
		}
		if op.Outcome == Done && op.Offset != base {
			return false, log
		}
		if base < high {
			return true, log
		}
		return true, slices.Concat(log, values)
	case GetOffsets:
		return op.HighWatermark == high, log
	default:
		end := op.Offset + int64(len(values))
		if len(values) == 0 {
			return op.Kind == Read || op.Offset == high, log
		}
		return end <= high && slices.Equal(log[op.Offset:end], values) && (op.Kind == Read || end == high), log
	}
}

func TestCheckAgreesWithReferenceModel(t *testing.T) {
	good, bad, undecided := 0, 0, 0
	for seed := range uint64(1200) {
		h := newGenerator(seed, 2+int(seed%3), false).generateOps(24).h
		if seed%4 > 0 {
			perturbHistory(h, rand.New(rand.NewPCG(seed, 11)))
		}

		err := Check(h)
		ok, decided := checkWithNaiveModel(h, 100_000)
		switch {
		case !decided:
			undecided++
		case isDetectableByPorcupine(err) == ok:
			t.Fatalf("seed %d: Check = %v, reference model accepts = %v, want them to agree", seed, err, ok)
		case ok:
			good++
		default:
			bad++
		}
	}

	if good < 300 || bad < 300 || undecided > 60 {
		t.Errorf("reference model accepted %d histories, rejected %d and left %d undecided, want at least 300, "+
			"at least 300 and at most 60", good, bad, undecided)
	}
	t.Logf("%d good, %d bad, %d undecided", good, bad, undecided)
}
