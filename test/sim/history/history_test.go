package history

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// expectViolation checks that both checkers reject h: Check must report a violation of the given
// rule, and CheckWithPorcupine must report any violation. If rule is empty, both must accept h.
func expectViolation(t *testing.T, h *History, rule string) {
	t.Helper()
	err := Check(h)
	var v *Violation
	if rule == "" && err != nil || rule != "" && (!errors.As(err, &v) || v.Rule != rule) {
		t.Errorf("Check = %v, want a violation of %q (empty means none)", err, rule)
	}
	if err := checkLinearizable(t, h); (err != nil) != (rule != "") {
		t.Errorf("CheckWithPorcupine = %v, want a violation: %t (rule %q)", err, rule != "", rule)
	}
}

func TestSimultaneousEventsKeepOrder(t *testing.T) {
	for _, ackFirst := range []bool{true, false} {
		t.Run(fmt.Sprintf("ackFirst=%v", ackFirst), func(t *testing.T) {
			h := new(History)
			append1 := h.RecordAppend(10, 1, Producer{}, []uint64{7})
			var end OpRef
			if ackFirst {
				h.RecordAck(append1, 20, 0)
				end = h.RecordOffsetsRequest(20, 2)
			} else {
				end = h.RecordOffsetsRequest(20, 2)
				h.RecordAck(append1, 20, 0)
			}

			h.RecordOffsetsResponse(end, 20, 0, 0)
			h.SetFinalLog(0, []uint64{7})
			if ackFirst {
				expectViolation(t, h, RuleStaleEndOffset)
			} else {
				expectViolation(t, h, "")
			}
		})
	}
}

func TestCheckAcceptsEmptyHistory(t *testing.T) {
	h := new(History)
	h.SetFinalLog(0, nil)
	expectViolation(t, h, "")
}

func TestCheckDetectsLostAckedAppend(t *testing.T) {
	h := new(History)
	h.RecordAck(h.RecordAppend(0, 1, Producer{}, []uint64{1, 2}), 1, 0)
	h.SetFinalLog(0, nil)
	expectViolation(t, h, RuleLostRecord)
}

func TestCheckRejectsOutOfRangeOffsets(t *testing.T) {
	for _, offset := range []int64{-1, -5, 1, math.MaxInt64, math.MinInt64} {
		h := new(History)
		h.RecordAck(h.RecordAppend(0, 1, Producer{}, []uint64{1, 2}), 1, 0)
		h.RecordAck(h.RecordAppend(2, 1, Producer{}, []uint64{3, 4}), 3, offset)
		h.SetFinalLog(0, []uint64{1, 2, 3, 4})
		expectViolation(t, h, RuleWrongOffset)
	}

	for high, rule := range map[int64]string{
		-1:            RuleInvalidLogStart,
		math.MinInt64: RuleInvalidLogStart,
		math.MaxInt64: RuleLostRecord,
	} {
		h := new(History)
		h.RecordOffsetsResponse(h.RecordOffsetsRequest(0, 1), 1, 0, high)
		h.SetFinalLog(0, nil)
		expectViolation(t, h, rule)
	}
}

func TestIdempotentRetryStoresOnlyOnce(t *testing.T) {
	for id, rule := range map[int64]string{0: "", 5: RuleStoredTwice} {
		h := new(History)
		p := Producer{ID: id}
		h.RecordAppend(0, 1, p, []uint64{1, 2})
		h.RecordAck(h.RecordAppend(1, 1, p, []uint64{1, 2}), 2, 2)
		h.SetFinalLog(0, []uint64{1, 2, 1, 2})
		expectViolation(t, h, rule)
	}
}

func TestCheckAllowsStoredBatchAfterFailedRetry(t *testing.T) {
	for _, earlier := range []bool{true, false} {
		h := new(History)
		p := Producer{ID: 1}
		if earlier {
			h.RecordAppend(0, 1, p, []uint64{1})
		}

		h.RecordFailure(h.RecordAppend(1, 1, p, []uint64{1}), 2)
		h.SetFinalLog(0, []uint64{1})
		if earlier {
			expectViolation(t, h, "")
		} else {
			expectViolation(t, h, RuleFailedAppendStored)
		}
	}
}

func TestAppendTakesEffectOnlyAfterItIsSent(t *testing.T) {
	for _, called := range []bool{true, false} {
		h := new(History)
		end := h.RecordOffsetsRequest(0, 1)
		if called {
			h.RecordAppend(5, 2, Producer{}, []uint64{1})
			h.RecordOffsetsResponse(end, 6, 0, 1)
			expectViolation(t, withFinalLog(h, 0, 1), "")
		} else {
			h.RecordOffsetsResponse(end, 6, 0, 1)
			h.RecordAppend(7, 2, Producer{}, []uint64{1})
			expectViolation(t, withFinalLog(h, 0, 1), RuleEndOffsetTooHigh)
		}
	}
}

