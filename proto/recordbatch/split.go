package recordbatch

import (
	"encoding/binary"
	"math"
)

// Split divides the uncompressed batch b into batches of at most bytesMax bytes, and calls f for
// each until f returns false. It omits the records before offset from. A record that is too large
// for the limit gets a batch of its own.
//
// The records keep their offsets and timestamps. Each batch starts at its first record, ends at its
// last record, and has no producer. b must not be a transaction marker. Split checks the records that
// it visits as Decode does.
func Split(b []byte, from int64, bytesMax int, f func(batch []byte) bool) error {
	info, err := checkUncompressedBatch(b, true)
	if err != nil {
		return err
	}

	part := splitPart{whole: &info}
	r := newRecordReader(b, &info)
	for i := range info.Count {
		encoded := r.remainingBytes
		var rec partlyDecodedRecord
		r.readRecord(&rec)
		rec.skipHeaders()
		if err := r.checkRecord(&rec, i); err != nil {
			return err
		}
		if info.BaseOffset+rec.offsetDelta < from {
			continue
		}

		encoded = encoded[:len(encoded)-len(r.remainingBytes)]
		if part.count > 0 && len(part.bytes)+len(encoded) > bytesMax {
			if !f(part.finish()) {
				return nil
			}
			part = splitPart{whole: &info}
		}
		part.add(&rec, encoded)
	}

	if err := r.checkNoTrailingBytes(); err != nil {
		return err
	}
	if part.count > 0 {
		f(part.finish())
	}
	return nil
}

// splitPart builds one of the batches that Split produces.
type splitPart struct {
	whole                 *Info // the header of the batch that is being split
	bytes                 []byte
	count                 int
	firstDelta, lastDelta int64 // offset deltas in the whole batch
	latestMillis          int64
}

// add appends a valid record. Only its offset delta changes, so the record does not grow.
func (p *splitPart) add(rec *partlyDecodedRecord, encoded []byte) {
	if p.count == 0 {
		p.bytes = make([]byte, HeaderBytes, HeaderBytes+len(encoded))
		p.firstDelta = rec.offsetDelta
		p.latestMillis = math.MinInt64
	}

	p.count++
	p.lastDelta = rec.offsetDelta
	p.latestMillis = max(p.latestMillis, p.whole.recordTimestamp(rec.timestampDelta))

	rest := fieldReader{remainingBytes: encoded}
	rest.readVarint() // the length
	prefix := append(make([]byte, 0, 1+2*binary.MaxVarintLen64), rest.readBytes(1)...)
	prefix = binary.AppendVarint(prefix, rest.readVarint())
	prefix = binary.AppendVarint(prefix, rest.readVarint()-p.firstDelta)

	p.bytes = binary.AppendVarint(p.bytes, int64(len(prefix)+len(rest.remainingBytes)))
	p.bytes = append(append(p.bytes, prefix...), rest.remainingBytes...)
}

func (p *splitPart) finish() []byte {
	b := p.bytes
	putHeader(b, None, p.count, p.whole.FirstTimestamp, p.latestMillis)
	SetBase(b, p.whole.BaseOffset+p.firstDelta, p.whole.LeaderEpoch)
	binary.BigEndian.PutUint32(b[lastOffsetDeltaAt:], uint32(p.lastDelta-p.firstDelta))
	if p.whole.LogAppendTime {
		b[attributesAt+1] |= logAppendTimeFlag
	}
	return setCodecAndChecksum(b, Plain)
}
