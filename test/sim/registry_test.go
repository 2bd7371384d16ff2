package main

import (
	"slices"
	"testing"

	"github.com/multiraftd/multiraftd/test/sim/schemas"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// TestRegistrySeedsReachEveryEvent checks that every schemas.Event occurs in the first seeds.
// Without these events, the checks of the registry would pass trivially.
func TestRegistrySeedsReachEveryEvent(t *testing.T) {
	const seedsMax = 100
	var missing []faultKind
	for e := range schemas.EventKindCount {
		missing = append(missing, firstRegistryEvent+faultKind(e))
	}

	for seed := uint64(1); seed <= seedsMax && len(missing) > 0; seed++ {
		r := runRegistryScenario(seed, nil)
		if r.Violation != "" {
			t.Fatalf("seed %d violated an invariant: %s", seed, r.Violation)
		}
		missing = slices.DeleteFunc(missing, func(k faultKind) bool { return r.FaultCounts[k] > 0 })
	}

	if len(missing) > 0 {
		t.Errorf("events that did not occur in %d seeds: %q", seedsMax, missing)
	}
}

func TestRegistryScenarioIsDeterministic(t *testing.T) {
	seed := testkit.Seed()
	first := runRegistryScenario(seed, nil)
	second := runRegistryScenario(seed, func(string) {})
	if first.TraceHash != second.TraceHash {
		t.Errorf("two runs of seed %d have trace hashes %x and %x, want them equal",
			seed, first.TraceHash, second.TraceHash)
	}
}
