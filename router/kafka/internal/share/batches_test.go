package share

import (
	"errors"
	"fmt"
	"math"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/share"
)

func batch(first, last int64, types ...int8) acknowledgementBatch {
	return acknowledgementBatch{FirstOffset: first, LastOffset: last, AcknowledgeTypes: types}
}

func TestParseBatchesMergesActions(t *testing.T) {
	acks, err := parseBatches([]acknowledgementBatch{batch(0, 4, 1), batch(5, 8, 1, 2, 2, 3), batch(10, 10, 3)}, false)

	got := ""
	for _, a := range acks {
		got += fmt.Sprintf("[%d,%d)=%d ", a.First, a.End, a.Action)
	}
	if want := "[0,6)=1 [6,8)=2 [8,9)=3 [10,11)=3 "; got != want || err != nil {
		t.Errorf("parseBatches() = %s, %v, want %s", got, err, want)
	}
}

func TestParseBatchesKeepsGapsAsDead(t *testing.T) {
	acks, err := parseBatches([]acknowledgementBatch{batch(0, 0, gapType)}, false)
	if err != nil || len(acks) != 1 || acks[0].Action != share.Reject {
		t.Errorf("parseBatches(gap) = %v, %v, want a rejection", acks, err)
	}
}

func TestParseBatchesRejectsInvalid(t *testing.T) {
	for want, inputs := range map[error][][]acknowledgementBatch{ // order does not matter
		errBatchOffsets: {
			{batch(-1, 0, 1)}, {batch(2, 1, 1)}, {batch(0, math.MaxInt64, 1)}, {batch(0, 1, 1), batch(1, 2, 1)},
		},
		errTypeCount:       {{batch(0, 0)}, {batch(0, 2, 1, 1)}},
		errAcknowledgeType: {{batch(0, 0, -1)}, {batch(0, 0, 4)}, {batch(0, 0, 5)}},
	} {
		for _, batches := range inputs {
			if _, err := parseBatches(batches, false); !errors.Is(err, want) {
				t.Errorf("parseBatches(%v) = %v, want %v", batches, err, want)
			}
		}
	}
}

// The result must cover exactly the offsets of the batch, with Kafka's actions only.
func FuzzParseBatches(f *testing.F) {
	f.Add(int64(3), int64(6), []byte{0, 1, 4, 2})
	f.Add(int64(0), int64(math.MaxInt64-1), []byte{3})

	f.Fuzz(func(t *testing.T, first, last int64, types []byte) {
		b := batch(first, last)
		for _, kind := range types {
			b.AcknowledgeTypes = append(b.AcknowledgeTypes, int8(kind))
		}

		acks, err := parseBatches([]acknowledgementBatch{b}, true)
		if err != nil {
			return
		}

		next := raftcore.Offset(first)
		for _, a := range acks {
			if a.First != next || a.End <= a.First || a.Action < share.Accept || a.Action > share.Renew {
				t.Fatalf("parseBatches(%v) = %v, want adjacent spans with valid actions", b, acks)
			}
			next = a.End
		}
		if int64(next) != last+1 {
			t.Errorf("parseBatches(%v) ends at %d, want %d", b, next, last+1)
		}
	})
}
