package source

import "testing"

func TestProbeGroupsCoverAllPartitions(t *testing.T) {
	for _, count := range []int32{1, 31, 50, 256, 310} {
		covered := map[int32]bool{}
		for _, name := range probeGroups() {
			var hash int32
			for _, c := range name {
				hash = 31*hash + c
			}
			covered[max(hash, -hash)%count] = true
		}

		if len(covered) != int(count) {
			t.Errorf("the names cover %d of %d partitions", len(covered), count)
		}
	}
}
