package partition

import (
	"hash/maphash"
	"math/bits"
)

// sessionHashTable maps producer IDs to sessions. It is a hash table with linear probing.
//
// A slot holds only a reference to the session, and the key is read from the session. A slot thus
// takes 4 bytes, instead of 17 in a Go map. The hash has a random seed, because clients choose the
// IDs and could otherwise force collisions. Nothing depends on the order of the slots.
type sessionHashTable struct {
	slots     []slabRef // length is a power of two; at most 3/4 full; 0 marks a free slot
	usedSlots int
	hashSeed  [2]uint64
}

const hashSlotsMin = 8

// firstProbeSlot returns the slot where probing for id starts.
func (x *sessionHashTable) firstProbeSlot(id int64) int {
	hi, lo := bits.Mul64(uint64(id)^x.hashSeed[0], x.hashSeed[1])
	return int(hi^lo) & (len(x.slots) - 1)
}

func (x *sessionHashTable) nextSlot(i int) int { return (i + 1) & (len(x.slots) - 1) }

// findSlot returns the slot that holds id, or a free slot if id is absent.
func (x *sessionHashTable) findSlot(sessions *slab[producerSession], id int64) int {
	i := x.firstProbeSlot(id)
	for x.slots[i] != 0 && sessions.at(x.slots[i]).producerID != id {
		i = x.nextSlot(i)
	}
	return i
}

func (x *sessionHashTable) find(sessions *slab[producerSession], id int64) slabRef {
	if x.usedSlots == 0 {
		return 0
	}
	return x.slots[x.findSlot(sessions, id)]
}

// add inserts id, which must be absent, and grows the table if necessary.
func (x *sessionHashTable) add(sessions *slab[producerSession], id int64, p slabRef) {
	if 4*(x.usedSlots+1) > 3*len(x.slots) {
		x.rebuild(sessions, x.usedSlots+1)
	}
	x.insertWithoutGrowing(id, p)
}

// insertWithoutGrowing stores session p in the first free slot for producer id. It does not check
// whether id is already present. That check would load the session of each occupied slot, which
// would dominate the cost.
func (x *sessionHashTable) insertWithoutGrowing(id int64, p slabRef) {
	i := x.firstProbeSlot(id)
	for x.slots[i] != 0 {
		i = x.nextSlot(i)
	}
	x.slots[i] = p
	x.usedSlots++
}

// rebuild allocates a new hash table with capacity for count producer sessions, and reinserts all
// sessions. It runs whenever the number of sessions doubles, and takes tens of milliseconds for a
// million sessions. It skips a session that has no accepted batch.
func (x *sessionHashTable) rebuild(sessions *slab[producerSession], count int) {
	size := hashSlotsMin
	for 4*count > 3*size {
		size *= 2
	}

	x.slots = make([]slabRef, size)
	x.usedSlots = 0
	x.hashSeed = [2]uint64{maphash.String(maphash.MakeSeed(), "a"), maphash.String(maphash.MakeSeed(), "b") | 1}
	for p := slabRef(1); p <= sessions.highestSlot; p++ {
		if s := sessions.at(p); s.lastBatch.recordCount > 0 {
			x.insertWithoutGrowing(s.producerID, p)
		}
	}
}

// remove deletes the session of producer id, which must be present. It moves later entries into the
// freed slot where necessary, so that linear probing still finds them.
func (x *sessionHashTable) remove(sessions *slab[producerSession], id int64) {
	gap := x.findSlot(sessions, id)
	for i := x.nextSlot(gap); x.slots[i] != 0; i = x.nextSlot(i) {
		distance := (i - x.firstProbeSlot(sessions.at(x.slots[i]).producerID)) & (len(x.slots) - 1)
		if distance >= (i-gap)&(len(x.slots)-1) {
			x.slots[gap] = x.slots[i]
			gap = i
		}
	}

	x.slots[gap] = 0
	x.usedSlots--
}
