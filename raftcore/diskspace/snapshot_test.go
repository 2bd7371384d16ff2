package diskspace

import (
	"math"
	"testing"
)

// The disk has 6400 bytes: Background is 2000, Low is 1600 and Critical is 400.
func TestSnapshotShortfall(t *testing.T) {
	for _, c := range []struct {
		name                 string
		snapshot             Snapshot
		free, reserved, want uint64
		wantInPlace          bool
	}{
		{"a new replica leaves Background", Snapshot{Bytes: 800, AddsReplica: true}, 2700, 0, 100, true},
		{"a new replica counts reservations", Snapshot{Bytes: 800, AddsReplica: true}, 2800, 50, 50, true},
		{"a follower catches up below Background", Snapshot{Bytes: 160}, 1800, 0, 0, true},
		{"a follower counts reservations", Snapshot{Bytes: 160}, 1800, 50, 30, false},
		{"a smaller one must not stop appends", Snapshot{Bytes: 800, OldBytes: 900}, 1800, 0, 700, true},
		{"a smaller one on a low disk", Snapshot{Bytes: 80, OldBytes: 900, DiskIsLow: true}, 350, 0, 0, false},
		{"a larger one on a low disk", Snapshot{Bytes: 80, OldBytes: 70, DiskIsLow: true}, 1500, 0, 190, false},
		{"an urgent one passes Low", Snapshot{Bytes: 800, Urgent: true}, 1800, 0, 0, false},
		{"an urgent one leaves Critical", Snapshot{Bytes: 1600, Urgent: true}, 1800, 0, 250, false},
		{"the size does not overflow", Snapshot{Bytes: math.MaxUint64}, 6000, 1, math.MaxUint64 - 6000, false},
	} {
		disk := Disk{FreeBytes: c.free, TotalBytes: 6400, ReservedBytes: c.reserved}
		if got := c.snapshot.Shortfall(disk); got != c.want {
			t.Errorf("%s: Shortfall() = %d, want %d", c.name, got, c.want)
		}
		if got := c.snapshot.FitsInPlace(disk); got != c.wantInPlace {
			t.Errorf("%s: FitsInPlace() = %t, want %t", c.name, got, c.wantInPlace)
		}
	}
}
