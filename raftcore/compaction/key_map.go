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
// records in the partition, the chance of a collision in one compaction pass is about 1 in 10^13.
// With a 128-bit hash, a third fewer keys would fit in the map. Compaction would then need more
// passes, and each pass reads the whole partition.
type keyMapSlot struct {
	hashHigh uint64
	hashLow  uint32
	// relativeOffset is the key's latest offset minus keyMap.relativeOffsetBase. It is 0 in an
	// empty slot.
	relativeOffset uint32
}

const (
	// keyMapSlotBytes is the memory per slot: 16 bytes for the keyMapSlot and 1 byte of
	// keyMap.supersededBitset.
	keyMapSlotBytes = 16 + 1
	// keyMapLoadPercentMax is the hash table's maximum load factor. It keeps the lookup of a
	// missing key short.
	keyMapLoadPercentMax = 80
)

// keyMap maps record keys to their latest offsets in a fixed amount of memory. It is a hash table
// with linear probing.
//
// The hash seeds are random, so that clients cannot construct collisions. Compaction is still
// deterministic, because the seeds affect only the positions of keys in the table.
type keyMap struct {
	slots             []keyMapSlot
	keyCount, keysMax int
	// Offset that stored offsets are relative to: one less than the first offset added.
	relativeOffsetBase raftcore.Offset
	highSeed, lowSeed  maphash.Seed
	// supersededBitset marks the records that have a later record with the same key. Bit i stands
	// for offset relativeOffsetBase+i. Offsets beyond the bitset are looked up in slots instead.
	//
	// The bitset is an optimization. Compaction visits records in offset order and so reads the
	// bitset sequentially, whereas each lookup in slots costs a cache miss.
	supersededBitset []uint8
	// prefetchSink receives the sum of the prefetch loads in putAll, so that the compiler cannot
	// optimize them away.
	prefetchSink uint32
}

// hashedKey is the hash of a record's key, with the record's offset.
type hashedKey struct {
	hashHigh uint64
	hashLow  uint32
	offset   raftcore.Offset
}

// newKeyMap returns a map for the given number of keys, or for as many as fit in bytesMax. It holds
// at least one key.
func newKeyMap(keys int64, bytesMax int) *keyMap {
	n := int(max(1, min(keys, int64(bytesMax)/keyMapSlotBytes*keyMapLoadPercentMax/100)))
	slots := max(n+1, n*100/keyMapLoadPercentMax)
	return &keyMap{
		slots:            make([]keyMapSlot, slots),
		supersededBitset: make([]uint8, slots),
		keysMax:          n,
		highSeed:         maphash.MakeSeed(),
		lowSeed:          maphash.MakeSeed(),
	}
}

func (m *keyMap) hash(key []byte, offset raftcore.Offset) hashedKey {
	return hashedKey{maphash.Bytes(m.highSeed, key), uint32(maphash.Bytes(m.lowSeed, key)), offset}
}

func (m *keyMap) firstProbeIndex(k hashedKey) uint64 {
	i, _ := bits.Mul64(k.hashHigh, uint64(len(m.slots)))
	return i
}

// find returns the slot of a key, or the empty slot in which the key belongs.
func (m *keyMap) find(k hashedKey) *keyMapSlot {
	for i := m.firstProbeIndex(k); ; i++ {
		if i == uint64(len(m.slots)) {
			i = 0
		}
		if slot := &m.slots[i]; slot.relativeOffset == 0 || slot.hashHigh == k.hashHigh && slot.hashLow == k.hashLow {
			return slot
		}
	}
}

// putAll adds keys in order, and returns how many it added. It stops when the map is full, or when
// an offset is too far from m.relativeOffsetBase to fit in 32 bits. Each offset must be higher than
// all earlier offsets.
func (m *keyMap) putAll(keys []hashedKey) int {
	// Prefetch the slots of all keys. The loads do not depend on each other, so the CPU overlaps
	// their cache misses.
	var sum uint32
	for _, k := range keys {
		sum += m.slots[m.firstProbeIndex(k)].relativeOffset
	}

	m.prefetchSink = sum
	for i, k := range keys {
		if !m.put(k) {
			return i
		}
	}
	return len(keys)
}

func (m *keyMap) put(k hashedKey) bool {
	if m.keyCount == 0 {
		m.relativeOffsetBase = k.offset - 1
	}

	slot := m.find(k)
	switch {
	case k.offset-m.relativeOffsetBase > math.MaxUint32, slot.relativeOffset == 0 && m.keyCount == m.keysMax:
		return false
	case slot.relativeOffset == 0:
		m.keyCount++
	case int(slot.relativeOffset/8) < len(m.supersededBitset):
		m.supersededBitset[slot.relativeOffset/8] |= 1 << (slot.relativeOffset % 8)
	}

	*slot = keyMapSlot{k.hashHigh, k.hashLow, uint32(k.offset - m.relativeOffsetBase)}
	return true
}

// hasLaterOffset reports whether the record with the given key and offset is superseded, that is,
// whether the map holds a later offset for the key.
func (m *keyMap) hasLaterOffset(key []byte, offset raftcore.Offset) bool {
	if m.keyCount == 0 {
		return false
	}

	distance := offset - m.relativeOffsetBase
	if offset > m.relativeOffsetBase && int64(distance/8) < int64(len(m.supersededBitset)) {
		return m.supersededBitset[distance/8]&(1<<(distance%8)) != 0
	}

	slot := m.find(m.hash(key, offset))
	return slot.relativeOffset != 0 && m.relativeOffsetBase+raftcore.Offset(slot.relativeOffset) > offset
}
