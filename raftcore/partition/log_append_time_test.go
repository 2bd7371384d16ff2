package partition

import (
	"errors"
	"slices"
	"testing"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
)

// A batch from markForLogAppendTime gets the append time as its timestamp. That time does not
// decrease when the leader's clock steps back. A batch restored from a backup keeps its original
// time.
func TestLogAppendTimeComesFromEntry(t *testing.T) {
	w := newFixtureWithConfig(t, Limits{}, raftcore.Version8)
	restored := nonIdempotentBatch(1)
	recordbatch.SetLogAppendTime(restored, 42)
	first := markForLogAppendTime(producerBatch(1, 0, 2))
	outcomes := slices.Concat(w.applyRaftEntry(1000, restored, first),
		w.applyRaftEntry(900, markForLogAppendTime(nonIdempotentBatch(1))),
		w.applyRaftEntry(2000, first, markForLogAppendTime(producerBatch(1, 2, 1))))

	for i, want := range []raftcore.Outcome{
		{Offset: 0, Count: 1},
		{Offset: 1, Count: 2, Value: LogAppendTime(1000)},
		{Offset: 3, Count: 1, Value: LogAppendTime(1000)},
		{Verdict: raftcore.Duplicate, Offset: 1, Count: 2, Value: LogAppendTime(2000)},
		{Offset: 4, Count: 1, Value: LogAppendTime(2000)},
	} {
		if outcomes[i] != want {
			t.Errorf("Apply(batch %d) = %+v, want %+v", i, outcomes[i], want)
		}
	}

	w.reopenStateMachine()
	chunk, err := w.readBatches(0, 1<<20)
	var times []int64
	for _, b := range chunk.Batches {
		err = errors.Join(err, recordbatch.Times(b, func(_, millis int64) bool {
			times = append(times, millis)
			return true
		}))
	}

	if want := []int64{42, 1000, 1000, 1000, 2000}; err != nil || !slices.Equal(times, want) {
		t.Errorf("Read() returned timestamps %v, %v, want %v", times, err, want)
	}

	v := w.newStoreView()
	found, ok, err := FindByTimestamp(v, testKeyPrefix, w.readRaftEntry, nil, 1001)
	if err = errors.Join(err, v.Close()); err != nil || !ok || found.Offset != 4 || found.TimeMillis != 2000 {
		t.Errorf("FindByTimestamp(1001) = %+v, %v, %v, want offset 4 at time 2000", found, ok, err)
	}
}

func TestLogAppendTimeNeedsVersion8(t *testing.T) {
	w := newFixtureWithConfig(t, Limits{}, raftcore.Version7)
	if o := w.applyRaftEntry(1000, markForLogAppendTime(nonIdempotentBatch(1)))[0]; o.Verdict != raftcore.Invalid {
		t.Errorf("Apply(LogAppendTime batch) at cluster version 7 = %+v, want Invalid", o)
	}
}

// A read fills in the timestamp of a LogAppendTime batch and recomputes its checksum. The new
// checksum must not hide that the stored batch is corrupt.
func TestLogAppendTimeDetectsCorruption(t *testing.T) {
	w := newFixtureWithConfig(t, Limits{}, raftcore.Version8)
	corrupt := markForLogAppendTime(nonIdempotentBatch(1))
	corrupt[len(corrupt)-1]++
	w.applyRaftEntry(1000, corrupt)
	if _, err := w.readBatches(0, 1<<20); !errors.Is(err, ErrCorrupt) {
		t.Errorf("Read(corrupt LogAppendTime batch) = %v, want ErrCorrupt", err)
	}
}
