package journaled

import (
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestGCMatchesModel(t *testing.T) {
	var total Counts
	for seed := range testkit.QuickOrLong[uint64](6, 500) {
		counts, err := Run(seed)
		if err != nil {
			t.Fatalf("Run(%d) = %v, want no violation", seed, err)
		}

		total.RemovedSegments += counts.RemovedSegments
		total.CopiedSegments += counts.CopiedSegments
		total.CommitsInMaintenance += counts.CommitsInMaintenance
		total.CrashesInMaintenance += counts.CrashesInMaintenance
	}

	t.Logf("events: %+v", total)
	if min(total.RemovedSegments, total.CopiedSegments, total.CommitsInMaintenance, total.CrashesInMaintenance) == 0 {
		t.Errorf("the seeds had the events %+v, want some of each", total)
	}
}