func TestAckedAppendPrecedesLaterAppends(t *testing.T) {
	h := new(History)
	h.RecordAck(h.RecordAppend(0, 1, Producer{}, []uint64{1, 2}), 1, 1)
	h.RecordAck(h.RecordAppend(2, 2, Producer{}, []uint64{3}), 3, 0)
	expectViolation(t, withFinalLog(h, 0, 3, 1, 2), RuleAppendsReordered)
}

func TestReadCannotReturnFutureAppend(t *testing.T) {
	h := new(History)
	h.RecordReadResponse(h.RecordRead(0, 1, 0), 1, []uint64{1})
	h.RecordAppend(2, 2, Producer{}, []uint64{1, 2})
	expectViolation(t, withFinalLog(h, 0, 1, 2), RuleReadBeforeAppend)
}

func TestEndOffsetIncludesRecordsAlreadyRead(t *testing.T) {
	for high, rule := range map[int64]string{2: "", 1: RuleStaleEndOffset} {
		h := new(History)
		h.RecordAppend(0, 1, Producer{}, []uint64{1})
		h.RecordAppend(1, 1, Producer{}, []uint64{2})
		h.RecordReadResponse(h.RecordRead(2, 2, 0), 3, []uint64{1, 2})
		h.RecordReadResponse(h.RecordRead(4, 2, 0), 5, []uint64{1}) // a lagging replica
		h.RecordReadResponse(h.RecordRead(6, 2, 1), 7, nil)
		h.RecordOffsetsResponse(h.RecordOffsetsRequest(8, 3), 9, 0, high)
		expectViolation(t, withFinalLog(h, 0, 1, 2), rule)
	}
}

func withFinalLog(h *History, start int64, values ...uint64) *History {
	h.SetFinalLog(start, values)
	return h
}

func TestNewEpochRestartsSequence(t *testing.T) {
	h := new(History)
	h.RecordAck(h.RecordAppend(0, 1, Producer{ID: 9}, []uint64{1, 2}), 1, 0)
	h.RecordAck(h.RecordAppend(2, 1, Producer{ID: 9, Sequence: 2}, []uint64{3}), 3, 2)
	h.RecordAck(h.RecordAppend(4, 1, Producer{ID: 9, Epoch: 1}, []uint64{4}), 5, 3)
	expectViolation(t, withFinalLog(h, 0, 1, 2, 3, 4), "")
}

func TestCheckIgnoresUnseenTruncatedOffsets(t *testing.T) {
	h := new(History)
	p := Producer{ID: 3}
	h.RecordAck(h.RecordAppend(0, 1, p, []uint64{1}), 1, 0)

	// This append gets no response. It may be stored at offsets 1 and 2, which are truncated before
	// any client reads them.
	h.RecordAppend(2, 1, Producer{ID: 3, Sequence: 1}, []uint64{2, 3})
	h.RecordAck(h.RecordAppend(4, 1, Producer{ID: 3, Sequence: 3}, []uint64{4}), 5, 3)
	h.RecordOffsetsResponse(h.RecordOffsetsRequest(6, 1), 7, 2, 4)
	h.RecordDuplicate(h.RecordAppend(8, 1, Producer{ID: 3, Sequence: 1}, []uint64{2, 3}), 9)
	expectViolation(t, withFinalLog(h, 3, 4), "")
}

func TestCheckAcceptsPartlyTruncatedBatch(t *testing.T) {
	h := new(History)
	h.RecordAppend(0, 1, Producer{}, []uint64{1, 2, 3})
	h.RecordAck(h.RecordAppend(2, 1, Producer{}, []uint64{4}), 3, 3)
	expectViolation(t, withFinalLog(h, 2, 3, 4), "")
	expectViolation(t, withFinalLog(h, 1, 3, 4), RuleWrongOffset)
}

func TestCheckDetectsConflictBelowLogStart(t *testing.T) {
	h := new(History)
	h.RecordAck(h.RecordAppend(0, 1, Producer{}, []uint64{1}), 1, 0)
	h.RecordAppend(2, 1, Producer{}, []uint64{2})
	h.RecordReadResponse(h.RecordRead(3, 2, 0), 4, []uint64{2})
	expectViolation(t, withFinalLog(h, 1), RuleChangedRecord)
	if err := Check(h); err == nil || !strings.Contains(err.Error(), "told to {client 1") {
		t.Errorf("Check = %v, want a violation that names client 1, whose acknowledged record changed", err)
	}
}

func TestOutOfRangeReadChecksEndOffset(t *testing.T) {
	for high, rule := range map[int64]string{1: "", 0: RuleStaleEndOffset} {
		h := new(History)
		h.RecordAck(h.RecordAppend(0, 1, Producer{}, []uint64{1}), 1, 0)
		h.RecordOffsetsResponse(h.RecordReadToEnd(2, 1, 8), 3, 0, high)
		expectViolation(t, withFinalLog(h, 0, 1), rule)
	}
}

