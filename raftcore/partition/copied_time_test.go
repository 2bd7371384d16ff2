package partition

import (
	"testing"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

func copiedAppend(batch []byte, base raftcore.Offset, millis int64) Command {
	return NewAppend(batch, AppendOptions{KeepOffsets: true, BaseOffset: base, AppendTimeMillis: millis})
}

// TestCopiedTimesAreKeptInOrder checks that a copied time is kept unless it is earlier than the
// previous batch or later than the log time, also after a restart and after all rows are deleted.
func TestCopiedTimesAreKeptInOrder(t *testing.T) {
	w := newFixtureWithConfig(t, Limits{}, raftcore.Version12)
	one := nonIdempotentBatch(1)
	for offset, c := range []struct {
		command         Command
		entryTime, want int64
	}{
		{copiedAppend(one, 0, 100), 1000, 100},
		{copiedAppend(one, 1, 200), 1001, 200},
		{copiedAppend(one, 2, 150), 1002, 200},
		{Skip{From: 3, To: 4, AppendTimeMillis: 250}.Command(), 1003, 250},
		{copiedAppend(one, 4, 300), 1004, 300},
		{copiedAppend(one, 5, 9000), 1500, 1500},
		{copiedAppend(one, 6, 1501), 2000, 1501},
		{NewAppend(one, AppendOptions{}), 3000, 3000},
		{copiedAppend(one, 8, 2000), 4000, 3010},
	} {
		w.applyRaftEntry(c.entryTime, c.command.AppendTo(nil))
		got, _, err := withView(w, func(v store.View) (int64, bool, error) {
			return AppendTimeAtOffset(v, testKeyPrefix, w.readRaftEntry, raftcore.Offset(offset))
		})
		if err != nil || got != c.want {
			t.Errorf("AppendTimeAtOffset(%d) = %d, %v, want %d", offset, got, err, c.want)
		}

		truncation, _, err := withView(w, func(v store.View) (Truncation, bool, error) {
			return NewTruncationToOffset(v, testKeyPrefix, raftcore.Offset(offset+1))
		})
		if err != nil {
			t.Fatal(err)
		}

		w.applyRaftEntry(c.entryTime+10, truncation.Command().AppendTo(nil))
		w.reopenStateMachine()
	}
}

func TestCopiedTimeRequirements(t *testing.T) {
	one := nonIdempotentBatch(1)
	w := newFixtureWithConfig(t, Limits{}, raftcore.Version11)
	got := w.applyInOneEntry(copiedAppend(one, 0, 100), Skip{To: 5, AppendTimeMillis: 100}.Command())
	expectOutcomes(t, got, "invalid -1", "invalid -1")

	w = newFixtureWithConfig(t, Limits{}, raftcore.Version12)
	got = w.applyInOneEntry(NewAppend(one, AppendOptions{AppendTimeMillis: 100}), copiedAppend(one, 0, -1))
	expectOutcomes(t, got, "invalid -1", "invalid -1")
}

// TestCopiedRetryBeyondDedupWindow checks that a restore can resend any batch that it has in flight.
func TestCopiedRetryBeyondDedupWindow(t *testing.T) {
	w := newFixtureWithConfig(t, Limits{}, raftcore.Version12)
	nth := func(i int32) Command { return copiedAppend(producerBatch(7, i, 1), raftcore.Offset(10*i), 100) }
	for i := range int32(3 * dedupWindowBatches) {
		w.applyInOneEntry(nth(i))
	}
	expectOutcomes(t, w.applyInOneEntry(nth(0), nth(1), nth(16)), "duplicate 0", "duplicate 10", "sequence gap -1")
}
