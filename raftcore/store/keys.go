package store

import (
	"encoding/binary"

	"github.com/multiraftd/multiraftd/raftcore"
)

// Key spaces. The first byte of every key is its key space.
const (
	keySpaceNode   byte = 0
	keySpaceGroups byte = 1
	keySpaceData   byte = 2
)

// Key kinds, which identify the type of record within a key space.
const (
	keyKindFormat           byte = 'F' // this kind and the next four are in keySpaceNode
	keyKindNode             byte = 'N'
	keyKindBootIDs          byte = 'S'
	keyKindSupportedVersion byte = 'K'
	keyKindRecovery         byte = 'R'
	// This kind and the next are in keySpaceGroups, and follow the Raft group ID in the key.
	keyKindHardState       byte = 'H'
	keyKindReplicaIdentity byte = 'I'
	// These kinds are in keySpaceData. In a key, they follow the Raft group ID and the generation
	// (the number of a copy of the replica's data).
	keyKindAppliedState byte = 'A'
	keyKindEntry        byte = 'L'
	keyKindStateMachine byte = 'M'
)

const (
	groupKeyBytes = 1 + 8 + 1        // length of a keySpaceGroups key: key space, Raft group ID, kind
	dataKeyBytes  = 1 + 8 + 8 + 1    // key space, Raft group ID, generation, kind
	entryKeyBytes = dataKeyBytes + 8 // data key followed by the entry index
	// Byte offset of the generation number in a keySpaceData key.
	generationOffsetInKey = groupKeyBytes - 1
)

// raftLogIndexMax is the highest valid log index. raftcore applies the same limit to messages from
// peers. It is low enough that index arithmetic cannot overflow.
const raftLogIndexMax = 1 << 62

// firstKeyGeneration is the generation of a new replica. The generation is a number in the keys of
// the replica's data. Each snapshot that the replica receives is written under the next generation,
// so it does not overwrite the current data.
const firstKeyGeneration = 1

func nodeRecordKey(kind byte) []byte { return []byte{keySpaceNode, kind} }

func raftGroupKey(g raftcore.GroupID, kind byte) []byte {
	k := make([]byte, 0, groupKeyBytes)
	k = append(k, keySpaceGroups)
	k = binary.BigEndian.AppendUint64(k, uint64(g))
	return append(k, kind)
}

func generationDataKey(g raftcore.GroupID, gen uint64, kind byte) []byte {
	k := make([]byte, 0, dataKeyBytes)
	k = append(k, keySpaceData)
	k = binary.BigEndian.AppendUint64(k, uint64(g))
	k = binary.BigEndian.AppendUint64(k, gen)
	return append(k, kind)
}

// appendEntryKey appends the key of log entry i to dst. prefix is the key prefix shared by all
// entries of the log.
func appendEntryKey(dst, prefix []byte, i raftcore.Index) []byte {
	return binary.BigEndian.AppendUint64(append(dst, prefix...), uint64(i))
}

// RaftGroupOfKey returns the Raft group that key belongs to, and whether it is the key of that Raft
// group's hard state. ok is false if the key belongs to no Raft group.
func RaftGroupOfKey(key []byte) (g raftcore.GroupID, isHardState, ok bool) {
	if len(key) < groupKeyBytes || key[0] != keySpaceGroups && key[0] != keySpaceData {
		return 0, false, false
	}
	return raftcore.GroupID(binary.BigEndian.Uint64(key[1:])),
		key[0] == keySpaceGroups && key[groupKeyBytes-1] == keyKindHardState, true
}

// entryKeysUpperBound returns the first key after all entries under prefix.
func entryKeysUpperBound(prefix []byte) []byte {
	end := append([]byte(nil), prefix...)
	end[len(end)-1]++
	return end
}

// groupDataRange returns the key range that holds the log, applied state and state machine data of
// Raft group g. It covers every stored copy of that data, such as a snapshot that is being
// received.
func groupDataRange(g raftcore.GroupID) (lo, hi []byte) {
	lo = generationDataKey(g, 0, 0)[:generationOffsetInKey]
	return lo, prefixUpperBound(lo)
}

// prefixUpperBound returns the first key after all keys that start with prefix, or nil when there
// is none.
func prefixUpperBound(prefix []byte) []byte {
	end := append([]byte(nil), prefix...)
	for i := len(end) - 1; i >= 0; i-- {
		end[i]++
		if end[i] != 0 {
			return end[:i+1]
		}
	}
	return nil
}

// StateMachineKeyPrefix returns the prefix under which the state machine of Raft group g keeps its
// keys. gen is the generation (the numbered copy of the replica's data).
func StateMachineKeyPrefix(g raftcore.GroupID, gen uint64) []byte {
	return generationDataKey(g, gen, keyKindStateMachine)
}

// RowKeySpace is the first byte of the state machine keys that can be sealed, if eight bytes follow
// it. It suits small values that are written once, in ascending order. Any other use is correct
// too.
const RowKeySpace = 1
