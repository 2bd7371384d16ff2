package store

import (
	"encoding/binary"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/layout"
)

// RaftGroupOfKey returns the Raft group that key belongs to, and whether it is the key of that Raft
// group's hard state. ok is false if the key belongs to no Raft group.
func RaftGroupOfKey(key []byte) (g raftcore.GroupID, isHardState, ok bool) {
	if len(key) < layout.GroupKeyBytes || key[0] != layout.KeySpaceGroups && key[0] != layout.KeySpaceData {
		return 0, false, false
	}
	return raftcore.GroupID(binary.BigEndian.Uint64(key[1:])),
		key[0] == layout.KeySpaceGroups && key[layout.GroupKeyBytes-1] == layout.KeyKindHardState, true
}

// StateMachineKeyPrefix returns the prefix under which the state machine of Raft group g keeps its
// keys. gen is the generation (the numbered copy of the replica's data).
func StateMachineKeyPrefix(g raftcore.GroupID, gen uint64) []byte {
	return layout.GenerationDataKey(g, gen, layout.KeyKindStateMachine)
}

// RowKeySpace is the first byte of the state machine keys that can be sealed, if eight bytes follow
// it. It suits small values that are written once, in ascending order. Any other use is correct
// too.
const RowKeySpace = 1
