package convert

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/test/testkit"
)

const testRecordBytesMax = 100

func oversizedAt(offset int64) recordbatch.Record {
	return recordbatch.Record{
		Offset:  offset,
		Key:     []byte("k"),
		Value:   make([]byte, testRecordBytesMax-2),
		Headers: []recordbatch.Header{{Key: "h", Value: []byte("v")}},
	}
}

// copyWithSkips copies a log from an offset on, and skips each range that cannot be copied.
func copyWithSkips(t *testing.T, from int64, log []byte) string {
	t.Helper()
	var steps []string
	for {
		c := NewCursor(Tail{From: from, End: from}, testBatchBytesMax)
		c.LimitRecordBytes(testRecordBytesMax)
		items, err := c.Convert(Fetched{Batches: log, HighWatermark: 100})
		if len(items) > 0 {
			steps = append(steps, summarize(t, items))
		}

		uncopyable, ok := errors.AsType[*UncopyableError](err)
		if !ok {
			testkit.Must(t, err)
			return strings.Join(steps, " ")
		}
		if c.End() != uncopyable.From || uncopyable.To <= uncopyable.From {
			t.Fatalf("the copy ends at offset %d after the error %+v", c.End(), uncopyable)
		}

		steps = append(steps, fmt.Sprintf("skip %d-%d", uncopyable.From, uncopyable.To))
		from = uncopyable.To
	}
}

func TestConvertStopsAtUncopyable(t *testing.T) {
	mixed := encodeBatch(t, 1, recordAt(10), recordAt(11), oversizedAt(13), oversizedAt(14), recordAt(15))
	compressed, err := recordbatch.CompressAtLevel(mixed, recordbatch.Zstd, 0)
	testkit.Must(t, err)

	tooLarge := batchAt(t, 1, byte(recordbatch.Snappy), 12, 14)[:recordbatch.HeaderBytes]
	tooLarge = reseal(binary.AppendUvarint(tooLarge, InflatedBytesMax))

	const wantMixed = "10[10 11]12 12[]13 skip 13-14 skip 14-15 15[15]16 16[20]21"
	for _, tc := range []struct {
		name  string
		batch []byte
		want  string
	}{
		{"inside a batch", mixed, wantMixed},
		{"inside a compressed batch", compressed, wantMixed},
		{"after a gap", encodeBatch(t, 1, oversizedAt(12)), "10[]12 skip 12-13 13[20]21"},
		{"before the start", encodeBatch(t, 1, oversizedAt(9), recordAt(10)), "10[10]11 11[20]21"},
		{"decompression limit", tooLarge, "10[]12 skip 12-15 15[20]21"},
		{"wrong codec", batchAt(t, 1, byte(recordbatch.Gzip), 8, 12), "skip 10-13 13[20]21"},
		{"trailing bytes", reseal(append(batchAt(t, 1, 0, 10, 11), 0)), "skip 10-12 12[20]21"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			if got := copyWithSkips(t, 10, slices.Concat(tc.batch, batchAt(t, 1, 0, 20))); got != tc.want {
				t.Errorf("the copy = %q, want %q", got, tc.want)
			}
		})
	}
}

func TestConvertAppliesExactLimits(t *testing.T) {
	batch := encodeBatch(t, 1, oversizedAt(0))
	for _, tc := range []struct {
		recordBytesMax, batchBytesMax int
		wantErr                       error
	}{
		{testRecordBytesMax + 1, len(batch), nil},
		{testRecordBytesMax, len(batch), recordbatch.ErrRecordTooLarge},
		{testRecordBytesMax + 1, len(batch) - 1, recordbatch.ErrRecordTooLarge},
	} {
		c := NewCursor(Tail{}, tc.batchBytesMax)
		c.LimitRecordBytes(tc.recordBytesMax)
		if _, err := c.Convert(Fetched{Batches: batch, HighWatermark: 1}); !errors.Is(err, tc.wantErr) {
			t.Errorf("Convert = %v, want %+v", err, tc)
		}
	}
}

// A restarted copier compares the records before the oversized one, and reports the same range.
func TestConvertRepeatsUncopyable(t *testing.T) {
	tail := Tail{End: 2}
	tail.Add(new(recordAt(0)))
	c := NewCursor(tail, testBatchBytesMax)
	c.LimitRecordBytes(testRecordBytesMax)

	items, err := c.Convert(Fetched{Batches: encodeBatch(t, 1, recordAt(0), oversizedAt(2)), HighWatermark: 3})
	if uncopyable, ok := errors.AsType[*UncopyableError](err); !ok || uncopyable.From != 2 || len(items) > 0 {
		t.Errorf("Convert = %d items, %v, want none and an uncopyable record at offset 2", len(items), err)
	}
	if !c.IsVerified() || !c.HasMatchedRecord() {
		t.Error("the comparison has not finished with a match")
	}
}

// The offsets in the header of a corrupt batch may be wrong, so they must not be skipped.
func TestConvertDoesNotSkipCorruptBatch(t *testing.T) {
	corrupt := batchAt(t, 1, 0, 12)
	corrupt[len(corrupt)-1]++

	items, err := NewCursor(Tail{}, testBatchBytesMax).Convert(Fetched{Batches: corrupt, HighWatermark: 100})
	if _, ok := errors.AsType[*UncopyableError](err); ok || !errors.Is(err, recordbatch.ErrCorrupt) || len(items) > 0 {
		t.Errorf("Convert = %d items, %v, want none and only ErrCorrupt", len(items), err)
	}
}
