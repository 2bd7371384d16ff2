package partition

import (
	"errors"
	"math"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
)

// smallProducerSessionLimits are low enough for tests to reach.
var smallProducerSessionLimits = Limits{Sessions: 4, SessionsMost: 8, Windows: 2}

// applyProducerExpiryIfDue applies a ProducerExpiry command if the leader would propose one now,
// and reports whether it did.
func (w *fixture) applyProducerExpiryIfDue(idleBefore raftcore.Offset) bool {
	w.t.Helper()
	f, ok := w.machine.BuildProducerExpiry(ExpiryInput{IdleBefore: idleBefore})
	if !ok {
		return false
	}
	if o := w.applyRaftEntry(1, f.Command().appendLegacy(nil)); o[0].Verdict != raftcore.Accepted {
		w.t.Fatalf("Apply(producer expiry %+v) = %v, want Accepted", f, o)
	}
	return true
}

// maybeAddProducerExpiry appends a ProducerExpiry command to payloads if the leader would propose
// one. Before that, it randomly upgrades the fixture to Version3, which the command requires.
func maybeAddProducerExpiry(t *rapid.T, w *fixture, payloads [][]byte) [][]byte {
	if rapid.IntRange(0, 4).Draw(t, "upgrade") == 0 {
		w.clusterVersion = raftcore.Version3
	}
	_, high := w.machine.Bounds()
	idleBefore := raftcore.Offset(rapid.Int64Range(0, int64(high)).Draw(t, "idle"))
	if f, ok := w.machine.BuildProducerExpiry(ExpiryInput{IdleBefore: idleBefore}); ok {
		payloads = append(payloads, f.Command().appendLegacy(nil))
	}
	return payloads
}

// appendFromNewProducers appends one record from each of count new producers, with IDs starting at
// first.
func (w *fixture) appendFromNewProducers(first int64, count int) {
	w.t.Helper()
	payloads := make([][]byte, count)
	for i := range payloads {
		payloads[i] = producerBatch(first+int64(i), 0, 1)
	}

	for _, o := range w.applyRaftEntry(1, payloads...) {
		if o.Verdict != raftcore.Accepted {
			w.t.Fatalf("Apply(batch from one of %d new producers) = %v, want Accepted", count, o.Verdict)
		}
	}
}

func TestRetryDeduplicatedWithManyProducers(t *testing.T) {
	w := newFixtureWithConfig(t, Limits{}, raftcore.Version3)
	expectOutcomes(t, w.applyRaftEntry(1, producerBatch(1, 0, 3)), "accepted 0")
	for first := int64(2); first < 3*legacySessionsMax; first += 1 << 12 {
		w.appendFromNewProducers(first, 1<<12)
		w.applyProducerExpiryIfDue(0) // no producer has been idle long enough
	}

	expectOutcomes(t, w.applyRaftEntry(1, producerBatch(1, 0, 3)), "duplicate 0")
	w.reopenStateMachine()
	expectOutcomes(t, w.applyRaftEntry(1, producerBatch(1, 0, 3)), "duplicate 0")
}

func TestExpiryEvictsOnlyIdleSessions(t *testing.T) {
	w := newFixtureWithConfig(t, smallProducerSessionLimits, raftcore.Version3)
	w.appendFromNewProducers(1, 4)
	if w.applyProducerExpiryIfDue(4) {
		t.Fatal("BuildProducerExpiry() = true within the session limit, want false")
	}

	w.appendFromNewProducers(5, 2)
	w.applyRaftEntry(1, producerBatch(1, 1, 1)) // producer 1 is now recent, so 2, 3 and 4 expire first
	if !w.applyProducerExpiryIfDue(3) {
		t.Fatal("BuildProducerExpiry() = false above the session limit, want true")
	}

	w.applyRaftEntry(1)
	w.reopenStateMachine()
	expectOutcomes(t,
		w.applyRaftEntry(1, producerBatch(1, 2, 1), producerBatch(2, 1, 1), producerBatch(3, 1, 1),
			producerBatch(4, 1, 1), producerBatch(5, 1, 1)),
		"accepted 7", "unknown producer -1", "unknown producer -1", "accepted 8", "accepted 9")
}

