package main

import (
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestCutLinkScenarioIsDeterministic(t *testing.T) {
	seed := testkit.Seed()
	first := runCutLinkScenario(seed, nil)
	second := runCutLinkScenario(seed, nil)

	if first.Violation != "" || first.AckedRecords == 0 {
		t.Errorf("seed %d acknowledged %d records with violation %q, want records and no violation",
			seed, first.AckedRecords, first.Violation)
	}
	if first.TraceHash != second.TraceHash {
		t.Errorf("two runs of seed %d have trace hashes %x and %x, want them equal",
			seed, first.TraceHash, second.TraceHash)
	}
}
