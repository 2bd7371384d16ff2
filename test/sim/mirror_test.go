package main

import (
	"slices"
	"testing"

	"github.com/multiraftd/multiraftd/test/sim/mirrored"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// TestMirrorSeedsReachEveryEvent checks that every mirrored.Event occurs in the first seeds. Without
// these events, the checks of the mirror would pass trivially.
func TestMirrorSeedsReachEveryEvent(t *testing.T) {
	const seedsMax = 100
	var missing []faultKind
	for e := range mirrored.EventKindCount {
		missing = append(missing, firstMirrorEvent+faultKind(e))
	}

	for seed := uint64(1); seed <= seedsMax && len(missing) > 0; seed++ {
		r := runMirrorScenario(seed, nil)
		if r.Violation != "" {
			t.Fatalf("seed %d violated an invariant: %s", seed, r.Violation)
		}
		missing = slices.DeleteFunc(missing, func(k faultKind) bool { return r.FaultCounts[k] > 0 })
	}

	if len(missing) > 0 {
		t.Errorf("events that did not occur in %d seeds: %q", seedsMax, missing)
	}
}

// TestMirrorOffsetsResumeAfterRecovery runs a seed in which a recovery lowers a copied offset.
// The copiers must still be able to replace that offset.
func TestMirrorOffsetsResumeAfterRecovery(t *testing.T) {
	if r := runMirrorScenario(554, nil); r.Violation != "" {
		t.Errorf("seed 554 violated an invariant: %s", r.Violation)
	}
}

func TestMirrorScenarioIsDeterministic(t *testing.T) {
	seed := testkit.Seed()
	first := runMirrorScenario(seed, nil)
	second := runMirrorScenario(seed, func(string) {})
	if first.TraceHash != second.TraceHash {
		t.Errorf("two runs of seed %d have trace hashes %x and %x, want them equal",
			seed, first.TraceHash, second.TraceHash)
	}
}
