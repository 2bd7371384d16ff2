package store

import (
	"encoding/binary"
	"fmt"
	"math/bits"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/layout"
)

// singleAllocationEntry holds an Entry together with the values that its Term, Index and Type
// fields point to, so that decoding takes one allocation instead of four.
type singleAllocationEntry struct {
	raftpb.Entry
	term, index uint64
	kind        raftpb.EntryType
}

// entryHeaderBytesMax is the maximum size of a stored entry's header: the encoding version, then
// the type and term as uvarints. The entry's data follows the header unchanged.
const entryHeaderBytesMax = 1 + 2*binary.MaxVarintLen64

func appendEntryHeader(dst []byte, e *raftpb.Entry) []byte {
	dst = append(dst, layout.ValueEncodingVersion)
	dst = binary.AppendUvarint(dst, uint64(e.GetType()))
	return binary.AppendUvarint(dst, e.GetTerm())
}

// parseStoredEntry returns the type, term and data of a stored entry. data aliases value.
func parseStoredEntry(value []byte) (kind raftpb.EntryType, term uint64, data []byte, err error) {
	d := layout.NewDecoder("entry", value)
	kind = raftpb.EntryType(d.ReadEnum())
	term = d.ReadUvarint()
	data = d.Remaining
	if d.Invalid {
		return 0, 0, nil, fmt.Errorf("%w: cannot decode the header of a stored Raft log entry", ErrDamaged)
	}
	return kind, term, data, nil
}

// decodeEntry decodes the stored entry at index i. The result does not alias value.
func decodeEntry(i raftcore.Index, value []byte) (*raftpb.Entry, error) {
	kind, term, data, err := parseStoredEntry(value)
	if err != nil {
		return nil, err
	}

	s := &singleAllocationEntry{index: uint64(i), term: term, kind: kind}
	s.Index = &s.index
	s.Term = &s.term
	s.Type = &s.kind
	if len(data) > 0 {
		s.Data = append([]byte(nil), data...)
	}
	return &s.Entry, nil
}

// entryProtoSize computes proto.Size(e) without reflection, because Log.Entries needs the size of
// every entry that it returns.
func entryProtoSize(e *raftpb.Entry) uint64 {
	n := 0
	if e.Type != nil {
		n += 1 + uvarintSize(uint64(*e.Type))
	}
	if e.Term != nil {
		n += 1 + uvarintSize(*e.Term)
	}
	if e.Index != nil {
		n += 1 + uvarintSize(*e.Index)
	}
	if e.Data != nil {
		n += 1 + uvarintSize(uint64(len(e.Data))) + len(e.Data)
	}
	return uint64(n)
}

func uvarintSize(v uint64) int { return (bits.Len64(v|1) + 6) / 7 }

// limitEntriesToBytes returns the longest prefix of ents that fits in maxBytes, and its size. The
// prefix includes at least one entry.
func limitEntriesToBytes(ents []*raftpb.Entry, maxBytes uint64) ([]*raftpb.Entry, uint64) {
	size := uint64(0)
	for i, e := range ents {
		next := size + entryProtoSize(e)
		if i > 0 && next > maxBytes {
			return ents[:i:i], size
		}
		size = next
	}
	return ents[:len(ents):len(ents)], size
}

func encodeHardState(term, vote, commit uint64) []byte {
	v := binary.AppendUvarint(layout.NewBufferWithVersion(1+3*binary.MaxVarintLen64), term)
	v = binary.AppendUvarint(v, vote)
	return binary.AppendUvarint(v, commit)
}

func decodeHardState(value []byte) (*raftpb.HardState, error) {
	d := layout.NewDecoder("Raft hard state", value)
	hs := &raftpb.HardState{Term: new(d.ReadUvarint()), Vote: new(d.ReadUvarint()), Commit: new(d.ReadUvarint())}
	return hs, d.Err()
}
