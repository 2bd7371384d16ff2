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
		{"small replica below Background", Disk{gib, 100 * gib, 0}, mib / 2, 0},
		{"larger replica below Background", Disk{gib, 100 * gib, 0}, mib, 9*gib + mib},
		{"small replica near Low", Disk{576 * mib, 100 * gib, 0}, 100, 100},
		{"tiny disk", Disk{5000, 16000, 0}, 100, 100},
		{"overflow", Disk{1, gib, gib}, math.MaxUint64, math.MaxUint64 - 1},
	} {
		if got := tt.disk.Shortfall(Replica{Bytes: tt.needed}); got != tt.want {
			t.Errorf("%s: %+v.Shortfall(%d) = %d, want %d", tt.name, tt.disk, tt.needed, got, tt.want)
		}
	}
}

func TestCoordinatorFitsBelowBackground(t *testing.T) {
	if got := Shortfall(1<<30, 100<<30, 32<<20); got != 0 {
		t.Errorf("Shortfall(1 GiB, 100 GiB, 32 MiB) = %d, want 0", got)
	}
}

func TestReplicaBytesCountsDeadDataAndEntries(t *testing.T) {
	if got, want := ReplicaBytes(1000, 500, 11, 20), uint64(1500+10*entryOverheadBytes); got != want {
		t.Errorf("ReplicaBytes(1000, 500, 11, 20) = %d, want %d", got, want)
	}
}
