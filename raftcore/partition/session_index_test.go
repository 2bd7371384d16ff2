package partition

import (
	"testing"

	"pgregory.net/rapid"
)

func TestSessionIndexMatchesMap(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var x sessionHashTable
		var all slab[producerSession]
		known := map[int64]slabRef{}
		for range rapid.IntRange(0, 300).Draw(t, "steps") {
			id := rapid.Int64Range(0, 60).Draw(t, "id")
			if p, ok := known[id]; ok && rapid.Bool().Draw(t, "remove") {
				x.remove(&all, id)
				all.release(p)
				delete(known, id)
			} else if !ok {
				p, s := all.alloc()
				s.producerID = id
				known[id] = p
				x.add(&all, id, p)
				s.lastBatch.recordCount = 1
			}

			for id := range int64(61) {
				if got := x.find(&all, id); got != known[id] {
					t.Fatalf("find(producer %d) = slot %d, want %d", id, got, known[id])
				}
			}
		}

		if x.usedSlots != len(known) {
			t.Fatalf("session table has %d used slots, want %d", x.usedSlots, len(known))
		}
	})
}
