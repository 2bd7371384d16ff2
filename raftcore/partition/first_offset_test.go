package partition

import (
	"errors"
	"slices"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// newFixtureAtOffset returns an empty partition that starts at the given offset.
func newFixtureAtOffset(t testingT, first raftcore.Offset) *fixture {
	w := newFixtureWithConfig(t, smallProducerSessionLimits, raftcore.Version4)
	var b store.Batch
	PutInitialState(&b, testKeyPrefix, first)
	if err := w.kv.Commit(&b, true); err != nil {
		w.t.Fatalf("Commit: %v", err)
	}
	w.reopenStateMachine()
	return w
}

func TestFirstOffsetAppliesToAllReads(t *testing.T) {
	const first = 1000
	w := newFixtureAtOffset(t, first)
	empty := func() {
		t.Helper()
		v := w.newStoreView()
		defer v.Close()

		start, high := w.machine.Bounds()
		if start != first || high != first || w.machine.Bytes() != 0 || w.machine.Discarded() != 0 {
			t.Errorf("empty partition has bounds [%d, %d) and %d bytes, want both bounds %d, "+
				"0 bytes and no discarded entries", start, high, w.machine.Bytes(), first)
		}
		if o, err := LoadOldestRecord(v, testKeyPrefix, w.readRaftEntry); err != nil || o.Offset != first ||
			o.Index != 0 {
			t.Errorf("LoadOldestRecord(empty partition) = %+v, %v, want offset %d and index 0", o, err, first)
		}
		if o, err := OffsetAtAppendTime(v, testKeyPrefix, w.readRaftEntry, nil, 5); err != nil || o != first {
			t.Errorf("OffsetAtAppendTime(empty partition) = %d, %v, want %d", o, err, first)
		}
		if _, ok, err := FindByTimestamp(v, testKeyPrefix, w.readRaftEntry, nil, 0); ok || err != nil {
			t.Errorf("FindByTimestamp(empty partition) = %v, %v, want false, nil", ok, err)
		}
		if _, ok, err := FindMaxTimestamp(v, testKeyPrefix, w.readRaftEntry, nil); ok || err != nil {
			t.Errorf("FindMaxTimestamp(empty partition) = %v, %v, want false, nil", ok, err)
		}
		if last, end, err := LeaderEpochEndOffset(v, testKeyPrefix, w.readRaftEntry, 9); last != 0 || end != first ||
			err != nil {
			t.Errorf("LeaderEpochEndOffset(9) = epoch %d, offset %d, %v, want 0, %d", last, end, err, first)
		}
		if _, ok, err := NewTruncationToOffset(v, testKeyPrefix, first); ok || err != nil {
			t.Errorf("NewTruncationToOffset(log start) = %v, %v, want false, nil", ok, err)
		}
	}

	empty()
	if c, err := w.readBatches(first, 100); err != nil || len(c.Batches) != 0 || c.Next != first ||
		c.LogStart != first {
		t.Errorf("Read(log end) = %+v, %v, want no batches, and Next and LogStart %d", c, err, first)
	}

	var outside *OutOfRangeError
	if _, err := w.readBatches(0, 100); !errors.As(err, &outside) || outside.LogStart != first {
		t.Errorf("Read(offset 0) = %v, want an OutOfRangeError with log start %d", err, first)
	}

	w.reopenStateMachine()
	empty()
	got := formatOutcomes(w.applyRaftEntry(5, nonIdempotentBatch(2), producerBatch(7, 0, 3)))
	if !slices.Equal(got, []string{"accepted 1000", "accepted 1002"}) {
		t.Errorf("Apply(first two batches) = %q, want them accepted at 1000 and 1002", got)
	}

	w.reopenStateMachine()
	if c, err := w.readBatches(first, 1000); err != nil || len(c.Batches) != 2 || c.Next != first+5 {
		t.Errorf("Read(offset %d) = %+v, %v, want 2 batches and Next %d", first, c, err, first+5)
	}

	v := w.newStoreView()
	defer v.Close()

	to, ok, err := NewTruncationToOffset(v, testKeyPrefix, first+3)
	if err != nil || !ok || w.applyRaftEntry(6, to.Command().appendLegacy(nil))[0].Offset != first+3 {
		t.Errorf("NewTruncationToOffset(%d) = %+v, %v, %v, want a command that moves the log start there",
			first+3, to, ok, err)
	}

	w.reopenStateMachine()
	if start, high := w.machine.Bounds(); start != first+3 || high != first+5 {
		t.Errorf("Bounds() after the truncation = [%d, %d), want [%d, %d)", start, high, first+3, first+5)
	}
}

// A partition rejects a retried batch if the producer's session may have expired since the first
// attempt. A partition that starts at offset 1000 has expired nothing below that offset. It must
// therefore accept a retry that is marked as first attempted at offset 0.
func TestRetryAcceptedWithNonzeroFirstOffset(t *testing.T) {
	w := newFixtureAtOffset(t, 1000)
	got := formatOutcomes(w.applyRaftEntry(5, markAsRetry(producerBatch(7, 0, 1), 0)))
	if !slices.Equal(got, []string{"accepted 1000"}) {
		t.Errorf("Apply(retry first attempted at offset 0) = %q, want accepted 1000", got)
	}
}
