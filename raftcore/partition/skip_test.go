package partition

import (
	"errors"
	"reflect"
	"slices"
	"testing"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

func conditionalAppend(batch []byte, expected raftcore.Offset) Command {
	return NewAppend(batch, AppendOptions{IsConditional: true, ExpectedOffset: expected})
}

// applyInOneEntry applies commands at log time 500. The fixture also compares the Tail with the
// store.
func (w *fixture) applyInOneEntry(commands ...Command) []raftcore.Outcome {
	var payloads [][]byte
	for _, c := range commands {
		payloads = append(payloads, c.appendAt(nil, w.clusterVersion))
	}
	return w.applyRaftEntry(500, payloads...)
}

// expectBaseOffsets checks the batches and markers that a Kafka consumer would fetch.
func (w *fixture) expectBaseOffsets(from raftcore.Offset, want ...int64) {
	w.t.Helper()
	c, _, err := withView(w, func(v store.View) (Chunk, bool, error) {
		opts := ReadOptions{MaxBytes: 1 << 20, WithTransactionMarkers: true}
		c, err := Read(v, testKeyPrefix, w.readRaftEntry, from, opts)
		return c, true, err
	})

	var got []int64
	for _, b := range c.Batches {
		info, batchErr := recordbatch.CheckStored(b)
		err = errors.Join(err, batchErr)
		got = append(got, info.BaseOffset)
	}

	if err != nil || !slices.Equal(got, want) || c.Next != c.HighWatermark {
		w.t.Fatalf("Read(%d) = batches at %v, next %d, %v, want %v, next %d",
			from, got, c.Next, err, want, c.HighWatermark)
	}
}

func TestConditionRequiresExactOffset(t *testing.T) {
	w := newFixtureWithConfig(t, Limits{}, raftcore.Version9)
	first := conditionalAppend(producerBatch(7, 0, 2), 0)
	expectOutcomes(t, w.applyInOneEntry(first, first), "accepted 0", "duplicate 0")

	for _, expected := range []raftcore.Offset{1, 3} {
		want := &UnexpectedOffsetError{Expected: expected, HighWatermark: 2}
		next := conditionalAppend(producerBatch(7, 2, 1), expected)
		for _, o := range w.applyInOneEntry(next, Skip{From: expected, To: 9}.Command()) {
			if o.Verdict != raftcore.Refused || !reflect.DeepEqual(o.Value, want) {
				t.Errorf("Apply(command that expects %d) = %+v, want Refused with %v", expected, o, want)
			}
		}
	}

	// The rejected batches have not used up their sequence number.
	expectOutcomes(t, w.applyInOneEntry(conditionalAppend(producerBatch(7, 2, 1), 2)), "accepted 2")
	w.expectBaseOffsets(0, 0, 2)
}

func TestConditionHasNoLegacyForm(t *testing.T) {
	w := newFixtureWithConfig(t, Limits{}, raftcore.Version8)
	got := w.applyInOneEntry(conditionalAppend(nonIdempotentBatch(1), 0), Skip{From: 0, To: 5}.Command())
	expectOutcomes(t, got, "invalid -1", "invalid -1")
}

func TestSkipRejectsInvalidRange(t *testing.T) {
	w := newFixtureWithConfig(t, Limits{}, raftcore.Version9)
	for _, s := range []Skip{{To: 0}, {To: -1}, {From: -1, To: 1}, {To: BaseOffsetMax + 1}} {
		expectOutcomes(t, w.applyInOneEntry(s.Command()), "invalid -1")
	}
}

func TestSkipLeavesReadableGap(t *testing.T) {
	const far = 1 << 40
	commands := []Command{
		conditionalAppend(batchWithTimestamps(10, 20), 0), Skip{From: 2, To: 10}.Command(),
		conditionalAppend(batchWithTimestamps(30), 10), Skip{From: 11, To: far}.Command(),
	}

	for perEntry := 1; perEntry <= len(commands); perEntry++ {
		w := newFixtureWithConfig(t, Limits{BlockRows: 2}, raftcore.Version9)
		for entry := range slices.Chunk(commands, perEntry) {
			w.applyInOneEntry(entry...)
			w.reopenStateMachine()
		}

		w.expectBaseOffsets(0, 0, 9, 10, far-1)
		w.expectBaseOffsets(5, 9, 10, far-1)
		if c, err := w.readBatches(11, 1); err != nil || len(c.Batches) != 0 || c.Next != far {
			t.Errorf("Read(11) without markers = %+v, %v, want no batches and next offset %d", c, err, int64(far))
		}

		// The markers have the latest timestamps, but are not records.
		if got, _, err := w.findByTimestamp(21); err != nil || got.Offset != 10 {
			t.Errorf("FindByTimestamp(21) = %+v, %v, want offset 10", got, err)
		}
		if got, found, err := w.findByTimestamp(31); err != nil || found {
			t.Errorf("FindByTimestamp(31) = %+v, %v, want no record", got, err)
		}
		if got, _, err := w.findMaxTimestamp(); err != nil || got.Offset != 10 {
			t.Errorf("FindMaxTimestamp() = %+v, %v, want offset 10", got, err)
		}

		w.deleteRecordsBefore(5)
		w.expectBaseOffsets(5, 9, 10, far-1)
		w.deleteRecordsBefore(50)
		w.reopenStateMachine()
		w.expectBaseOffsets(50, far-1)
	}
}
