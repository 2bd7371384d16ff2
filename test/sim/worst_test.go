package main

import (
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit"
)

// worstDays is how many worst days each run of the tests sees; the sweeps have more.
var worstDays = testkit.Size[uint64](12, 40)

func TestAClusterThatHasLostMostDisksGoesOnWithoutThemForEver(t *testing.T) {
	from := testkit.Seed()
	t.Logf("seeds %d to %d", from, from+worstDays-1)
	struck, back := uint64(0), uint64(0)
	for seed := from; seed < from+worstDays; seed++ {
		r := runWorst(seed, nil)
		if r.Violation != "" {
			t.Errorf("seed %d: %s", seed, r.Violation)
		}
		struck, back = struck+r.Fired[disksLost], back+r.Fired[oldDisks]
	}
	if struck < worstDays/4 || back != struck {
		t.Errorf("of %d clusters %d had something to recover, and the old disks of %d came back", worstDays, struck, back)
	}
}
