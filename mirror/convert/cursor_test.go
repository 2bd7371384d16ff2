package convert

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/snappy"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/test/testkit"
)

const testBatchBytesMax = 8 << 20

func recordAt(offset int64) recordbatch.Record {
	return recordbatch.Record{Offset: offset, TimestampMillis: 1000 + offset, Value: fmt.Append(nil, offset)}
}

func encodeBatch(t testing.TB, producerID int64, records ...recordbatch.Record) []byte {
	b, err := recordbatch.EncodeWithOffsets(nil, recordbatch.Producer{ID: producerID}, records)
	testkit.Must(t, err)
	return b
}

func batchAt(t testing.TB, producerID int64, flags byte, offsets ...int64) []byte {
	var records []recordbatch.Record
	for _, o := range offsets {
		records = append(records, recordAt(o))
	}

	b := encodeBatch(t, producerID, records...)
	b[flagsAt] |= flags
	return reseal(b)
}

// reseal updates the length and the checksum.
func reseal(b []byte) []byte {
	binary.BigEndian.PutUint32(b[lengthAt:], uint32(len(b)-lengthEnd))
	binary.BigEndian.PutUint32(b[crcAt:], crc32.Checksum(b[attributesAt:], crc32cTable))
	return b
}

func withField(b []byte, at int, value uint32) []byte {
	binary.BigEndian.PutUint32(b[at:], value)
	return reseal(b)
}

func markerAt(producerID int64, commit bool, offset int64) []byte {
	b := recordbatch.NewMarker(producerID, 0, commit, 0)
	recordbatch.SetBase(b, offset, 0)
	return b
}

// recordsOf checks that the nodes would accept an item, and returns its records.
func recordsOf(t *testing.T, it Item) []recordbatch.Record {
	t.Helper()
	if it.Batch == nil {
		return nil
	}

	plain, err := recordbatch.InflateStrict(it.Batch)
	testkit.Must(t, err)
	info, err := recordbatch.ValidateStored(plain, recordbatch.Limits{
		RecordBytesMax: math.MaxInt,
		BatchBytesMax:  math.MaxInt,
	})
	testkit.Must(t, err)
	if info.ProducerID != -1 || info.BaseOffset < it.Expected || info.EndOffset() != it.End {
		t.Fatalf("item from %d to %d has the header %+v", it.Expected, it.End, info)
	}

	records, err := recordbatch.Decode(plain)
	testkit.Must(t, err)
	return records
}

// summarize returns "EXPECTED[OFFSETS]END" for each item.
func summarize(t *testing.T, items []Item) string {
	var parts []string
	for _, it := range items {
		offsets := []int64{}
		for _, r := range recordsOf(t, it) {
			if want := recordAt(r.Offset); hashRecord(&r) != hashRecord(&want) {
				t.Errorf("record = %+v, want %+v", r, want)
			}
			offsets = append(offsets, r.Offset)
		}
		parts = append(parts, fmt.Sprintf("%d%v%d", it.Expected, offsets, it.End))
	}
	return strings.Join(parts, " ")
}

func TestConvertBatches(t *testing.T) {
	corrupt := batchAt(t, 1, 0, 12)
	corrupt[len(corrupt)-1]++

	for _, tc := range []struct {
		name    string
		batches [][]byte
		want    string
		wantErr error
	}{
		{"empty response", nil, "", nil},
		{"partial batch", [][]byte{batchAt(t, 1, 0, 10), batchAt(t, 1, 0, 11)[:65]}, "10[10]11", nil},
		{"gaps", [][]byte{batchAt(t, 1, 0, 12, 15)}, "10[12 15]16", nil},
		{"delete horizon", [][]byte{batchAt(t, 1, deleteHorizonFlag, 10)}, "10[10]11", nil},
		{"starts before the end", [][]byte{batchAt(t, 1, 0, 5), batchAt(t, 1, 0, 8, 10, 11)}, "10[10 11]12", nil},
		{"lost its last record", [][]byte{withField(batchAt(t, 1, 0, 10), lastOffsetDeltaAt, 4)}, "10[10]11 11[]15",
			nil},
		{"no records", [][]byte{withField(batchAt(t, 1, 0, 10, 12)[:61], recordCountAt, 0)}, "10[]13", nil},
		{"transactions", [][]byte{
			batchAt(t, 7, transactionalFlag, 10), markerAt(7, true, 11),
			batchAt(t, 7, transactionalFlag, 12), batchAt(t, 8, transactionalFlag, 13), markerAt(7, false, 14),
			batchAt(t, 7, transactionalFlag, 15), markerAt(7, true, 16),
		}, "10[10]11 11[13]14 14[15]16 16[]17", nil},
		{"corrupt", [][]byte{batchAt(t, 1, 0, 10), corrupt, batchAt(t, 1, 0, 13)}, "10[10]11", recordbatch.ErrCorrupt},
		{"wrong count", [][]byte{withField(batchAt(t, 1, 0, 10, 11), recordCountAt, 1)}, "", recordbatch.ErrMalformed},
		{"zeros", [][]byte{make([]byte, 30)}, "", recordbatch.ErrMalformed},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c := NewCursor(Tail{From: 10, End: 10}, testBatchBytesMax)
			items, err := c.Convert(Fetched{slices.Concat(tc.batches...), []AbortedTransaction{{7, 12}}, 100})
			if got := summarize(t, items); got != tc.want || !errors.Is(err, tc.wantErr) {
				t.Errorf("Convert = %q, %v, want %q, %v", got, err, tc.want, tc.wantErr)
			}
		})
	}
}

