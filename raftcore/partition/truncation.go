package partition

import (
	"encoding/binary"

	"github.com/multiraftd/multiraftd/raftcore"
)

// truncationMagic is the prefix of an encoded Truncation. A client controls the first bytes of its
// batches and could imitate the prefix, so it is the size that distinguishes the two: a command is
// always shorter than a batch header.
const (
	truncationMagic    = "mrtrunc"
	truncationBytesMax = len(truncationMagic) + 1 + 4*binary.MaxVarintLen64
)

// Format versions of a Truncation, stored in the byte after the magic. Version 2 requires
// raftcore.Version4; older builds treat it as an invalid batch.
const (
	truncationVersion  = 1
	truncationVersion2 = 2 // adds Into
)

// Truncation is the control command that deletes the records before an offset on all replicas. Only
// the leader creates it; clients cannot.
type Truncation struct {
	To      raftcore.Offset // the new log start offset
	Bytes   uint64          // batch bytes ever written before the row that holds To
	Discard raftcore.Index  // last Raft entry with no record at or after To
	// Into is the number of records before To that are in the same entry as To. They stay on disk
	// until the whole entry is deleted. It is always 0 for retention.
	Into int64
}

// emptyEntriesMax is how many Raft entries without records may precede the first record before they
// are truncated. Each election and each truncation adds such an entry, so the limit must allow
// several. Otherwise truncations would trigger each other forever.
const emptyEntriesMax = 8

// Empty returns a Truncation that deletes no records and only lets the Raft log drop the entries up
// to last. Those entries must hold no records; they may hold rejected batches, for example. It
// returns false unless there are more than emptyEntriesMax of them.
func (m *Machine) Empty(last raftcore.Index) (Truncation, bool) {
	b := &m.state
	return Truncation{To: b.logStart, Bytes: b.startBytes, Discard: last}, last > b.discardedIndex+emptyEntriesMax
}

// AppendTo appends the encoding of t to dst.
func (t Truncation) AppendTo(dst []byte) []byte {
	version := byte(truncationVersion)
	if t.Into > 0 {
		version = truncationVersion2
	}
	dst = append(append(dst, truncationMagic...), version)
	dst = binary.AppendUvarint(dst, uint64(t.To))
	dst = binary.AppendUvarint(dst, t.Bytes)
	dst = binary.AppendUvarint(dst, uint64(t.Discard))
	if t.Into > 0 {
		dst = binary.AppendUvarint(dst, uint64(t.Into))
	}
	return dst
}

// decodeTruncation decodes payload, and returns false unless it is a Truncation of a known version.
func decodeTruncation(payload []byte) (Truncation, bool) {
	if len(payload) < len(truncationMagic) || len(payload) > truncationBytesMax || string(payload[:len(truncationMagic)]) != truncationMagic {
		return Truncation{}, false
	}
	f := newFieldDecoder(payload[len(truncationMagic):], truncationVersion, truncationVersion2)
	t := Truncation{To: raftcore.Offset(f.uvarint()), Bytes: f.uvarint(), Discard: raftcore.Index(f.uvarint())}
	if f.version >= truncationVersion2 {
		t.Into = int64(f.uvarintAtMost(offsetMax))
		f.malformed = f.malformed || t.Into == 0
	}
	return t, f.fullyDecoded()
}

// truncate advances the log start. A command that is already covered, such as a late one from a
// deposed leader, is a Duplicate. An inconsistent one is Invalid on every replica and changes
// nothing. first is the high watermark before the entry; a truncation cannot delete records of its
// own entry.
func (m *Machine) truncate(t Truncation, at raftcore.Index, first raftcore.Offset) raftcore.Outcome {
	b := &m.state
	switch {
	case t.To <= b.logStart && t.Discard <= b.discardedIndex:
		return raftcore.Outcome{Verdict: raftcore.Duplicate, Offset: b.logStart}
	case t.To < b.logStart || t.To > first || t.Discard < b.discardedIndex || t.Discard >= at || t.Bytes < b.startBytes || t.Bytes > b.endBytes,
		t.To == b.logStart && t.Bytes != b.startBytes,
		// A partly truncated row must keep at least one record.
		t.Into > 0 && (t.To == first || t.Into > int64(t.To)):
		return raftcore.Outcome{Verdict: raftcore.Invalid, Offset: -1}
	}
	if t.To > b.logStart {
		m.firstRowOffset = t.To - raftcore.Offset(t.Into)
	}
	b.logStart, b.startBytes, b.discardedIndex = t.To, t.Bytes, t.Discard
	return raftcore.Outcome{Verdict: raftcore.Accepted, Offset: t.To}
}
