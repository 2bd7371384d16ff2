package actors

import "testing"

func TestCompactionRoomShrinksWithFreeSpace(t *testing.T) {
	// The disk has 1024 bytes, so its thresholds are 320 (background), 256 (low) and 64 (critical).
	for _, c := range []struct{ free, want, wantWhileSending uint64 }{
		{420, 116, 100}, {296, 10, 0}, {256, 0, 0}, {224, 40, 0}, {63, 0, 0},
	} {
		var s Space
		level := s.Update(c.free, 1024)
		if got, ok := s.CompactionRoom(); got != c.want || ok == (level == DiskSpaceCritical) {
			t.Errorf("CompactionRoom() with %d free = %d, %v at level %v, want %d", c.free, got, ok, level, c.want)
		}

		s.BeginSnapshotSend()
		if got, _ := s.CompactionRoom(); got != c.wantWhileSending {
			t.Errorf("CompactionRoom() with %d free during a snapshot = %d, want %d", c.free, got, c.wantWhileSending)
		}
	}
}
