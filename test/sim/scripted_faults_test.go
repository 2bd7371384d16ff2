package main

import (
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestScriptedFaultScenarioIsDeterministic(t *testing.T) {
	seed := testkit.Seed()
	first := runScriptedFaultScenario(seed, nil)
	second := runScriptedFaultScenario(seed, nil)

	if first.Violation != "" {
		t.Errorf("seed %d violated an invariant: %s", seed, first.Violation)
	}
	if first.TraceHash != second.TraceHash {
		t.Errorf("two runs of seed %d have trace hashes %x and %x, want them equal",
			seed, first.TraceHash, second.TraceHash)
	}
}
