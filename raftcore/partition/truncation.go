package partition

import (
	"encoding/binary"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// truncationMagic is the prefix of an encoded Truncation command. A client controls the first bytes
// of its record batches, so a batch could start with this prefix. The batch still cannot be
// mistaken for the command, because the command is shorter than a batch header.
const (
	truncationMagic    = "mrtrunc"
	truncationBytesMax = len(truncationMagic) + 1 + 4*binary.MaxVarintLen64
)

// Format versions of an encoded Truncation, stored in the byte after truncationMagic. Format
// version 2 requires cluster version 4. Older builds treat it as an invalid record batch.
const (
	truncationVersion  = 1
	truncationVersion2 = 2 // adds the field Truncation.Into
)

// Truncation is the control command that deletes the records before an offset on all replicas. Only
// the leader creates it; clients cannot.
type Truncation struct {
	To raftcore.Offset // the new log start offset
	// Bytes is the total size of the batches in all Raft entries that precede the entry with the
	// new log start offset.
	Bytes uint64
	// Discard is the index of the last Raft entry that the truncation makes deletable. No entry up
	// to it has a record at or after the new log start offset.
	Discard raftcore.Index
	// Into is the number of records that precede offset To within the same Raft entry. It is 0 if
	// To is the entry's first offset. Those records stay on disk until the whole entry is deleted.
	// Retention always truncates at entry boundaries.
	Into int64
}

// recordlessRaftEntriesMax is how many Raft entries without records may precede the first record
// before a truncation removes them. It must allow several, because each election and each
// truncation adds such an entry. Otherwise each truncation would trigger another one.
const recordlessRaftEntriesMax = 8

// Empty returns a Truncation that deletes no records, but lets the Raft log drop its entries up to
// the given index. The caller must ensure that those entries hold no accepted records. Empty
// returns false unless the Truncation would drop more than recordlessRaftEntriesMax entries.
func (m *StateMachine) Empty(last raftcore.Index) (Truncation, bool) {
	b := &m.state
	return Truncation{To: b.logStart, Bytes: b.bytesBeforeLogStart, Discard: last}, last > b.lastDeletableRaftIndex+recordlessRaftEntriesMax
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
	f := newVarintFieldDecoder(payload[len(truncationMagic):], truncationVersion, truncationVersion2)
	t := Truncation{To: raftcore.Offset(f.uvarint()), Bytes: f.uvarint(), Discard: raftcore.Index(f.uvarint())}
	if f.formatVersion >= truncationVersion2 {
		t.Into = int64(f.uvarintAtMost(offsetMax))
		f.malformed = f.malformed || t.Into == 0
	}
	return t, f.fullyDecoded()
}

// applyTruncation advances the log start offset to t.To. The result is Duplicate if the log already
// starts there or later, for example when a deposed leader's command arrives late. An inconsistent
// command is Invalid on every replica and changes nothing.
//
// entryStart is the high watermark before the Raft entry that holds the command. A truncation
// cannot delete records that are in the same Raft entry as the command.
func (m *StateMachine) applyTruncation(t Truncation, at raftcore.Index, entryStart raftcore.Offset, writes *store.Batch) raftcore.Outcome {
	b := &m.state
	if b.hasPackedRange() && t.To <= b.compaction.PackedEnd {
		return m.truncatePacks(t.To, writes)
	}
	switch {
	case t.To <= b.logStart && t.Discard <= b.lastDeletableRaftIndex:
		return raftcore.Outcome{Verdict: raftcore.Duplicate, Offset: b.logStart}
	case t.To < b.logStart || t.To > entryStart || t.Discard < b.lastDeletableRaftIndex || t.Discard >= at || t.Bytes < b.bytesBeforeLogStart || t.Bytes > b.totalBytesWritten,
		t.To == b.logStart && t.Bytes != b.bytesBeforeLogStart,
		// A truncation within an entry must leave at least one of the entry's records.
		t.Into > 0 && (t.To == entryStart || t.Into > int64(t.To)):
		return raftcore.Outcome{Verdict: raftcore.Invalid, Offset: -1}
	}
	m.removePacks(0, t.To, writes)
	if t.To > b.logStart {
		m.offsetIndexStart = t.To - raftcore.Offset(t.Into)
	}
	b.logStart, b.bytesBeforeLogStart, b.lastDeletableRaftIndex = t.To, t.Bytes, t.Discard
	return raftcore.Outcome{Verdict: raftcore.Accepted, Offset: t.To}
}

// truncatePacks advances the log start to an offset in the compacted part of the log. It needs only
// Truncation.To. The command's other fields describe the offset index, which does not change here.
// They may also be stale, if they were computed before the compaction.
func (m *StateMachine) truncatePacks(to raftcore.Offset, writes *store.Batch) raftcore.Outcome {
	if to <= m.state.logStart {
		return raftcore.Outcome{Verdict: raftcore.Duplicate, Offset: m.state.logStart}
	}
	m.removePacks(0, to, writes)
	m.state.logStart = to
	return raftcore.Outcome{Verdict: raftcore.Accepted, Offset: to}
}
