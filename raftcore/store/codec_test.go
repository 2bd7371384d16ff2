package store

import (
	"errors"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/multiraftd/multiraftd/raftcore/store/internal/layout"
)

// Corruption must not be mistaken for valid data. For example, a deleted replica would run again if
// a tombstone flag of 16 were read as false.
func TestDecodeRejectsNonCanonicalValues(t *testing.T) {
	state := State{
		AppliedIndex: 9,
		AppliedTerm:  3,
		ConfState:    &raftpb.ConfState{Voters: []uint64{1, 2}},
		Members:      testMembers,
	}

	members := func(pairs ...byte) []byte {
		s := State{AppliedIndex: 9, ConfState: &raftpb.ConfState{}}
		value := s.encode()
		return append(append(value[:len(value)-1], byte(len(pairs)/2)), pairs...)
	}

	if _, err := decodeState(members(1, 11, 2, 12)); err != nil {
		t.Fatalf("decodeState(canonical value) = %v, want success", err)
	}

	state.AppliedIndex = layout.RaftLogIndexMax + 1
	for name, row := range map[string]struct {
		kind  string
		value []byte
	}{
		"a tombstone flag of 16": {"identity", []byte{layout.ValueEncodingVersion, 2, 1, 16}},
		"a number in two bytes":  {"identity", []byte{layout.ValueEncodingVersion, 0x82, 0, 1, 0}},
		"an entry type beyond its range": {"entry",
			[]byte{layout.ValueEncodingVersion, 0x80, 0x80, 0x80, 0x80, 0x20, 3, 'x'}},
		"a state beyond its range": {"node",
			[]byte{layout.ValueEncodingVersion, 1, 'c', 1, 's', 3, 1, 0x80, 0x80, 0x80, 0x80, 0x20, 0}},
		"an applied index near overflow": {"applied state", state.encode()},
		"members that descend":           {"applied state", members(2, 12, 1, 11)},
		"a member twice":                 {"applied state", members(1, 11, 1, 12)},
		"a membership that is left by 2": {"applied state",
			[]byte{layout.ValueEncodingVersion, 9, 3, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 0, 0}},
		"a hard state with more behind it":  {"hard state", append(encodeHardState(1, 0, 1), 0)},
		"a format record in another length": {"format", []byte(formatMagic)},
	} {
		if _, err := roundTripByRecordType[row.kind](row.value); !errors.Is(err, ErrDamaged) {
			t.Errorf("decoding %s (%s) = %v, want ErrDamaged", row.kind, name, err)
		}
	}

	_, err := new(Log).parseEntryIndex(layout.AppendEntryKey(nil,
		layout.GenerationDataKey(testGroup, 1, layout.KeyKindEntry),
		layout.RaftLogIndexMax+1))
	if !errors.Is(err, ErrDamaged) {
		t.Errorf("parseEntryIndex(raftLogIndexMax+1) = %v, want ErrDamaged", err)
	}
}