func TestExpiryKeepsProducerThatWritesAgain(t *testing.T) {
	w := newFixtureWithConfig(t, smallProducerSessionLimits, raftcore.Version3)
	w.appendFromNewProducers(1, 6)
	f, _ := w.machine.BuildProducerExpiry(ExpiryInput{IdleBefore: 6})
	expectOutcomes(t, w.applyRaftEntry(1, f.Command().appendLegacy(nil), producerBatch(1, 1, 1)), "accepted 2",
		"accepted 6")
	expectOutcomes(t, w.applyRaftEntry(1, producerBatch(1, 2, 1), producerBatch(2, 1, 1)), "accepted 7",
		"unknown producer -1")
}

func TestExpiryByAgeRequiresIdleProducer(t *testing.T) {
	w := newFixtureWithConfig(t, Limits{}, raftcore.Version3)
	w.applyRaftEntry(1000, producerBatch(1, 0, 1), producerBatch(2, 0, 1))
	w.applyRaftEntry(1001+sessionIdleMillisMax, nonIdempotentBatch(1))
	if w.applyProducerExpiryIfDue(3) {
		t.Fatal("BuildProducerExpiry() = true just after the idle timeout, want false so that expiries are batched")
	}

	// Advance the log's clock far enough for the two producer sessions to expire by age. Age alone
	// must not expire them, because the leader's clock may have jumped.
	w.applyRaftEntry(1001+sessionIdleMillisMax+sessionIdleMillisMax/limitOvershootDivisor, nonIdempotentBatch(1))
	if w.applyProducerExpiryIfDue(0) {
		t.Fatal("BuildProducerExpiry(0) = true, want false while the producers may still retry")
	}
	if !w.applyProducerExpiryIfDue(1) {
		t.Fatal("BuildProducerExpiry(1) = false for an old, idle producer, want true")
	}

	expectOutcomes(t, w.applyRaftEntry(1, producerBatch(1, 1, 1), producerBatch(2, 1, 1)), "unknown producer -1",
		"accepted 4")
}

func TestExpiryUsesConfiguredAge(t *testing.T) {
	w := newFixtureWithConfig(t, Limits{ExpiryMillis: 10_000}, raftcore.Version3)
	if got := w.machine.ProducerIdleMillis(0); got != 10_000 {
		t.Errorf("ProducerIdleMillis() = %d, want the expiry of 10000", got)
	}

	w.applyRaftEntry(1000, producerBatch(1, 0, 1))
	w.applyRaftEntry(20_000, producerBatch(2, 0, 1))
	w.applyProducerExpiryIfDue(2)

	outcomes := w.applyRaftEntry(20_001, producerBatch(1, 1, 1), producerBatch(2, 1, 1))
	expectOutcomes(t, outcomes, "unknown producer -1", "accepted 2")
}

func TestDuplicateDetectedAfterDedupWindowTrim(t *testing.T) {
	w := newFixtureWithConfig(t, smallProducerSessionLimits, raftcore.Version3)
	for id := range int64(3) {
		w.applyRaftEntry(1, producerBatch(id, 0, 1), producerBatch(id, 1, 2), producerBatch(id, 3, 1))
	}

	f, ok := w.machine.BuildProducerExpiry(ExpiryInput{IdleBefore: 8})
	if want := (ProducerExpiry{0, 8}); !ok || f != want {
		t.Fatalf("BuildProducerExpiry(8) = %+v, %v, want %+v", f, ok, want)
	}

	expectOutcomes(t,
		w.applyRaftEntry(1, f.Command().appendLegacy(nil), producerBatch(0, 0, 1), producerBatch(0, 1, 2),
			producerBatch(0, 3, 1),
			producerBatch(0, 4, 1), producerBatch(0, 3, 1), producerBatch(0, 1, 2), producerBatch(2, 1, 2)),
		"accepted 0", "duplicate -1", "duplicate -1", "duplicate 3", "accepted 12", "duplicate 3",
		"duplicate -1", "duplicate 9")

	w.applyRaftEntry(1)
	// Only two producer sessions still keep more than their last batch. Producer 0 was trimmed but
	// has written again. Producer 2 was too recent to be trimmed.
	if n := w.machine.producerSessions.dedupWindowSlab.allocatedCount(); n != 2 {
		t.Fatalf("%d dedup windows remain after the trim, want 2", n)
	}
	if f, ok := w.machine.BuildProducerExpiry(ExpiryInput{IdleBefore: 8}); ok {
		t.Fatalf("BuildProducerExpiry(8) after the trim = %+v, true, want false", f)
	}
}