func TestViolationDescribesOperations(t *testing.T) {
	h := new(History)
	h.RecordAck(h.RecordAppend(100, 1, Producer{ID: 4, Epoch: 2}, []uint64{71, 72}), 250, 0)
	h.RecordOffsetsResponse(h.RecordOffsetsRequest(300, 6), 350, 0, 0)
	h.SetFinalLog(0, []uint64{71, 72})

	_, searched := CheckWithPorcupine(h, PorcupineLimits{})
	for _, err := range []error{Check(h), searched} {
		for _, want := range []string{"client 6 asks for the end at 300ns #3", "told [0, 0) at 350ns #4"} {
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("checker returned %v, want a violation containing %q", err, want)
			}
		}
	}

	want := "{client 1 appends [71 72] as producer 4 epoch 2 sequence 0 at 100ns #1, " +
		"acknowledged as [0, 2) at 250ns #2}"
	if err := Check(h); !strings.Contains(err.Error(), want) {
		t.Errorf("Check = %v, want a violation containing %q", err, want)
	}
}

func TestCheckersRejectMisrecordedHistory(t *testing.T) {
	log := []uint64{1}
	for name, record := range map[string]func(h *History){
		"no log":         func(h *History) { h.hasFinalLog = false },
		"negative start": func(h *History) { h.SetFinalLog(-1, nil) },
		"empty append":   func(h *History) { h.RecordAppend(0, 1, Producer{}, nil) },
		"negative read":  func(h *History) { h.RecordRead(0, 1, -1) },
		"time runs back": func(h *History) {
			h.RecordOffsetsRequest(5, 1)
			h.RecordOffsetsRequest(4, 1)
		},
		"answered twice": func(h *History) {
			r := h.RecordOffsetsRequest(0, 1)
			h.RecordOffsetsResponse(r, 1, 0, 0)
			h.RecordOffsetsResponse(r, 2, 0, 0)
		},
		"end acknowledged": func(h *History) { h.RecordAck(h.RecordOffsetsRequest(0, 1), 1, 0) },
		"append with bound": func(h *History) {
			h.RecordOffsetsResponse(h.RecordAppend(0, 1, Producer{}, []uint64{2}), 1, 0, 0)
		},
		"zero value":  func(h *History) { h.RecordAppend(0, 1, Producer{}, []uint64{0}) },
		"value twice": func(h *History) { h.RecordAppend(0, 1, Producer{}, []uint64{2, 2}) },
		"value in two batches": func(h *History) {
			h.RecordAppend(0, 1, Producer{}, []uint64{2, 3})
			h.RecordAppend(0, 1, Producer{}, []uint64{2, 4})
		},
		"one sequence, two batches": func(h *History) {
			h.RecordAppend(0, 1, Producer{ID: 1}, []uint64{2})
			h.RecordAppend(0, 1, Producer{ID: 1}, []uint64{3})
		},
	} {
		t.Run(name, func(t *testing.T) {
			h := new(History)
			h.SetFinalLog(0, log)
			record(h)
			if err := Check(h); !errors.Is(err, ErrInvalidRecording) {
				t.Errorf("Check = %v, want ErrInvalidRecording", err)
			}
			if _, err := CheckWithPorcupine(h, PorcupineLimits{}); !errors.Is(err, ErrInvalidRecording) {
				t.Errorf("CheckWithPorcupine = %v, want ErrInvalidRecording", err)
			}
		})
	}
}

func TestPorcupineStepLimitIsNotViolation(t *testing.T) {
	h := generateHistory(1, 4, 300).h
	stats, err := CheckWithPorcupine(h, PorcupineLimits{SearchStepsMax: 40})
	if err != nil {
		t.Fatal(err)
	}
	if stats.Windows < 2 || stats.UndecidedWindows == 0 {
		t.Errorf("CheckWithPorcupine(SearchStepsMax 40) = %+v, want at least 2 windows, some undecided", stats)
	}

	full, err := CheckWithPorcupine(h, PorcupineLimits{})
	if err != nil || full.UndecidedWindows != 0 || full.Windows != stats.Windows || full.MostStepsPerWindow <= 40 {
		t.Errorf("CheckWithPorcupine(default limits) = %+v, %v, want %d windows, none undecided, "+
			"and MostStepsPerWindow above 40", full, err, stats.Windows)
	}
}

func TestPorcupineCountsSkippedWindows(t *testing.T) {
	h := generateHistory(3, 4, 600).h
	whole, err := CheckWithPorcupine(h, PorcupineLimits{ResponsesPerWindowMin: 20})
	if err != nil {
		t.Fatal(err)
	}

	i := 0
	for h.ops[i].Kind != GetOffsets || h.ops[i].Outcome != Done {
		i++
	}

	h.ops[i].HighWatermark = math.MaxInt64
	stats, err := CheckWithPorcupine(h, PorcupineLimits{ResponsesPerWindowMin: 20})
	if err == nil || stats.Windows+stats.SkippedWindows != whole.Windows || stats.SkippedWindows == 0 {
		t.Errorf("CheckWithPorcupine(corrupted history) = %+v, %v, want a violation, some skipped windows, "+
			"and the window total of %+v", stats, err, whole)
	}
}
