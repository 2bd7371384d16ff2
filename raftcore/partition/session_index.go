package partition

import (
	"hash/maphash"
	"math/bits"
)

// sessionIndex maps producer IDs to sessions. It is a hash table with linear probing that stores
// only slab references and reads the keys from the slab, so a slot takes 4 bytes instead of the 17
// of a Go map. A random seed keeps clients, which choose the IDs, from forcing collisions. Nothing
// depends on the order of the slots.
type sessionIndex struct {
	slots     []slabRef // length is a power of two; at most 3/4 full; 0 marks a free slot
	usedSlots int
	seed      [2]uint64
}

const indexSlotsMin = 8

// homeSlot returns the slot where probing for id starts.
func (x *sessionIndex) homeSlot(id int64) int {
	hi, lo := bits.Mul64(uint64(id)^x.seed[0], x.seed[1])
	return int(hi^lo) & (len(x.slots) - 1)
}

func (x *sessionIndex) nextSlot(i int) int { return (i + 1) & (len(x.slots) - 1) }

// findSlot returns the slot that holds id, or a free slot if id is absent.
func (x *sessionIndex) findSlot(all *slab[producerSession], id int64) int {
	i := x.homeSlot(id)
	for x.slots[i] != 0 && all.at(x.slots[i]).producerID != id {
		i = x.nextSlot(i)
	}
	return i
}

func (x *sessionIndex) find(all *slab[producerSession], id int64) slabRef {
	if x.usedSlots == 0 {
		return 0
	}
	return x.slots[x.findSlot(all, id)]
}

// add inserts id, which must be absent, and grows the table if necessary.
func (x *sessionIndex) add(all *slab[producerSession], id int64, p slabRef) {
	if 4*(x.usedSlots+1) > 3*len(x.slots) {
		x.build(all, x.usedSlots+1)
	}
	x.put(id, p)
}

// put stores p in the first free slot for id. It does not compare keys on the way, because loading
// them from the slab would dominate the cost.
func (x *sessionIndex) put(id int64, p slabRef) {
	i := x.homeSlot(id)
	for x.slots[i] != 0 {
		i = x.nextSlot(i)
	}
	x.slots[i] = p
	x.usedSlots++
}

// build rebuilds the table with capacity for count sessions, from all sessions that have a batch.
// It runs whenever their number doubles, and takes tens of milliseconds for a million.
func (x *sessionIndex) build(all *slab[producerSession], count int) {
	size := indexSlotsMin
	for 4*count > 3*size {
		size *= 2
	}
	x.slots, x.usedSlots = make([]slabRef, size), 0
	x.seed = [2]uint64{maphash.String(maphash.MakeSeed(), "a"), maphash.String(maphash.MakeSeed(), "b") | 1}
	for p := slabRef(1); p <= all.highestSlot; p++ {
		if s := all.at(p); s.lastBatch.recordCount > 0 {
			x.put(s.producerID, p)
		}
	}
}

// remove deletes id, which must be present, and shifts later slots back so that probing still finds
// them.
func (x *sessionIndex) remove(all *slab[producerSession], id int64) {
	gap := x.findSlot(all, id)
	for i := x.nextSlot(gap); x.slots[i] != 0; i = x.nextSlot(i) {
		distance := (i - x.homeSlot(all.at(x.slots[i]).producerID)) & (len(x.slots) - 1)
		if distance >= (i-gap)&(len(x.slots)-1) {
			x.slots[gap], gap = x.slots[i], i
		}
	}
	x.slots[gap] = 0
	x.usedSlots--
}