func TestDedupWindowTrimSurvivesRestart(t *testing.T) {
	limits := Limits{Windows: 1}
	steady := newFixtureWithConfig(t, limits, raftcore.Version3)
	restarting := newFixtureWithConfig(t, limits, raftcore.Version3)
	for _, w := range []*fixture{steady, restarting} {
		for id := range int64(3 * sessionsSweptPerApplyMax) {
			w.applyRaftEntry(1, producerBatch(id, 0, 1), producerBatch(id, 1, 1))
		}
		w.applyProducerExpiryIfDue(w.machine.state.highWatermark)
	}

	for id := range int64(3 * sessionsSweptPerApplyMax) {
		restarting.reopenStateMachine()
		for _, w := range []*fixture{steady, restarting} {
			expectOutcomes(t, w.applyRaftEntry(1, producerBatch(id, 2, 1), producerBatch(id, 0, 1)),
				formatOutcomes([]raftcore.Outcome{
					{Offset: w.machine.state.highWatermark - 1},
					{Verdict: raftcore.Duplicate, Offset: -1},
				})...)
		}

		if got, want := dumpState(restarting.machine), dumpState(steady.machine); !slices.Equal(got, want) {
			t.Fatalf("after producer %d's batches, the restarted replica's state differs from the other replica's, "+
				"want them equal", id)
		}
	}
}

func TestRetryRejectedIfSessionMayHaveExpired(t *testing.T) {
	w := newFixtureWithConfig(t, smallProducerSessionLimits, raftcore.Version3)
	w.appendFromNewProducers(1, 6)
	w.applyProducerExpiryIfDue(6) // expires producers 1 and 2
	w.applyRaftEntry(1)
	expectOutcomes(t,
		w.applyRaftEntry(1, markAsRetry(producerBatch(1, 0, 1), 0), markAsRetry(producerBatch(70, 0, 1), 1),
			markAsRetry(producerBatch(71, 0, 1), 2), producerBatch(1, 0, 1)),
		"unknown producer -1", "unknown producer -1", "accepted 6", "accepted 7")

	higher := newRecordBatch(recordbatch.Producer{ID: 71, Epoch: 1}, 1)
	expectOutcomes(t,
		w.applyRaftEntry(1, markAsRetry(higher, 0), markAsRetry(higher, 0), markAsRetry(producerBatch(71, 1, 1), 0)),
		"accepted 8", "duplicate 8", "fenced -1")
	if c, err := w.readBatches(6, math.MaxInt); err != nil || !slices.Equal(baseOffsets(c), []int64{6, 7, 8}) {
		t.Fatalf("Read(offset 6) = batches at %v, %v, want [6 7 8]", baseOffsets(c), err)
	}
}

func TestSessionLimitRejectsNewProducers(t *testing.T) {
	w := newFixtureWithConfig(t, smallProducerSessionLimits, raftcore.Version3)
	w.appendFromNewProducers(1, smallProducerSessionLimits.SessionsMost)
	o := w.applyRaftEntry(1, producerBatch(70, 0, 1), nonIdempotentBatch(1), producerBatch(1, 1, 1),
		newRecordBatch(recordbatch.Producer{ID: 2, Epoch: 1}, 1))
	expectOutcomes(t, o, "refused -1", "accepted 8", "accepted 9", "accepted 10")
	if err, _ := o[0].Value.(error); !errors.Is(err, ErrTooManyProducers) {
		t.Fatalf("Apply(new producer above the session limit) = %v, want ErrTooManyProducers", err)
	}

	w.applyProducerExpiryIfDue(8)
	expectOutcomes(t, w.applyRaftEntry(1, producerBatch(70, 0, 1)), "accepted 11")
}

func TestExpiryRejectsInvalidCommands(t *testing.T) {
	w := newFixtureWithConfig(t, smallProducerSessionLimits, raftcore.Version3)
	w.appendFromNewProducers(1, 6)
	order := func(before, short raftcore.Offset) []byte {
		return ProducerExpiry{before, short}.Command().appendLegacy(nil)
	}
	expectOutcomes(t,
		w.applyRaftEntry(1, order(7, 7), order(3, 2), order(2, 3), order(2, 3), order(1, 1), order(1, 4), order(3, 2)),
		"invalid -1", "invalid -1", "accepted 2", "duplicate 2", "duplicate 2", "accepted 2", "invalid -1")
	expectOutcomes(t, w.applyRaftEntry(1, append(order(3, 3), 0)), "invalid -1")
}

