package history

import (
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
)

// historyMutator injects one consistency violation into a correct history of client operations, so
// that a test can verify that the checkers detect it.
type historyMutator struct {
	*History
	lm  *appendLogMatcher
	rng *rand.Rand
}

func newMutator(t *testing.T, seed uint64) *historyMutator {
	t.Helper()
	gen := generateHistory(seed, 2+int(seed%5), 80)
	lm, err := newAppendLogMatcher(gen.h)
	if err != nil {
		t.Fatal(err)
	}
	return &historyMutator{History: gen.h, lm: lm, rng: rand.New(rand.NewPCG(seed, 5))}
}

// pickOp returns a random operation that satisfies the predicate, or noIndex and nil.
func (m *historyMutator) pickOp(match func(r OpRef, op *Op) bool) (OpRef, *Op) {
	var found []OpRef
	for i := range m.ops {
		if match(OpRef(i), &m.ops[i]) {
			found = append(found, OpRef(i))
		}
	}

	if found == nil {
		return noIndex, nil
	}

	r := found[m.rng.IntN(len(found))]
	return r, &m.ops[r]
}

// pickStoredBatch returns a random stored batch that satisfies the predicate, or nil.
func (m *historyMutator) pickStoredBatch(match func(o *storedBatchRange) bool) *storedBatchRange {
	var found []*storedBatchRange
	for i := range m.lm.storedBatches {
		if o := &m.lm.storedBatches[i]; match(o) {
			found = append(found, o)
		}
	}

	if found == nil {
		return nil
	}
	return found[m.rng.IntN(len(found))]
}

func (m *historyMutator) logEndOffset() int64 { return int64(len(m.lm.recordValueByOffset)) }

func (m *historyMutator) unusedValue() uint64 { return 1<<40 + m.rng.Uint64N(1<<40) }

// sentOnce reports whether no other append has the same records as r.
func (m *historyMutator) sentOnce(r OpRef) bool {
	s := &m.lm.appendsWithRetries[m.lm.appendIndexByOp[r]]
	return len(s.attempts) == 1 && len(m.lm.distinctBatches[s.distinctBatchIndex].appendIndexes) == 1
}

// isAckedAndInLog reports whether an append was sent once, was acknowledged, and is still in the
// log.
func (m *historyMutator) isAckedAndInLog(r OpRef, op *Op) bool {
	return op.Kind == Append && op.Outcome == Done && op.Offset >= m.logStart && m.sentOnce(r)
}

// endOffsetKnownBefore returns the end offset that the log must have reached by the given time,
// according to the responses received until then.
func (m *historyMutator) endOffsetKnownBefore(at EventTime) int64 {
	known := int64(0)
	for i := range m.ops {
		if m.ops[i].ReturnTime.Before(at) {
			known = max(known, m.lm.endOffsetImpliedByResponse(OpRef(i)))
		}
	}
	return known
}

func (m *historyMutator) addToLog(values ...uint64) { m.finalLog = append(m.finalLog, values...) }

func (m *historyMutator) valuesOf(o *storedBatchRange) []uint64 {
	return m.lm.distinctBatches[o.distinctBatchIndex].recordValues
}

func (m *historyMutator) firstAttempt(o *storedBatchRange) *Op {
	return &m.ops[m.lm.appendsWithRetries[o.appendIndex].attempts[0]]
}

func (m *historyMutator) setValues(op *Op, values []uint64) {
	op.valuesStart = len(m.allRecordValues)
	m.allRecordValues = append(m.allRecordValues, values...)
	op.valuesEnd = len(m.allRecordValues)
}

var realTimeOrderRules = []string{RuleAppendsReordered, RuleEndOffsetTooHigh, RuleReadBeforeAppend, RuleStaleEndOffset}

const runsPerMutation = 200

func TestCheckersDetectEachMutation(t *testing.T) {
	for _, p := range historyMutations {
		t.Run(p.name, func(t *testing.T) {
			t.Parallel()
			applied := 0
			for seed := uint64(0); applied < runsPerMutation; seed++ {
				if seed > 100*runsPerMutation {
					t.Fatalf("mutation applied to %d of %d histories, want %d", applied, seed, runsPerMutation)
				}

				m := newMutator(t, seed)
				if !p.apply(m) {
					continue
				}

				applied++
				var v *Violation
				if err := Check(m.History); !errors.As(err, &v) || !slices.Contains(p.rules, v.Rule) {
					t.Fatalf("seed %d: Check = %v, want a violation of one of %q", seed, err, p.rules)
				}

				err := checkLinearizable(t, m.History)
				if p.checkOnly == "" && (!errors.As(err, &v) || v.Rule != RuleLinearizability) {
					t.Fatalf("seed %d: CheckWithPorcupine = %v, want a linearizability violation (Check = %v)",
						seed, err, Check(m.History))
				}
			}
		})
	}
}
