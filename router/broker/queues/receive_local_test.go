package queues

import "testing"

func TestReadSlotsFollowResponseBuffer(t *testing.T) {
	for bytesMax, want := range map[int]int64{0: 8, 1 << 20: 2, 32 << 20: 4} {
		slot := readSlot{slots: newReadSlots(bytesMax)}
		for range 2 { // a call that reads two partitions takes one slot
			if err := slot.acquire(t.Context()); err != nil {
				t.Fatal(err)
			}
		}

		slot.release()
		slot.release()

		var got int64
		for slot.slots.TryAcquire(1) {
			got++
		}
		if got != want {
			t.Errorf("newReadSlots(%d) has %d free slots, want %d", bytesMax, got, want)
		}
	}
}
