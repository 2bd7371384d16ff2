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
	kindFormat           byte = 'F' // kinds in keySpaceNode
	kindNode             byte = 'N'
	kindBootIDs          byte = 'S'
	kindSupportedVersion byte = 'K'
	kindRecovery         byte = 'R'
	kindHardState        byte = 'H' // kinds in keySpaceGroups; they follow the group ID
	kindIdentity         byte = 'I'
	// Kinds in keySpaceData; they follow the group ID and generation.
	kindAppliedState byte = 'A'
	kindEntry        byte = 'L'
	kindStateMachine byte = 'M'
)

const (
	groupKeyBytes    = 1 + 8 + 1         // key space, Raft group ID, kind
	dataKeyBytes     = 1 + 8 + 8 + 1     // key space, Raft group ID, generation, kind
	entryKeyBytes    = dataKeyBytes + 8  // data key followed by the entry index
	generationOffset = groupKeyBytes - 1 // offset of the generation in a data key
)

// entryIndexMax is the highest valid entry index. It matches the limit that raftcore accepts from
// peers, and is far from overflow.
const entryIndexMax = 1 << 62

// firstGeneration is the generation of a new replica's keys. Each received snapshot is written to
// the next generation.
const firstGeneration = 1

func nodeKey(kind byte) []byte { return []byte{keySpaceNode, kind} }

func groupKey(g raftcore.GroupID, kind byte) []byte {
	k := make([]byte, 0, groupKeyBytes)
	k = append(k, keySpaceGroups)
	k = binary.BigEndian.AppendUint64(k, uint64(g))
	return append(k, kind)
}

func dataKey(g raftcore.GroupID, gen uint64, kind byte) []byte {
	k := make([]byte, 0, dataKeyBytes)
	k = append(k, keySpaceData)
	k = binary.BigEndian.AppendUint64(k, uint64(g))
	k = binary.BigEndian.AppendUint64(k, gen)
	return append(k, kind)
}

// entryKey appends the key of entry i to dst. prefix is the dataKey of the group's entries.
func entryKey(dst, prefix []byte, i raftcore.Index) []byte {
	return binary.BigEndian.AppendUint64(append(dst, prefix...), uint64(i))
}

// KeyGroup returns the group that key belongs to and whether key is that group's hard state. ok is
// false for keys that belong to the node.
func KeyGroup(key []byte) (g raftcore.GroupID, hard, ok bool) {
	if len(key) < groupKeyBytes || key[0] != keySpaceGroups && key[0] != keySpaceData {
		return 0, false, false
	}
	return raftcore.GroupID(binary.BigEndian.Uint64(key[1:])), key[0] == keySpaceGroups && key[groupKeyBytes-1] == kindHardState, true
}

// entriesEnd returns the first key after all entries under prefix.
func entriesEnd(prefix []byte) []byte {
	end := append([]byte(nil), prefix...)
	end[len(end)-1]++
	return end
}

// groupDataRange returns the key range that holds all generations of g in the data key space.
func groupDataRange(g raftcore.GroupID) (lo, hi []byte) {
	lo = dataKey(g, 0, 0)[:generationOffset]
	return lo, prefixEnd(lo)
}

// prefixEnd returns the first key after all keys that start with prefix, or nil when there is none.
func prefixEnd(prefix []byte) []byte {
	end := append([]byte(nil), prefix...)
	for i := len(end) - 1; i >= 0; i-- {
		if end[i]++; end[i] != 0 {
			return end[:i+1]
		}
	}
	return nil
}

// MachinePrefix returns the prefix under which the state machine of g keeps its keys.
func MachinePrefix(g raftcore.GroupID, gen uint64) []byte { return dataKey(g, gen, kindStateMachine) }
