package compacted

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
)

// record is a record as a client reads it.
type record struct {
	recordbatch.Record
	leaderEpoch int32
	codec       recordbatch.Codec
}

func (r *record) offset() raftcore.Offset { return raftcore.Offset(r.Offset) }

func (r *record) isTombstone() bool { return r.Key != nil && r.Value == nil }

func (r *record) id() uint64 { return binary.BigEndian.Uint64(r.Headers[0].Value) }

// isCopyOf reports whether r is unchanged from the original. The codec may have changed to none,
// because compaction stores a batch uncompressed if that is smaller.
func (r *record) isCopyOf(original *record) bool {
	return r.Offset == original.Offset && r.TimestampMillis == original.TimestampMillis &&
		r.leaderEpoch == original.leaderEpoch &&
		(r.codec == original.codec || r.codec == recordbatch.Plain) && equalNullable(r.Key, original.Key) &&
		equalNullable(r.Value, original.Value) &&
		slices.EqualFunc(r.Headers, original.Headers, func(a, b recordbatch.Header) bool {
			return a.Key == b.Key && equalNullable(a.Value, b.Value)
		})
}

func equalNullable(a, b []byte) bool { return (a == nil) == (b == nil) && bytes.Equal(a, b) }

// decodeBatch returns the records of a batch. It returns a Violation if the batch is empty, or if
// its last offset holds no record.
func decodeBatch(b []byte) ([]record, error) {
	info, err := recordbatch.CheckStored(b)
	if err == nil && info.Compression != 0 {
		b, err = recordbatch.Inflate(b)
	}

	var decoded []recordbatch.Record
	if err == nil {
		decoded, err = recordbatch.Decode(b)
	}
	if err != nil || len(decoded) == 0 || decoded[len(decoded)-1].Offset != info.EndOffset()-1 {
		return nil, violationf("a stored batch is malformed", "header %+v, %d records, error %v",
			info, len(decoded), err)
	}

	records := make([]record, len(decoded))
	for i := range decoded {
		records[i] = record{decoded[i], info.LeaderEpoch, recordbatch.Codec(info.Compression)}
	}
	return records, nil
}

// batchCache holds decoded batches by their encoding, because the checks read the same batches
// many times.
type batchCache map[string][]record

func (c batchCache) decode(b []byte) ([]record, error) {
	if records, ok := c[string(b)]; ok {
		return records, nil
	}
	records, err := decodeBatch(b)
	if err == nil {
		c[string(b)] = records
	}
	return records, err
}