func TestConvertComparesTail(t *testing.T) {
	changed := recordAt(7)
	changed.Key = []byte{}

	// The copy has records at 5 and 7, and ends at 9.
	for _, tc := range []struct {
		name   string
		tail   Tail
		source []byte
		want   string
	}{
		{"equal", Tail{From: 5}, batchAt(t, 1, 0, 4, 5, 7, 9), "9[9]10"},
		{"changed", Tail{IsCompacted: true}, encodeBatch(t, 1, recordAt(5), changed, recordAt(9)), "diverged at 7"},
		{"missing", Tail{}, batchAt(t, 1, 0, 5, 9), "diverged at 7"},
		{"compacted under an earlier policy", Tail{}, batchAt(t, 1, 0, 7, 9), "9[9]10"},
		{"aborted", Tail{}, append(batchAt(t, 7, transactionalFlag, 5), batchAt(t, 1, 0, 7, 9)...), "diverged at 5"},
		{"transaction marker", Tail{IsCompacted: true}, markerAt(8, true, 7), "diverged at 7"},
		{"gap marker", Tail{IsCompacted: true}, append(markerAt(0, true, 7), batchAt(t, 1, 0, 9)...), "9[9]10"},
		{"compacted at the source", Tail{IsCompacted: true}, batchAt(t, 1, 0, 9), "9[9]10"},
		{"record in our gap", Tail{IsCompacted: true}, batchAt(t, 1, 0, 5, 7, 8, 9), "diverged at 8"},
		{"compacted here", Tail{CleanEnd: 7}, batchAt(t, 1, 0, 5, 6, 7, 9), "9[9]10"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			tc.tail.End = 9
			tc.tail.Add(new(recordAt(5)))
			tc.tail.Add(new(recordAt(7)))

			fetched := Fetched{tc.source, []AbortedTransaction{{7, 5}}, 10}
			items, err := NewCursor(tc.tail, testBatchBytesMax).Convert(fetched)
			got := summarize(t, items)
			if diverged, ok := errors.AsType[*DivergedError](err); ok {
				got += fmt.Sprint("diverged at ", diverged.Offset)
			} else {
				testkit.Must(t, err)
			}

			if got != tc.want {
				t.Errorf("Convert = %q, want %q", got, tc.want)
			}
		})
	}
}

// The test does not use TailRecordsMax, because docs/guarantees.md states the number.
func TestConvertComparesLast16Records(t *testing.T) {
	tail := Tail{End: 20}
	for offset := range tail.End {
		tail.Add(new(recordAt(offset)))
	}

	changed := recordAt(tail.End - 16)
	changed.Value = []byte("changed")

	_, err := NewCursor(tail, testBatchBytesMax).Convert(Fetched{encodeBatch(t, 1, changed), nil, tail.End})
	if diverged, ok := errors.AsType[*DivergedError](err); !ok || diverged.Offset != changed.Offset {
		t.Errorf("Convert = %v, want a divergence at offset %d", err, changed.Offset)
	}
}

