package main

import (
	"slices"
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit"
)

// TestSeedsExerciseMaintenance checks that each command both approves and refuses. A product that
// refused everything would pass the maintenance scenario trivially.
func TestSeedsExerciseMaintenance(t *testing.T) {
	testkit.Integration(t)
	const seedsMax = 100
	missing := []string{
		"can-stop approved", "can-stop refused", "remove approved", "remove refused", "drain approved", "drain refused",
	}

	for seed := uint64(1); seed <= seedsMax && len(missing) > 0; seed++ {
		sc := newMaintenanceScenario(seed, nil)
		if r := sc.run(); r.Violation != "" {
			t.Fatalf("seed %d violated an invariant: %s", seed, r.Violation)
		}
		missing = slices.DeleteFunc(missing, func(verdict string) bool { return sc.verdicts[verdict] > 0 })
	}

	if len(missing) > 0 {
		t.Errorf("decisions that did not occur in %d seeds: %q", seedsMax, missing)
	}
}

func TestMaintenanceScenarioIsDeterministic(t *testing.T) {
	seed := testkit.Seed()
	first := newMaintenanceScenario(seed, nil).run()
	second := newMaintenanceScenario(seed, nil).run()

	if first.TraceHash != second.TraceHash {
		t.Errorf("two runs of seed %d have trace hashes %x and %x, want them equal",
			seed, first.TraceHash, second.TraceHash)
	}
}
