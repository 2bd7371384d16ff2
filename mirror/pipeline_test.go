package mirror

import (
	"testing"

	"github.com/multiraftd/multiraftd/mirror/convert"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestSlotsAdmitMoreSmallAppends(t *testing.T) {
	for batchBytes, want := range map[int]int{1000: 993, 1 << 20: concurrentAppendsMax} {
		s := newSlots(concurrentAppendsMax)
		var held []*appendSlot
		for s.appends.TryAcquire(partsPerSlot) {
			s.appends.Release(partsPerSlot)
			slot, err := s.acquireAppend(t.Context())
			testkit.Must(t, err)
			slot.shrinkTo([]convert.Item{{Batch: make([]byte, batchBytes)}})
			held = append(held, slot)
		}
		if len(held) != want {
			t.Errorf("concurrent appends of %d bytes = %d, want %d", batchBytes, len(held), want)
		}

		for _, slot := range held {
			slot.release()
		}
		if !s.appends.TryAcquire(concurrentAppendsMax * partsPerSlot) {
			t.Errorf("appends of %d bytes did not release all their slots", batchBytes)
		}
	}
}