func TestUpgradeToVersion3KeepsSessions(t *testing.T) {
	w := newFixture(t)
	w.applyRaftEntry(1, producerBatch(1, 0, 1), producerBatch(1, 1, 1), producerBatch(2, 0, 1))
	order := ProducerExpiry{2, 2}.Command().appendLegacy(nil)

	// Before cluster version 3, a ProducerExpiry command must be rejected as invalid, because older
	// builds reject it.
	expectOutcomes(t, w.applyRaftEntry(1, order), "invalid -1")
	w.clusterVersion = raftcore.Version3
	expectOutcomes(t,
		w.applyRaftEntry(1+2*sessionIdleMillisMax, producerBatch(1, 0, 1), producerBatch(1, 2, 1),
			producerBatch(2, 1, 1)), "duplicate 0", "accepted 3", "accepted 4")

	// A later entry of an older version must not downgrade the state machine.
	w.clusterVersion = raftcore.Version2
	expectOutcomes(t, w.applyRaftEntry(1+4*sessionIdleMillisMax, producerBatch(1, 3, 1), order), "accepted 5",
		"accepted 2")
}

func TestUpgradeRejectsRetryOfExpiredProducer(t *testing.T) {
	for name, after := range map[string][][]byte{
		"no producers remain":  nil,
		"one producer remains": {producerBatch(2, 0, 1)},
	} {
		w := newFixture(t)
		w.applyRaftEntry(1, producerBatch(1, 0, 1))
		w.applyRaftEntry(2+sessionIdleMillisMax, after...)
		w.clusterVersion = raftcore.Version3
		got := formatOutcomes(w.applyRaftEntry(2+sessionIdleMillisMax, markAsRetry(producerBatch(1, 0, 1), 0)))
		if got[0] != "unknown producer -1" {
			t.Errorf("%s: Apply(retry from an expired producer) = %v, want unknown producer", name, got)
		}
	}
}

// retryingProducer is the test's record of a producer that keeps resending its first batch.
type retryingProducer struct {
	firstAttemptOffset raftcore.Offset // high watermark at the first attempt
	timesAccepted      int
}

func TestProducerExpiryNeverCausesDuplicates(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		steady := newFixtureWithConfig(t, smallProducerSessionLimits, raftcore.Version3)
		restarting := newFixtureWithConfig(t, smallProducerSessionLimits, raftcore.Version3)
		senders := map[int64]*retryingProducer{}
		for range rapid.IntRange(1, 40).Draw(t, "entries") {
			_, high := steady.machine.Bounds()
			var payloads [][]byte
			var ids []int64
			for range rapid.IntRange(0, 4).Draw(t, "batches") {
				id := rapid.Int64Range(0, 30).Draw(t, "producer")
				payload := producerBatch(id, 0, 1)
				if s := senders[id]; s == nil {
					senders[id] = &retryingProducer{firstAttemptOffset: high}
				} else {
					payload = markAsRetry(payload, rapid.Custom(func(t *rapid.T) raftcore.Offset {
						return raftcore.Offset(rapid.Int64Range(0, int64(s.firstAttemptOffset)).Draw(t, "offset"))
						// A real leader may mark a retry with a lower offset than that of the first
						// attempt, but never a higher one.
					}).Draw(t, "since"))
				}

				payloads = append(payloads, payload)
				ids = append(ids, id)
			}

			f, ok := steady.machine.BuildProducerExpiry(ExpiryInput{IdleBefore: raftcore.Offset(
				rapid.Int64Range(0, int64(high)).Draw(t, "idle"))})
			if ok {
				payloads = append(payloads, f.Command().appendLegacy(nil))
			}
			if rapid.Bool().Draw(t, "restart") {
				restarting.reopenStateMachine()
			}

			outcomes := steady.applyRaftEntry(1, payloads...)
			got := formatOutcomes(restarting.applyRaftEntry(1, payloads...))
			want := formatOutcomes(outcomes)
			if !slices.Equal(got, want) {
				t.Fatalf("Apply() on the restarted replica = %v, want %v as without restarts", got, want)
			}

			for i, id := range ids {
				if outcomes[i].Verdict == raftcore.Accepted {
					senders[id].timesAccepted++
				}
				if senders[id].timesAccepted > 1 {
					t.Fatalf("retry from producer %d was stored again at offset %d, want it stored at most once",
						id, outcomes[i].Offset)
				}
			}
		}

		if got, want := dumpState(restarting.machine), dumpState(steady.machine); !slices.Equal(got, want) {
			t.Fatalf("state of the restarted replica = %v, want %v as without restarts", got, want)
		}
	})
}
