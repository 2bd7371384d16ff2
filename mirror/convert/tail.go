package convert

import (
	"encoding/binary"

	"github.com/cespare/xxhash/v2"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// TailRecordsMax is the number of records that are compared with the source. One would be too few,
// because compaction at the source can remove it.
const TailRecordsMax = 16

// decodedPartBytesMax limits how much of a batch is decoded at a time for the comparison.
const decodedPartBytesMax = 64 << 10

// Tail describes the end of a partition in this cluster.
type Tail struct {
	// From and End are the range to compare. End is the high watermark. The caller must pass every
	// record of the range to Add.
	From, End int64
	// IsCompacted is true if the topic is compacted, so the source may lack some records.
	IsCompacted bool
	// CleanEnd is the offset below which compaction in this cluster may have removed records.
	CleanEnd int64

	records    []recordDigest
	hasMatched bool
	// unmatched is the first record after the last match that the source lacks.
	unmatched *recordDigest
	// missing is a record that the source lacks. A later match excuses it, because the topic may
	// have been compacted under an earlier cleanup policy.
	missing *DivergedError
}

type recordDigest struct {
	offset int64
	hash   uint64
}

// Add adds the next record. It narrows the range to the last TailRecordsMax records. The gap
// before them stays in the range: a source record there is a divergence too.
func (t *Tail) Add(r *recordbatch.Record) {
	if r.Offset < t.From || r.Offset >= t.End {
		return
	}

	t.records = append(t.records, recordDigest{r.Offset, hashRecord(r)})
	if len(t.records) > TailRecordsMax {
		t.From = t.records[0].offset + 1
		t.records = t.records[1:]
	}
}

// HasRecords reports whether the range holds any record.
func (t *Tail) HasRecords() bool { return len(t.records) > 0 }

func hashRecord(r *recordbatch.Record) uint64 {
	fields := binary.AppendVarint(nil, r.TimestampMillis)
	add := func(b []byte) {
		hash := uint64(0) // null differs from empty
		if b != nil {
			hash = xxhash.Sum64(b)
		}
		fields = binary.BigEndian.AppendUint64(fields, hash)
	}

	add(r.Key)
	add(r.Value)
	for _, h := range r.Headers {
		add([]byte(h.Key))
		add(h.Value)
	}
	return xxhash.Sum64(fields)
}

// compareBatch compares a source batch's records from the given offset on, and drops the matching
// records from t.
func (t *Tail) compareBatch(batch []byte, from int64, batchBytesMax int) error {
	return forEachPart(batch, from, decodedPartBytesMax, func(part []byte) (bool, error) {
		info, err := recordbatch.ParseStoredHeader(part)
		if err != nil || info.BaseOffset >= t.End {
			return false, err
		}
		if len(part) > max(batchBytesMax, decodedPartBytesMax) {
			// No stored record is this large, and decoding its headers could take much more memory.
			return false, &DivergedError{info.BaseOffset}
		}

		records, err := recordbatch.Decode(part)
		for i := 0; err == nil && i < len(records) && records[i].Offset < t.End; i++ {
			err = t.compareRecord(&records[i])
		}
		return true, err
	})
}

func (t *Tail) compareRecord(r *recordbatch.Record) error {
	if err := t.checkNoneBefore(r.Offset); err != nil {
		return err
	}

	isStored := t.HasRecords() && t.records[0].offset == r.Offset
	if isStored && t.records[0].hash != hashRecord(r) || !isStored && r.Offset >= t.CleanEnd {
		return &DivergedError{r.Offset}
	}

	if isStored {
		t.hasMatched = true
		t.missing = nil
		t.unmatched = nil
		t.records = t.records[1:]
	}
	return nil
}

// FirstUnmatchedOffset returns the offset of the first record after the last match that the source
// lacks. It is valid once the cursor is verified.
func (c *Cursor) FirstUnmatchedOffset() (offset int64, ok bool) {
	if c.tail.unmatched == nil {
		return 0, false
	}
	return c.tail.unmatched.offset, true
}

// checkNoneBefore is called when the source has no more records before the given offset.
func (t *Tail) checkNoneBefore(offset int64) error {
	if t.HasRecords() && t.records[0].offset < offset && !t.IsCompacted && t.missing == nil {
		t.missing = &DivergedError{t.records[0].offset}
	}
	if t.missing != nil && offset >= t.End {
		return t.missing
	}

	t.dropBefore(offset)
	return nil
}

// checkNoneWithin is called for an aborted batch or a transaction marker. Compaction cannot explain
// a copied record at their offsets.
func (t *Tail) checkNoneWithin(from, to int64) error {
	for _, r := range t.records {
		if r.offset >= from && r.offset < to {
			return &DivergedError{r.offset}
		}
	}
	return nil
}

func (t *Tail) dropBefore(offset int64) {
	for t.HasRecords() && t.records[0].offset < offset {
		if t.unmatched == nil {
			t.unmatched = &t.records[0]
		}
		t.records = t.records[1:]
	}
}
