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
		if start, high := w.machine.Bounds(); start != first || high != first || w.machine.Bytes() != 0 || w.machine.Discarded() != 0 {
			t.Errorf("an empty partition is [%d, %d) with %d bytes", start, high, w.machine.Bytes())
		}
		if o, err := LoadOldestRecord(v, testKeyPrefix, w.readRaftEntry); err != nil || o.Offset != first || o.Index != 0 {
			t.Errorf("its oldest is %+v, %v", o, err)
		}
		if o, err := OffsetAtAppendTime(v, testKeyPrefix, w.readRaftEntry, 5); err != nil || o != first {
			t.Errorf("the offset at a time is %d, %v", o, err)
		}
		if _, ok, err := FindByTimestamp(v, testKeyPrefix, w.readRaftEntry, 0); ok || err != nil {
			t.Errorf("it has a record by time: %v", err)
		}
		if _, ok, err := FindMaxTimestamp(v, testKeyPrefix, w.readRaftEntry); ok || err != nil {
			t.Errorf("it has a latest record: %v", err)
		}
		if last, end, err := LeaderEpochEndOffset(v, testKeyPrefix, w.readRaftEntry, 9); last != 0 || end != first || err != nil {
			t.Errorf("term 9 ends at %d, %v", end, err)
		}
		if _, ok, err := NewTruncationToOffset(v, testKeyPrefix, first); ok || err != nil {
			t.Errorf("there is something to delete: %v", err)
		}
	}
	empty()
	if c, err := w.readBatches(first, 100); err != nil || len(c.Batches) != 0 || c.Next != first || c.LogStart != first {
		t.Errorf("a read at the end: %+v, %v", c, err)
	}
	var outside *OutOfRangeError
	if _, err := w.readBatches(0, 100); !errors.As(err, &outside) || outside.LogStart != first {
		t.Errorf("a read from 0: %v", err)
	}
	w.reopenStateMachine()
	empty()
	if got := formatOutcomes(w.applyRaftEntry(5, nonIdempotentBatch(2), producerBatch(7, 0, 3))); !slices.Equal(got, []string{"accepted 1000", "accepted 1002"}) {
		t.Errorf("the first records: %q", got)
	}
	w.reopenStateMachine()
	if c, err := w.readBatches(first, 1000); err != nil || len(c.Batches) != 2 || c.Next != first+5 {
		t.Errorf("read back: %+v, %v", c, err)
	}
	v := w.newStoreView()
	defer v.Close()
	if to, ok, err := NewTruncationToOffset(v, testKeyPrefix, first+3); err != nil || !ok || w.applyRaftEntry(6, to.AppendTo(nil))[0].Offset != first+3 {
		t.Errorf("records before %d can't be deleted: %v", first+3, err)
	}
	w.reopenStateMachine()
	if start, high := w.machine.Bounds(); start != first+3 || high != first+5 {
		t.Errorf("then it is [%d, %d)", start, high)
	}
}

// A partition rejects a retried batch if the producer's session may have expired since the first
// attempt. A partition that starts at offset 1000 has expired nothing below that offset. It must
// therefore accept a retry that is marked as first attempted at offset 0.
func TestRetryAcceptedWithNonzeroFirstOffset(t *testing.T) {
	w := newFixtureAtOffset(t, 1000)
	if got := formatOutcomes(w.applyRaftEntry(5, MarkAsRetry(producerBatch(7, 0, 1), 0))); !slices.Equal(got, []string{"accepted 1000"}) {
		t.Errorf("a first batch that was sent before: %q", got)
	}
}
