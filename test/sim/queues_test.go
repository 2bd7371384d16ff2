package main

import (
	"slices"
	"testing"

	"github.com/multiraftd/multiraftd/test/sim/queued"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// TestQueueSeedsReachEveryEvent checks that every queued.Event occurs in the first seeds.
// Without these events, the checks of queues would pass trivially.
func TestQueueSeedsReachEveryEvent(t *testing.T) {
	testkit.Integration(t)

	const seedsMax = 100
	var missing []faultKind
	for e := range queued.EventKindCount {
		missing = append(missing, firstQueueEvent+faultKind(e))
	}

	for seed := uint64(1); seed <= seedsMax && len(missing) > 0; seed++ {
		r := runQueueScenario(seed, nil)
		if r.Violation != "" {
			t.Fatalf("seed %d violated an invariant: %s", seed, r.Violation)
		}
		missing = slices.DeleteFunc(missing, func(k faultKind) bool { return r.FaultCounts[k] > 0 })
	}

	if len(missing) > 0 {
		t.Errorf("events that did not occur in %d seeds: %q", seedsMax, missing)
	}
}

func TestQueueScenarioIsDeterministic(t *testing.T) {
	seed := testkit.Seed()
	first := runQueueScenario(seed, nil)
	second := runQueueScenario(seed, func(string) {})
	if first.TraceHash != second.TraceHash {
		t.Errorf("two runs of seed %d have trace hashes %x and %x, want them equal",
			seed, first.TraceHash, second.TraceHash)
	}
}
