package partition

// slabChunkLen is the number of values per allocation. It is small because most partitions have few
// producers.
const slabChunkLen = 8

// slabRef is the 1-based position of a value in a slab. Zero means none.
type slabRef uint32

// slab is an allocator for values without pointers. It stores them in fixed-size chunks that never
// move. This has three benefits: the garbage collector does not scan the values, a slabRef is half
// the size of a pointer, and growing copies no values.
type slab[T any] struct {
	chunks      []*[slabChunkLen]T
	highestSlot slabRef   // highest slot ever allocated
	freeSlots   []slabRef // released slots, available for reuse
}

// alloc returns a free slot and a pointer to its zero value.
func (s *slab[T]) alloc() (slabRef, *T) {
	if n := len(s.freeSlots); n > 0 {
		p := s.freeSlots[n-1]
		s.freeSlots = s.freeSlots[:n-1]
		return p, s.at(p)
	}

	if int(s.highestSlot) == len(s.chunks)*slabChunkLen {
		s.chunks = append(s.chunks, new([slabChunkLen]T))
	}

	s.highestSlot++
	return s.highestSlot, s.at(s.highestSlot)
}

func (s *slab[T]) at(p slabRef) *T { return &s.chunks[(p-1)/slabChunkLen][(p-1)%slabChunkLen] }

// release zeroes a slot and makes it available for reuse. Existing pointers to it must no longer be
// used.
func (s *slab[T]) release(p slabRef) {
	var zero T
	*s.at(p) = zero
	s.freeSlots = append(s.freeSlots, p)
}

// allocatedCount returns the number of allocated slots.
func (s *slab[T]) allocatedCount() int { return int(s.highestSlot) - len(s.freeSlots) }
