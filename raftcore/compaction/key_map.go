package compaction

import (
	"hash/maphash"
	"math"
	"math/bits"

	"github.com/multiraftd/multiraftd/raftcore"
)

// keyMapSlot holds a 96-bit hash of a key and the key's latest offset.
//
// A hash collision would remove a live record. With ten million keys in the map and a billion
// records in the partition, the chance of one in a pass is about 1 in 10^13. A 128-bit hash would
// fit a third fewer keys, and each extra pass reads the whole partition.
type keyMapSlot struct {
	hashHigh uint64
	hashLow  uint32
	// distance is the offset minus keyMap.origin. It is 0 in an empty slot.
	distance uint32
}

const (
	keyMapSlotBytes = 16
	// keyMapLoadPercentMax keeps the probe sequences of absent keys short.
	keyMapLoadPercentMax = 80
)

// keyMap maps keys to their latest offsets in a fixed amount of memory. It is a hash table with
// linear probing.
//
// The hash seeds are random, so that clients cannot construct collisions. They affect only the
// positions in the table, and not the results.
type keyMap struct {
	slots             []keyMapSlot
	keyCount, keysMax int
	origin            raftcore.Offset // one less than the first offset that was added
	highSeed, lowSeed maphash.Seed
}

// newKeyMap returns a map for the given number of keys, or for as many as fit in bytesMax. It holds
// at least one key.
func newKeyMap(keys int64, bytesMax int) *keyMap {
	n := int(max(1, min(keys, int64(bytesMax)/keyMapSlotBytes*keyMapLoadPercentMax/100)))
	return &keyMap{slots: make([]keyMapSlot, max(n+1, n*100/keyMapLoadPercentMax)), keysMax: n, highSeed: maphash.MakeSeed(), lowSeed: maphash.MakeSeed()}
}

// find returns the slot of key, or the empty slot in which key belongs, and the key's hash.
func (m *keyMap) find(key []byte) (slot *keyMapSlot, high uint64, low uint32) {
	high, low = maphash.Bytes(m.highSeed, key), uint32(maphash.Bytes(m.lowSeed, key))
	for i, _ := bits.Mul64(high, uint64(len(m.slots))); ; i++ {
		if i == uint64(len(m.slots)) {
			i = 0
		}
		if slot = &m.slots[i]; slot.distance == 0 || slot.hashHigh == high && slot.hashLow == low {
			return slot, high, low
		}
	}
}

// put records that key occurs at offset, which must be higher than all earlier offsets. It returns
// false, and changes nothing, if the map has no room for the key or the offset.
func (m *keyMap) put(key []byte, offset raftcore.Offset) bool {
	if m.keyCount == 0 {
		m.origin = offset - 1
	}
	slot, high, low := m.find(key)
	if offset-m.origin > math.MaxUint32 || slot.distance == 0 && m.keyCount == m.keysMax {
		return false
	}
	if slot.distance == 0 {
		m.keyCount++
	}
	*slot = keyMapSlot{high, low, uint32(offset - m.origin)}
	return true
}

// supersedes reports whether key occurs after offset.
func (m *keyMap) supersedes(key []byte, offset raftcore.Offset) bool {
	if m.keyCount == 0 {
		return false
	}
	slot, _, _ := m.find(key)
	return slot.distance != 0 && m.origin+raftcore.Offset(slot.distance) > offset
}
