package main

import (
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/test/sim/journaled"
	"github.com/multiraftd/multiraftd/test/sim/sweep"
)

// extraScenario is a simulation that some seeds run after the standard scenario.
type extraScenario struct {
	isSelected func(seed uint64) bool
	run        func(seed uint64, logLine func(string)) sweep.Result
	// hasOwnHash keeps the trace out of the seed's hash. A run of only this scenario prints its hash.
	hasOwnHash bool
	// mutationPrefix starts the names of the mutations that this scenario is likely to detect.
	mutationPrefix string
}

var extraScenarios = []extraScenario{
	{isSelected: seedRunsDisasterScenario, run: runDisasterScenario},
	{isSelected: seedRunsTransactionScenario, run: runTransactionScenario, mutationPrefix: "txn-"},
	{isSelected: seedRunsRackScenario, run: runRackScenario, mutationPrefix: "rebalance-"},
	{isSelected: seedRunsMaintenanceScenario, run: func(seed uint64, logLine func(string)) sweep.Result {
		return newMaintenanceScenario(seed, logLine).run()
	}},
	{isSelected: seedRunsSmallDiskScenario, run: runSmallDiskScenario, mutationPrefix: "catch-up-not-throttled"},
	{isSelected: seedRunsReplacementScenario, run: runReplacementScenario},
	{isSelected: seedRunsLatencyScenario, run: runLatencyScenario},
	{isSelected: seedRunsMirrorScenario, run: runMirrorScenario, hasOwnHash: true, mutationPrefix: "mirror-"},
	{isSelected: seedRunsRegistryScenario, run: runRegistryScenario, hasOwnHash: true, mutationPrefix: "registry-"},
	{isSelected: seedRunsQueueScenario, run: runQueueScenario, hasOwnHash: true, mutationPrefix: "queue-"},
	{isSelected: seedRunsTieringScenario, run: runTieringScenario, hasOwnHash: true, mutationPrefix: "tiering-"},
	{isSelected: seedRunsJournalScenario, run: func(seed uint64, _ func(string)) sweep.Result {
		return sweep.Result{Seed: seed, Violation: runStoreScenario(seed).Violation}
	}, hasOwnHash: true, mutationPrefix: "sealed-"},
	{isSelected: seedRunsScriptedFaultScenario, run: runScriptedFaultScenario},
	{isSelected: seedRunsCutLinkScenario, run: runCutLinkScenario, mutationPrefix: "link-"},
	{isSelected: func(uint64) bool { return true }, run: runQuiescedReadScenario, mutationPrefix: "quiesced-read-"},
}

// runSeed runs the standard scenario and the seed's extra scenarios, up to the first violation.
func runSeed(seed uint64, logLine func(string)) sweep.Result {
	r := runStandardScenario(seed, logLine)
	for _, s := range extraScenarios {
		if r.Violation != "" || !s.isSelected(seed) {
			continue
		}

		traceHash := r.TraceHash
		mergeResult(&r, s.run(seed, logLine))
		if s.hasOwnHash {
			r.TraceHash = traceHash
		}
	}
	return r
}

// findLikelyScenario returns the scenario that is likely to detect a mutation, or nil.
func findLikelyScenario(mutation string) *extraScenario {
	i := slices.IndexFunc(extraScenarios, func(s extraScenario) bool {
		return s.mutationPrefix != "" && strings.HasPrefix(mutation, s.mutationPrefix)
	})
	if i < 0 {
		return nil
	}
	return &extraScenarios[i]
}

// runLikelyScenario runs only the part of runSeed that is likely to detect a mutation, which may be
// nothing. If it finds a violation, so does runSeed.
func runLikelyScenario(mutation string, seed uint64, logLine func(string)) sweep.Result {
	if s := findLikelyScenario(mutation); s != nil && s.isSelected(seed) {
		return s.run(seed, logLine)
	}
	return sweep.Result{Seed: seed}
}

func runStoreScenario(seed uint64) sweep.Result {
	counts, err := journaled.Run(seed)
	r := sweep.Result{Seed: seed, AckedRecords: uint64(counts.SyncedCommits)}
	if err != nil {
		r.Violation = "store maintenance: " + err.Error()
	}
	return r
}

func seedRunsJournalScenario(seed uint64) bool { return seed%3 == 0 }

// mergeResult adds to r the result of another simulation of the same seed.
func mergeResult(r *sweep.Result, o sweep.Result) {
	r.TraceHash = (r.TraceHash ^ o.TraceHash) * fnvPrime
	r.SimulatedTime = r.SimulatedTime + o.SimulatedTime
	r.AckedRecords = r.AckedRecords + o.AckedRecords
	r.Violation = o.Violation
	for k, n := range o.FaultCounts {
		r.FaultCounts[k] += n
	}
}
