package kafka

import (
	"math"
	"testing"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

func TestResendTrackerFindsOldestBatch(t *testing.T) {
	t.Parallel()
	type step struct {
		epoch                 int16
		sequence              int32
		alone, oldest, stored bool
	}

	for name, steps := range map[string][]step{ // order does not matter
		"one batch": {{sequence: 5}, {sequence: 5, oldest: true}, {sequence: 5, oldest: true}},
		"pipelined batches": {{sequence: 5}, {sequence: 6}, {sequence: 5, oldest: true}, {sequence: 6},
			{sequence: 5, oldest: true}},
		"an earlier batch":     {{sequence: 6}, {sequence: 5}, {sequence: 6}, {sequence: 5, oldest: true}},
		"stored by other node": {{sequence: 5}, {sequence: 9}, {sequence: 9}, {sequence: 9, oldest: true}},
		"stored by this node":  {{sequence: 5}, {sequence: 5, oldest: true, stored: true}, {sequence: 5}},
		"a new epoch":          {{sequence: 5}, {epoch: 1, sequence: 5}, {epoch: 1, sequence: 5, oldest: true}},
		"alone":                {{sequence: 5, alone: true, oldest: true}, {sequence: 6, alone: true}},
		"wraparound": {{sequence: math.MaxInt32}, {sequence: 0}, {sequence: math.MaxInt32, oldest: true},
			{sequence: 0}},
	} {
		var tracker resendTracker
		for i, s := range steps {
			batch := recordbatch.Producer{ID: 1, Epoch: s.epoch, Sequence: s.sequence}
			if got := tracker.recordArrival(1, batch, s.alone); got != s.oldest {
				t.Errorf("%s, step %d: recordArrival(%+v) = %v, want %v", name, i, batch, got, s.oldest)
			}
			tracker.recordResult(1, batch, s.stored)
		}
	}
}

func TestResendTrackerIsBounded(t *testing.T) {
	t.Parallel()
	var tracker resendTracker
	batch := recordbatch.Producer{ID: 1, Sequence: 5}
	for partition := range int32(2 * resendTrackerPartitionsMax) {
		key := newResendKey(produceTopicKey{name: "t"}, partition)
		if tracker.recordArrival(key, batch, false) {
			t.Fatalf("partition %d: recordArrival(first attempt) = true, want false", partition)
		}
		tracker.recordResult(key, batch, false)
		if !tracker.recordArrival(key, batch, false) {
			t.Fatalf("partition %d: recordArrival(resend) = false, want true", partition)
		}
	}

	if len(tracker.failingPartitions) != resendTrackerPartitionsMax {
		t.Errorf("the tracker holds %d partitions, want %d", len(tracker.failingPartitions), resendTrackerPartitionsMax)
	}
}
