package compacted

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// Most records have one of a few hot keys. Cold keys are rarely written again, so their records
// survive many compaction passes and their tombstones live long enough to expire.
const (
	hotKeyCount  = 5
	coldKeyCount = 25
)

const (
	// recordIDHeaderKey is the record header that holds a record's unique number. The value cannot
	// hold it, because a tombstone has none.
	recordIDHeaderKey = "n"
	// valueBytesMax is so small that a batch fits into one Raft entry, even with the lowest entry
	// size limit that a simulation uses.
	valueBytesMax = 32
	// largeSegmentBytes exceeds the size of every simulated partition.
	largeSegmentBytes = 1 << 20
)

// Generator creates random batches and settings.
type Generator struct {
	Rand *rand.Rand
	// If UniformKeys is not 0, each record has one of that many keys and a value of ValueBytes, and
	// no batch is compressed. The size of a partition then follows from its number of records.
	UniformKeys, ValueBytes int
}

func (g Generator) oneOf(values ...int64) int64 { return values[g.Rand.IntN(len(values))] }

// Settings returns random settings. Each duration is zero, a few seconds or an hour.
func (g Generator) Settings() Settings {
	s := g.FastCompactionSettings()
	s.CleanupPolicy = []string{Compact, Compact, Compact, CompactAndDelete, CompactAndDelete, Delete}[g.Rand.IntN(6)]
	s.RetentionMillis, s.RetentionBytes =
		g.oneOf(0, 0, 500+g.Rand.Int64N(8000), hourMillis), g.oneOf(0, 0, 500+g.Rand.Int64N(8000))

	switch g.Rand.IntN(8) {
	case 0:
		s.MinCompactionLagMillis = hourMillis
		s.MaxCompactionLagMillis = hourMillis
	case 1:
		s.DeleteRetentionMillis = hourMillis
	case 2, 3:
		s.MaxCompactionLagMillis = hourMillis
	}

	return s
}

// FastCompactionSettings returns random settings with the compact policy and time limits of a few
// seconds. An idle partition with these settings is fully compacted before the simulation ends (see
// AllowsFullCompaction).
func (g Generator) FastCompactionSettings() Settings {
	s := Settings{
		CleanupPolicy:          Compact,
		DeleteRetentionMillis:  g.oneOf(0, g.Rand.Int64N(500), g.Rand.Int64N(4000)),
		MinCompactionLagMillis: g.oneOf(0, 0, g.Rand.Int64N(3000)),
		SegmentMillis:          1 + g.Rand.Int64N(3000),
		SegmentBytes:           g.oneOf(100+g.Rand.Int64N(2000), largeSegmentBytes),
		DirtyPercentMin:        g.oneOf(0, 10, 50, 90),
	}

	s.MaxCompactionLagMillis = s.MinCompactionLagMillis + 1 + g.Rand.Int64N(3000)
	return s
}

// Batch encodes one record for each ID. If mayCompress is set, half of the batches are compressed
// with a random codec.
func (g Generator) Batch(p recordbatch.Producer, ids []uint64, mayCompress bool) ([]byte, error) {
	var records []recordbatch.Record
	for _, id := range ids {
		records = append(records, g.record(id))
	}

	b, err := recordbatch.Encode(nil, p, records)
	if err != nil || !mayCompress || g.UniformKeys > 0 || g.Rand.IntN(2) == 0 {
		return b, err
	}
	return recordbatch.Compress(b, recordbatch.Gzip+recordbatch.Codec(g.Rand.IntN(4)))
}

// SparseBatch is like Batch, but omits some records, which leaves gaps between the offsets. The
// batch has no producer and is not compressed.
func (g Generator) SparseBatch(ids []uint64) ([]byte, error) {
	b, err := g.Batch(recordbatch.None, ids, false)
	if err != nil {
		return nil, err
	}
	return recordbatch.Filter(b, func(r recordbatch.KeyedRecord) bool {
		return r.Offset == int64(len(ids)-1) || g.Rand.IntN(2) == 0
	})
}

func (g Generator) record(id uint64) recordbatch.Record {
	r := recordbatch.Record{
		Headers:         []recordbatch.Header{{Key: recordIDHeaderKey, Value: binary.BigEndian.AppendUint64(nil, id)}},
		TimestampMillis: g.Rand.Int64N(timestampMax),
	}

	if g.UniformKeys > 0 {
		r.Key = binary.AppendUvarint(nil, uint64(g.Rand.IntN(g.UniformKeys)))
		r.Value = bytes.Repeat([]byte{byte(id)}, g.ValueBytes)
		return r
	}

	switch n := g.Rand.IntN(100); {
	case n < 2: // no key
	case n < 6:
		r.Key = []byte{}
	case n < 26:
		r.Key = []byte{'A' + byte(g.Rand.IntN(coldKeyCount))}
	default:
		r.Key = []byte{'a' + byte(g.Rand.IntN(hotKeyCount))}
	}

	if g.Rand.IntN(4) > 0 {
		r.Value = bytes.Repeat([]byte{byte(id)}, g.Rand.IntN(valueBytesMax+1))
	}
	return r
}

// timestampMax is the upper bound for the random timestamps of generated records. The timestamps do
// not increase with the offset.
const timestampMax = 1000
