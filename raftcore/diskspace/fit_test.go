package diskspace

import (
	"math"
	"testing"
)

func TestShortfall(t *testing.T) {
	const mib, gib = 1 << 20, 1 << 30
	for _, tt := range []struct {
		name         string
		disk         Disk
		needed, want uint64
	}{
		{"unknown disk", Disk{}, gib, 0},
		{"exact fit", Disk{11 * gib, 100 * gib, 0}, gib, 0},
		{"one byte too many", Disk{11 * gib, 100 * gib, 0}, gib + 1, 1},
		{"reserved space", Disk{11 * gib, 100 * gib, 20 * gib}, gib, 20 * gib},
		{"small replica below Background", Disk{gib, 100 * gib, 0}, 8 * mib, 0},
		{"small replica near Low", Disk{576 * mib, 100 * gib, 0}, mib, mib},
		{"tiny disk", Disk{5000, 16000, 0}, 100, 100},
		{"overflow", Disk{1, gib, gib}, math.MaxUint64, math.MaxUint64 - 1},
	} {
		if got := tt.disk.Shortfall(tt.needed); got != tt.want {
			t.Errorf("%s: %+v.Shortfall(%d) = %d, want %d", tt.name, tt.disk, tt.needed, got, tt.want)
		}
	}
}

func TestReplicaBytesCountsDeadDataAndEntries(t *testing.T) {
	if got, want := ReplicaBytes(1000, 500, 11, 20), uint64(1500+10*entryOverheadBytes); got != want {
		t.Errorf("ReplicaBytes(1000, 500, 11, 20) = %d, want %d", got, want)
	}
}

func TestFormatBytesRoundsUp(t *testing.T) {
	for bytes, want := range map[uint64]string{0: "0 bytes", 10 << 20: "10 MiB", 10<<20 + 1: "11 MiB"} {
		if got := FormatBytes(bytes); got != want {
			t.Errorf("FormatBytes(%d) = %q, want %q", bytes, got, want)
		}
	}
}
