package partition

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

func TestReplayAfterCrashIsDeterministic(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := newFixtureWithConfig(t, smallProducerSessionLimits, raftcore.Version2)
		var given [][]string // the outcomes of each entry
		for range rapid.IntRange(1, 15).Draw(t, "entries") {
			var payloads [][]byte
			for range rapid.IntRange(0, 4).Draw(t, "batches") {
				payloads = append(payloads, newRecordBatch(drawBatchParams(t)))
			}
			payloads = maybeAddProducerExpiry(t, w, maybeAddTruncation(t, w, payloads))
			now := rapid.SampledFrom([]int64{1, 2, sessionIdleMillisMax, 2 * sessionIdleMillisMax}).Draw(t, "time")
			given = append(given, formatOutcomes(w.applyRaftEntry(now, payloads...)))
		}

		before := dumpState(w.machine)
		kept := 0
		w.kv = w.kv.Crash(func(n int) int {
			kept = rapid.IntRange(0, n).Draw(t, "commits kept")
			return kept
		})
		w.reopenStateMachine()

		for i, want := range given[kept:] {
			if got := w.replayRaftEntry(raftcore.Index(1 + 2*(kept+i+1))); !slices.Equal(got, want) {
				t.Fatalf("replay of entry %d = %v, want %v as before the crash", kept+i, got, want)
			}
		}

		if after := dumpState(w.machine); !slices.Equal(before, after) {
			t.Fatalf("state after the replay = %v, want %v as before the crash", after, before)
		}
	})
}

// replayRaftEntry applies the log entry at index i again and returns its formatted outcomes.
func (w *fixture) replayRaftEntry(i raftcore.Index) []string {
	w.t.Helper()
	e, err := raftcore.DecodeEntry(w.raftEntryData[i])
	if err != nil {
		w.t.Fatalf("DecodeEntry(index %d): %v", i, err)
	}

	var b store.Batch
	outcomes := w.machine.Apply(raftcore.Position{Index: i, Term: w.raftTerm}, &e, &b)
	if err := w.kv.Commit(&b, false); err != nil {
		w.t.Fatalf("Commit: %v", err)
	}
	return formatOutcomes(outcomes)
}
