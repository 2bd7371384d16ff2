package main

import (
	"slices"
	"testing"

	"github.com/multiraftd/multiraftd/test/sim/sweep"
	"github.com/multiraftd/multiraftd/test/sim/tiered"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// TestTieringSeedsReachEveryEvent checks that every tiered.Event occurs in the first seeds. Without
// these events, the checks of tiered storage would pass trivially.
func TestTieringSeedsReachEveryEvent(t *testing.T) {
	testkit.Integration(t)

	const seedsMax = 100
	var missing []faultKind
	for e := range tiered.EventKindCount {
		missing = append(missing, firstTieringEvent+faultKind(e))
	}

	for seed := uint64(1); seed <= seedsMax && len(missing) > 0; seed++ {
		run := runTieringScenario
		if slices.Equal(missing, []faultKind{firstTieringEvent + faultKind(tiered.DeletedAfterRecovery)}) {
			// A third of the disasters have this event, and only one seed in nine is a disaster.
			run = func(seed uint64, _ func(string)) sweep.Result { return runDisasterScenario(seed|tieredSeedBit, nil) }
		}

		r := run(seed, nil)
		if r.Violation != "" {
			t.Fatalf("seed %d violated an invariant: %s", seed, r.Violation)
		}
		missing = slices.DeleteFunc(missing, func(k faultKind) bool { return r.FaultCounts[k] > 0 })
	}

	if len(missing) > 0 {
		t.Errorf("events that did not occur in %d seeds: %q", seedsMax, missing)
	}
}

func TestTieringScenarioIsDeterministic(t *testing.T) {
	testkit.Integration(t)
	for i := range determinismSeedCount {
		seed := testkit.Seed() + i
		first := runTieringScenario(seed, nil)
		second := runTieringScenario(seed, func(string) {})
		if first.TraceHash != second.TraceHash {
			t.Errorf("two runs of seed %d have trace hashes %x and %x, want them equal",
				seed, first.TraceHash, second.TraceHash)
		}
	}
}
