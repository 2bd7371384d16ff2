package recordbatch

import (
	"encoding/binary"
	"hash/crc32"
)

// NoTimestamp is the timestamp of a record that has none.
const NoTimestamp = -1

// recordTimestamp returns the timestamp of a record of the batch, given the record's timestamp
// delta.
func (i *Info) recordTimestamp(delta int64) int64 {
	if i.LogAppendTime {
		return i.MaxTimestamp
	}
	return i.FirstTimestamp + delta
}

// SetLogAppendTime changes the batch b in place so that every record has the timestamp millis. It
// sets the timestamp type LogAppendTime and updates the checksum. Only the header changes, so the
// records may be compressed. b must have passed Check.
func SetLogAppendTime(b []byte, millis int64) {
	b[attributesAt+1] |= logAppendTimeFlag
	binary.BigEndian.PutUint64(b[maxTimestampAt:], uint64(millis))
	binary.BigEndian.PutUint32(b[crcAt:], crc32.Checksum(b[attributesAt:], crc32cTable))
}

// ToCreateTime returns a batch of the timestamp type CreateTime that has the same records, offsets,
// timestamps and producer as b. Use it for a reader that does not support LogAppendTime.
//
// If b has the type CreateTime, the result is b itself. Otherwise it is a new, uncompressed batch,
// which is no larger than the uncompressed form of b.
func ToCreateTime(b []byte) ([]byte, error) {
	info, err := ParseStoredHeader(b)
	switch {
	case err != nil || !info.LogAppendTime:
		return b, err
	case info.Compression != 0:
		b, err = InflateLarge(b)
	case !checksumMatches(b):
		err = ErrCorrupt
	}

	if err != nil {
		return nil, err
	}

	out := append(make([]byte, 0, len(b)), b[:HeaderBytes]...)
	r := fieldReader{remainingBytes: b[HeaderBytes:]}
	for i := range info.Count {
		record := fieldReader{remainingBytes: r.readBytes(r.readVarint())}
		attributes := record.readBytes(1)
		record.readVarint()
		if record.failed { // skip the timestamp delta
			return nil, malformedError("records", "record %d is truncated", i)
		}

		out = appendVarint(out, int64(2+len(record.remainingBytes)))
		out = append(out, attributes[0], 0) // each record gets timestamp delta 0
		out = append(out, record.remainingBytes...)
	}

	if err := r.checkNoTrailingBytes(); err != nil {
		return nil, err
	}

	out[attributesAt+1] &^= logAppendTimeFlag
	binary.BigEndian.PutUint64(out[firstTimestampAt:], uint64(info.MaxTimestamp))
	return setCodecAndChecksum(out, Plain), nil
}