func TestConvertComparesGapBeforeFullTail(t *testing.T) {
	tail := Tail{End: 100}
	for i := range int64(TailRecordsMax + 1) {
		tail.Add(new(recordAt(2 * i)))
	}

	_, err := NewCursor(tail, testBatchBytesMax).Convert(Fetched{batchAt(t, 1, 0, 0, 1, 2), nil, 100})
	if diverged, ok := errors.AsType[*DivergedError](err); !ok || diverged.Offset != 1 {
		t.Errorf("Convert = %v, want a divergence at offset 1", err)
	}
}

func TestConvertRejectsWrongBaseOffset(t *testing.T) {
	c := NewCursor(Tail{}, testBatchBytesMax)
	for _, wantErr := range []bool{false, true} {
		items, err := c.Convert(Fetched{Batches: batchAt(t, 1, 0, 1<<40), HighWatermark: 1})
		if len(items) > 0 || (err != nil) != wantErr {
			t.Fatalf("Convert = %d items, %v, want none and an error: %v", len(items), err, wantErr)
		}
	}
}

// A batch above the nodes' limit is split, over several fetches if its parts are large.
func TestConvertSplitsLargeBatch(t *testing.T) {
	records := make([]recordbatch.Record, 30)
	for i := range records {
		records[i] = recordbatch.Record{Offset: int64(i), Value: bytes.Repeat([]byte{byte(i)}, 300<<10)}
	}

	plain := encodeBatch(t, 1, records...)
	compressed := slices.Concat(plain[:recordbatch.HeaderBytes], snappy.Encode(nil, plain[recordbatch.HeaderBytes:]))
	compressed[flagsAt] |= byte(recordbatch.Snappy)

	for _, batch := range [][]byte{plain, reseal(compressed)} {
		var got []recordbatch.Record
		c := NewCursor(Tail{}, testBatchBytesMax)
		for range 5 {
			items, err := c.Convert(Fetched{Batches: batch, HighWatermark: 30})
			testkit.Must(t, err)
			for _, it := range items {
				got = append(got, recordsOf(t, it)...)
			}
		}

		isEqual := func(a, b recordbatch.Record) bool { return a.Offset == b.Offset && bytes.Equal(a.Value, b.Value) }
		if !slices.EqualFunc(got, records, isEqual) {
			t.Errorf("a batch of %d bytes yields %d records, want the 30 original ones", len(batch), len(got))
		}
	}
}

func TestConvertLimitsDecompression(t *testing.T) {
	batch := binary.AppendUvarint(batchAt(t, 1, byte(recordbatch.Snappy), 0)[:recordbatch.HeaderBytes],
		InflatedBytesMax)
	items, err := NewCursor(Tail{}, testBatchBytesMax).Convert(Fetched{Batches: reseal(batch), HighWatermark: 1})
	if len(items) > 0 || !errors.Is(err, recordbatch.ErrBatchTooLarge) {
		t.Errorf("Convert = %d items, %v, want none and ErrBatchTooLarge", len(items), err)
	}
}

// FuzzConvert checks that any response yields a chain of items that the nodes accept.
func FuzzConvert(f *testing.F) {
	f.Add(batchAt(f, 7, transactionalFlag, 2, 3, 6), markerAt(7, false, 7))
	f.Add(batchAt(f, 1, deleteHorizonFlag, 1, 2, 3, 6), batchAt(f, 1, 0, 9))
	f.Fuzz(func(t *testing.T, first, rest []byte) {
		if len(first) >= recordbatch.HeaderBytes {
			first = reseal(slices.Clone(first))
		}

		tail := Tail{End: 3, IsCompacted: true}
		tail.Add(new(recordAt(2)))
		c := NewCursor(tail, testBatchBytesMax)
		items, err := c.Convert(Fetched{slices.Concat(first, rest), []AbortedTransaction{{7, 0}}, 1000})

		end := tail.End
		for _, it := range items {
			recordsOf(t, it)
			if it.Expected != end || it.End <= end || it.End > 1000 {
				t.Fatalf("item from %d to %d follows the end %d (error %v)", it.Expected, it.End, end, err)
			}
			end = it.End
		}
	})
}

func TestConvertComparesGapBeforeFirstTailRecord(t *testing.T) {
	tail := Tail{From: 2, End: 9, IsCompacted: true}
	tail.Add(new(recordAt(7)))

	_, err := NewCursor(tail, testBatchBytesMax).Convert(Fetched{Batches: batchAt(t, 1, 0, 4, 9), HighWatermark: 10})
	if diverged, ok := errors.AsType[*DivergedError](err); !ok || diverged.Offset != 4 {
		t.Errorf("got error %v, want a divergence at offset 4", err)
	}
}
