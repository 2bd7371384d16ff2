package main

import (
	"slices"
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit"
)

// Without these events, the disk space checks would pass trivially.
func TestSeedsExerciseSmallDisks(t *testing.T) {
	testkit.Integration(t)
	const seedsMax = 30
	missing := []faultKind{
		compactionRunCompleted, recordsHeldBackByLag, snapshotInstalled, replicaDeleted, nodeDrained,
		replicationFactorChanged, diskSpaceReclaimed,
	}

	for seed := uint64(1); seed <= seedsMax && len(missing) > 0; seed++ {
		r := runSmallDiskScenario(seed, nil)
		if r.Violation != "" {
			t.Fatalf("seed %d violated an invariant: %s", seed, r.Violation)
		}
		missing = slices.DeleteFunc(missing, func(k faultKind) bool { return r.FaultCounts[k] > 0 })
	}

	if len(missing) > 0 {
		t.Errorf("events that did not occur in %d seeds: %q", seedsMax, missing)
	}
}

func TestSmallDiskRegressionSeedsPass(t *testing.T) {
	testkit.Integration(t)
	for seed, bug := range map[uint64]string{ // the order does not matter
		66:  "a returning follower stored the packs that it had missed faster than it freed space",
		238: "a leader kept replaced packs for a learner that had no room for a snapshot",
	} {
		if r := runSmallDiskScenario(seed, nil); r.Violation != "" {
			t.Errorf("seed %d (original bug: %s) violated an invariant: %s", seed, bug, r.Violation)
		}
	}
}

func TestSmallDiskScenarioIsDeterministic(t *testing.T) {
	testkit.Integration(t)
	seed := testkit.Seed()

	first := runSmallDiskScenario(seed, nil)
	second := runSmallDiskScenario(seed, nil)
	if first.TraceHash != second.TraceHash {
		t.Errorf("two runs of seed %d have trace hashes %x and %x, want them equal",
			seed, first.TraceHash, second.TraceHash)
	}
}
