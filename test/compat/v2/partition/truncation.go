package partition

import (
	"encoding/binary"

	"github.com/multiraftd/multiraftd/raftcore"
)

// truncationMagic is the prefix of an encoded truncation command. A client cannot forge a
// truncation by starting a batch with these bytes: a truncation is shorter than a batch header, and
// nodes reject batches that short.
const (
	truncationMagic    = "mrtrunc\x01" // the last byte is the format version
	truncationBytesMax = len(truncationMagic) + 3*binary.MaxVarintLen64
)

// Truncation is a payload that makes all replicas delete the records before an offset. Only the
// leader creates truncations; clients cannot.
type Truncation struct {
	// NewLogStart is the new log start offset. It must be the first offset of a Raft entry, the
	// high watermark, or the current log start offset.
	NewLogStart       raftcore.Offset
	StartBytePosition uint64         // cumulative size of all batches before NewLogStart
	CompactableIndex  raftcore.Index // the last Raft entry whose records are all below NewLogStart
}

// recordlessEntriesMax is how many Raft entries without records may accumulate at the start of the
// log before they are discarded. Each truncation itself adds such an entry, so a limit of 0 would
// cause endless truncations.
const recordlessEntriesMax = 8

// Empty returns a truncation that deletes no records, but lets the Raft log be compacted up to
// index last. The entries up to last must contain no records. The result is false if that would
// free at most recordlessEntriesMax entries.
func (m *Machine) Empty(last raftcore.Index) (Truncation, bool) {
	b := &m.bounds
	return Truncation{NewLogStart: b.logStart, StartBytePosition: b.startBytePosition, CompactableIndex: last}, last > b.compactableRaftIndex+recordlessEntriesMax
}

// AppendTo appends the encoding of t to dst.
func (t Truncation) AppendTo(dst []byte) []byte {
	dst = append(dst, truncationMagic...)
	dst = binary.AppendUvarint(dst, uint64(t.NewLogStart))
	dst = binary.AppendUvarint(dst, t.StartBytePosition)
	return binary.AppendUvarint(dst, uint64(t.CompactableIndex))
}

// decodeTruncation decodes a payload and reports whether it is a truncation in the known format
// version.
func decodeTruncation(payload []byte) (Truncation, bool) {
	if len(payload) < len(truncationMagic) || len(payload) > truncationBytesMax || string(payload[:len(truncationMagic)]) != truncationMagic {
		return Truncation{}, false
	}
	f := fieldDecoder{rest: payload[len(truncationMagic):]}
	t := Truncation{NewLogStart: raftcore.Offset(f.uvarint()), StartBytePosition: f.uvarint(), CompactableIndex: raftcore.Index(f.uvarint())}
	return t, f.fullyDecoded()
}

// truncate applies t by advancing the log start offset. An outdated truncation, such as one from a
// deposed leader, is a Duplicate. An inconsistent truncation is Invalid and changes nothing.
//
// first is the high watermark before the current entry. A truncation cannot delete records from
// that offset on.
func (m *Machine) truncate(t Truncation, at raftcore.Index, first raftcore.Offset) raftcore.Outcome {
	b := &m.bounds
	switch {
	case t.NewLogStart <= b.logStart && t.CompactableIndex <= b.compactableRaftIndex:
		return raftcore.Outcome{Verdict: raftcore.Duplicate, Offset: b.logStart}
	case t.NewLogStart < b.logStart || t.NewLogStart > first || t.CompactableIndex < b.compactableRaftIndex || t.CompactableIndex >= at || t.StartBytePosition < b.startBytePosition || t.StartBytePosition > b.endBytePosition,
		t.NewLogStart == b.logStart && t.StartBytePosition != b.startBytePosition:
		return raftcore.Outcome{Verdict: raftcore.Invalid, Offset: -1}
	}
	b.logStart, b.startBytePosition, b.compactableRaftIndex = t.NewLogStart, t.StartBytePosition, t.CompactableIndex
	return raftcore.Outcome{Verdict: raftcore.Accepted, Offset: t.NewLogStart}
}
