package main

import (
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit"
)

// disasterSeedCount is the number of seeds for which `go test` runs the disaster scenario. `make
// sim` can run more.
var disasterSeedCount = testkit.QuickOrLong[uint64](12, 40)

func TestDisasterRecoveryFencesLostDisks(t *testing.T) {
	testkit.Integration(t)
	from := testkit.Seed()
	t.Logf("seeds %d to %d", from, from+disasterSeedCount-1)
	recovered := uint64(0)
	returned := uint64(0)

	for seed := from; seed < from+disasterSeedCount; seed++ {
		r := runDisasterScenario(seed, nil)
		if r.Violation != "" {
			t.Errorf("seed %d violated an invariant: %s", seed, r.Violation)
		}
		recovered = recovered + r.FaultCounts[disksLost]
		returned = returned + r.FaultCounts[lostDisksReturned]
	}

	if recovered < disasterSeedCount/4 || returned != recovered {
		t.Errorf("%d seeds had %d disaster recoveries and %d returns of lost disks, want at least %d recoveries "+
			"and as many returns", disasterSeedCount, recovered, returned, disasterSeedCount/4)
	}
}
