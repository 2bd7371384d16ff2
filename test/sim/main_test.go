package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/test/sim/planted"
	"github.com/multiraftd/multiraftd/test/sim/rebalancing"
	"github.com/multiraftd/multiraftd/test/sim/sweep"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// TestMain runs the simulator's main function instead of the tests when a test has started this
// binary as a worker process.
func TestMain(m *testing.M) {
	if os.Getenv(sweep.WorkerModeEnvVar) != "" {
		main()
		return
	}

	code := m.Run()
	if mutatedBuildDir != "" {
		if err := os.RemoveAll(mutatedBuildDir); err != nil {
			fmt.Fprintln(os.Stderr, err)
			code = 1
		}
	}

	os.Exit(code)
}

// The numbers of seeds that TestSeedsViolateNoInvariant and TestSeedTraceIsDeterministic run.
// race_test.go lowers them.
var (
	sweepSeedCount       = testkit.QuickOrLong[uint64](12, 200)
	determinismSeedCount = testkit.QuickOrLong[uint64](2, 5)
)

// mutatedBuildDir holds the output of buildWithMutations. It is empty until that has run.
var mutatedBuildDir string

// buildWithMutations builds the simulator once, with all mutations (deliberate bugs) compiled in
// but inactive. It does not use the race detector.
var buildWithMutations = sync.OnceValues(func() (binary string, err error) {
	bugs, err := planted.Bugs()
	if err != nil {
		return "", err
	}

	mutatedBuildDir, err = os.MkdirTemp("", "mrsim-test-")
	if err != nil {
		return "", err
	}
	return sweep.BuildWithMutations(mutatedBuildDir, bugs)
})

func TestSeedsViolateNoInvariant(t *testing.T) {
	seedCount := testkit.ShortOrFull(4, sweepSeedCount)
	o := sweep.Options{
		FirstSeed:   testkit.Seed(),
		SeedCount:   seedCount,
		WorkerCount: runtime.NumCPU(),
		FaultNames:  faultNames[:],
	}

	t.Logf("seeds %d to %d", o.FirstSeed, o.FirstSeed+o.SeedCount-1)
	var out bytes.Buffer
	if err := sweep.Run(t.Context(), o, &out, io.Discard); err != nil {
		t.Errorf("%ssweep.Run failed: %v", &out, err)
	}
	t.Logf("%s", &out)
}

// TestSeedsExerciseCompaction checks that each compaction event below occurs in at least one of the
// first seedsMax seeds. Without these events, the simulator's compaction checks would pass
// trivially.
func TestSeedsExerciseCompaction(t *testing.T) {
	testkit.Integration(t)

	const seedsMax = 30
	missing := []faultKind{
		compactionRunCompleted, recordSuperseded, tombstoneExpired, topicFullyCompacted, cleanupSettingsAltered,
		keyedPartitionFullyRead,
	}
	for seed := uint64(1); seed <= seedsMax && len(missing) > 0; seed++ {
		if !seedHasKeyedTopic(seed) {
			continue
		}
		r := runStandardScenario(seed, nil)
		if r.Violation != "" {
			t.Fatalf("seed %d violated an invariant: %s", seed, r.Violation)
		}
		missing = slices.DeleteFunc(missing, func(k faultKind) bool { return r.FaultCounts[k] > 0 })
	}

	if len(missing) > 0 {
		t.Errorf("events that did not occur in %d seeds: %q", seedsMax, missing)
	}
}

// TestSeedsExerciseTransactions checks that transactions commit, abort and are fenced in the first
// seedsMax seeds. Without these events, the simulator's transaction checks would pass trivially.
func TestSeedsExerciseTransactions(t *testing.T) {
	testkit.Integration(t)
	const seedsMax = 30
	var missing []faultKind
	for k := transactionMessageDelayed; k < firstRebalancingEvent; k++ {
		missing = append(missing, k)
	}

	for seed := uint64(1); seed <= seedsMax && len(missing) > 0; seed++ {
		r := runTransactionScenario(seed, nil)
		if r.Violation != "" {
			t.Fatalf("seed %d violated an invariant: %s", seed, r.Violation)
		}
		missing = slices.DeleteFunc(missing, func(k faultKind) bool { return r.FaultCounts[k] > 0 })
	}

	if len(missing) > 0 {
		t.Errorf("events that did not occur in %d seeds: %q", seedsMax, missing)
	}
}

// TestSeedsExerciseRebalancing checks that every rebalancing.Event occurs in at least one of the
// first seedsMax seeds. If no replica moved, the simulator's rebalancing checks would pass
// trivially. Without TEST_LONG, it requires only the frequent events.
func TestSeedsExerciseRebalancing(t *testing.T) {
	testkit.Integration(t)

	const seedsMax = 60
	var missing []faultKind
	for e := range testkit.QuickOrLong(rebalancing.MetadataVotersMoved+1, rebalancing.EventKindCount) {
		missing = append(missing, firstRebalancingEvent+faultKind(e))
	}

	for seed := uint64(1); seed <= seedsMax && len(missing) > 0; seed++ {
		r := runRackScenario(seed, nil)
		if r.Violation != "" {
			t.Fatalf("seed %d violated an invariant: %s", seed, r.Violation)
		}
		missing = slices.DeleteFunc(missing, func(k faultKind) bool { return r.FaultCounts[k] > 0 })
	}

	if len(missing) > 0 {
		t.Errorf("events that did not occur in %d seeds: %q", seedsMax, missing)
	}
}

func TestRackScenarioIsDeterministic(t *testing.T) {
	testkit.SkipUnlessLong(t, "runs a simulation twice")
	seed := testkit.Seed()
	if first, second := runRackScenario(seed, nil), runRackScenario(seed, nil); first.TraceHash != second.TraceHash {
		t.Errorf("two runs of seed %d have trace hashes %x and %x, want them equal",
			seed, first.TraceHash, second.TraceHash)
	}
}

// TestPausingRebalancerAddsNoMetadataVoters is a regression test. With seed 111, pausing replica
// rebalancing used to add voters to the metadata Raft group, which left three of its five voters in
// one rack.
func TestPausingRebalancerAddsNoMetadataVoters(t *testing.T) {
	if r := runRackScenario(111, nil); r.Violation != "" {
		t.Errorf("seed 111 violated an invariant: %s", r.Violation)
	}
}

// TestCompactionFinishesWithTransactions is a regression test. With seed 1165, compaction used to
// loop forever while it built the key map of a partition that has transactions.
func TestCompactionFinishesWithTransactions(t *testing.T) {
	if r := runTransactionScenario(1165, nil); r.Violation != "" {
		t.Errorf("seed 1165 violated an invariant: %s", r.Violation)
	}
}

func TestTransactionScenarioIsDeterministic(t *testing.T) {
	testkit.Integration(t)
	seed := testkit.Seed()
	first := runTransactionScenario(seed, nil)
	second := runTransactionScenario(seed, nil)
	if first.TraceHash != second.TraceHash {
		t.Errorf("two runs of seed %d have trace hashes %x and %x, want them equal",
			seed, first.TraceHash, second.TraceHash)
	}
}

func TestOverloadedClusterElectsLeaders(t *testing.T) {
	testkit.Integration(t)
	r := runOverloadScenario(1, 200, func(string) {})
	if r.Violation != "" || r.FaultCounts[nodeCrashed] != 1 || r.AckedRecords == 0 {
		t.Errorf(
			"overload scenario had violation %q, %d crashes and %d acknowledged records, "+
				"want none, 1 and at least 1", r.Violation, r.FaultCounts[nodeCrashed], r.AckedRecords)
	}
}

func TestSeedRunnerPrintsSummaryOnInterrupt(t *testing.T) {
	testkit.Integration(t)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	var out bytes.Buffer

	err := sweep.Run(ctx, sweep.Options{FirstSeed: 1, SeedCount: 100, WorkerCount: 1, FaultNames: faultNames[:]},
		&out, io.Discard)
	if err == nil || !strings.Contains(err.Error(), "interrupted after") ||
		!strings.Contains(out.String(), "simulated hours") {
		t.Errorf("sweep.Run(canceled context) = %v, want an \"interrupted after\" error and a summary in:\n%s",
			err, &out)
	}
}

func TestSeedRunnerEndsWhenWorkersDie(t *testing.T) {
	var out bytes.Buffer
	err := sweep.Run(t.Context(),
		sweep.Options{FirstSeed: 1, SeedCount: 100, WorkerCount: 2, WorkerBinary: "false", FaultNames: faultNames[:]},
		&out, io.Discard)
	if err == nil || !strings.Contains(out.String(), "the worker died") {
		t.Errorf("sweep.Run(failing workers) = %v, want an error and \"the worker died\" in:\n%s", err, &out)
	}
}

func TestSeedRunnerFailsHangingSeed(t *testing.T) {
	worker := filepath.Join(t.TempDir(), "worker")
	testkit.Must(t, os.WriteFile(worker, []byte("#!/bin/sh\nread seed\nread never\n"), 0o700))
	err := sweep.Run(t.Context(),
		sweep.Options{
			FirstSeed:    17,
			SeedCount:    100,
			WorkerCount:  1,
			WorkerBinary: worker,
			SeedTimeout:  10 * time.Millisecond,
			FaultNames:   faultNames[:],
		}, io.Discard, io.Discard)
	if err == nil || !strings.Contains(err.Error(), "seed 17 ") || !strings.Contains(err.Error(), "did not end") {
		t.Errorf("sweep.Run(hanging worker) = %v, want an error that seed 17 did not end", err)
	}

	found, _, err := sweep.FindFailingSeed(
		sweep.Options{SeedCount: 1, WorkerCount: 1, WorkerBinary: worker, SeedTimeout: 10 * time.Millisecond})
	if found != nil || err == nil {
		t.Errorf("sweep.FindFailingSeed(hanging worker) = %v, %v, want only an error", found, err)
	}
}

// regressionSeeds maps seeds that once failed to the bug that they found. A code change can make a
// seed stop reaching its bug, so each bug also has its own regression test.
var regressionSeeds = map[uint64]string{
	6:    "actors: a receipt reported that no replica had fsynced the entry",
	177:  "actors: a leader whose handover had failed went quiet without a look at the target that had come meanwhile",
	216:  "actors: a leader with a stalled disk kept its followers quiet with appends",
	649:  "actors: a follower waited forever for a term that a deposed leader had announced and then lost",
	1524: "actors: a transfer dropped the locks of a queue while the log had too many uncommitted bytes",
	1582: "raftcore: a replica whose last entry was corrupt at startup stayed down after the repair",
	1664: "mrsim: a compacted partition had to keep an entry without records",
	1737: "actors: a node that kept restarting accepted a pack without room after each start",
	2333: "mrsim: a client asked the same paused node again and again",
	2360: "mrsim: a leader whose disk has stalled was called healthy",
	3713: "actors: a leader with a stalled disk sent a withheld commit update",
	4254: "raftcore: two reigns in one term, by votes asked for before the candidate's own was synced",
	4608: "raftcore: the same",

	21870: "mrsim: a deposed leader's report was taken for the report of a later membership change",
	22509: "mrsim: a longer segment.ms was expected to protect records that had already left the head",
	31105: "mrsim: a record that an abandoned pass had removed counted as a second copy of its key",
	31305: "mrsim: a producer that had stored a batch after being idle was not considered to have been idle",
	52137: "mrsim: a transaction in a permanently deleted topic was expected to get its end command",
	57470: "mrsim: a consumer that had rejoined did not acknowledge its assignment until it was evicted",
	80052: "mrsim: the only replica that a canceled move kept was corrupted",
	80888: "controller: a corrupt leader was asked to transfer to a healthy voter only while a hopeless " +
		"transfer was still running",
	86908:   "mrsim: an orphaned transaction in a permanently deleted topic was expected to end as decided",
	1000351: "mrsim: the time for which a leader with a stalled disk was paused counted against it",
	1002480: "mrsim: a leader that had not learned of a topic's deletion counted a deleted replica as missing",
	1004822: "raftcore: a group that lost its leader at the end of a membership change could not elect another",
	5000191: "actors: a leader went quiet by what it had made of the target before",
	8001558: "actors: a snapshot announced with an election was cancelled by it",
	8001764: "mrsim: a drain that was planned among the faults came when all was to be well",
	90016727: "mrsim: a leader that had won when it went on after a pause was called healthy, " +
		"with the ticks of the pause still to come",
	340013316: "actors: of five voters four stepped in at once for one that could not win, " +
		"and split the vote, again and again",
	360017541: "mrsim: the metadata group's log had grown to a snapshot of more chunks than could be sent " +
		"while all was well",
	370009587: "actors: a drain left two voters because the node that could vote instead had been silent for two " +
		"seconds, and one of the two was lost",
	500007753:  "mrsim: an earlier fault reconnected a permanently isolated node",
	500007902:  "mrsim: the leader of two replicas was called healthy while a third of all messages was lost",
	500016075:  "mrsim: a node went down permanently while two replicas were moving to it",
	700003795:  "mrsim: the same, while all nodes were down and none could be queried",
	800010910:  "mrsim: a leader was expected to know of the full disk of a newly joined node that knew no peers",
	1797829590: "transport: snapshots to a node whose disk has stalled held all places for minutes",
	4000015035: "raftcore/coordinator: a member's commit from before it joined again undid a later one",
	4000015364: "mrsim: a quorum was expected to progress immediately although it needed a snapshot of " +
		"hundreds of chunks",
	4000016111: "raftcore/coordinator: a member was evicted just after it was asked to revoke a partition",
	4000016666: "actors: a paused coordinator acknowledged heartbeats after it had been replaced",
	6000000081: "actors: a leader whose disk stalled with every append synced refused all others and kept the lead",
	6000000376: "mrsim: the end of a short pause resumed a permanently paused node",
	6000000996: "mrsim: a quorum was expected to progress immediately although lost acknowledgements made " +
		"it need a snapshot",
	6000004013: "mrsim: a lost node's replicas were missed elsewhere while another node was drained",
	6000005488: "mrsim: hundreds of programs asked more of a partition than its small appends could carry",
	7000004780: "mrsim: a learner in place of a damaged voter counted as the voter, " +
		"and its leader was called healthy",
	7000006185: "raftcore: a leader went quiet with a member shown as away that was there, " +
		"and whose answers had been lost",
	7000013697: "mrsim: a replica lost its entries before a majority durably knew that an earlier replica " +
		"had been replaced",
	7000019217: "transport: snapshots to a node with a stalled disk took the only slot from each other and " +
		"starved other nodes",
	8100002338: "mrsim: a topic that was deleted late was undeleted after its undelete period",
	8100003342: "dispatch: of many failed replicas a node reported the first ones alone, " +
		"and the first could not be replaced before the next",
	9500000096: "mrsim: a node that had started 25 times could not register: " +
		"an entry had no room for its earlier starts",
	34872116653:  "mrsim: a leader was called stalled whose last entry had been synced in between",
	468238226002: "mrsim: one small append at a time was to carry hundreds of entries while all was well",

	4026123404: "store: a log whose first entry was corrupt did not open on a view that reads values while scanning",
	7026129524: "mrsim: a read was expected to succeed on a replica that had just been replaced with an empty one",
	7026130749: "recovery: a replica whose replacement was already ordered counted towards a surviving quorum",
	1798909591: "store: a snapshot listed sealed entries after releasing their files, and reported corruption",

	24: "controller: replaced nodes stayed metadata voters after the voters had grown to five",
}

func TestRegressionSeedsPass(t *testing.T) {
	testkit.SkipUnlessLong(t, "builds the simulator again and runs about 50 seeds")
	binary, err := buildWithMutations()
	if err != nil {
		t.Fatal(err)
	}

	seeds := make(chan uint64, len(regressionSeeds))
	results := make(chan sweep.Result, len(regressionSeeds))
	for seed := range regressionSeeds {
		seeds <- seed
	}

	close(seeds)
	if err := sweep.RunWorker(sweep.Options{WorkerBinary: binary}, seeds, results); err != nil {
		t.Error(err)
	}
	if len(results) != len(regressionSeeds) {
		t.Errorf("RunWorker returned results for %d seeds, want %d", len(results), len(regressionSeeds))
	}

	close(results)
	for r := range results {
		if r.Violation != "" {
			t.Errorf("seed %d (original bug: %s) violated an invariant: %s",
				r.Seed, regressionSeeds[r.Seed], r.Violation)
		}
	}
}

func TestSeedTraceIsDeterministic(t *testing.T) {
	testkit.Integration(t)
	for seed := uint64(1); seed <= determinismSeedCount; seed++ {
		first := runSeed(seed, nil)
		second := runSeed(seed, nil)
		before := runtime.GOMAXPROCS(1)
		third := runSeed(seed, nil)
		runtime.GOMAXPROCS(before)
		if first.TraceHash != second.TraceHash || first.TraceHash != third.TraceHash {
			t.Errorf("three runs of seed %d have trace hashes %x, %x and %x (GOMAXPROCS=1), want them equal",
				seed, first.TraceHash, second.TraceHash, third.TraceHash)
		}
		if first.AckedRecords == 0 || first.TraceHash == fnvOffset {
			t.Errorf("seed %d acknowledged %d records with trace hash %x, want at least 1 record and a non-empty trace",
				seed, first.AckedRecords, first.TraceHash)
		}
	}

	if a, b := runSeed(1, nil), runSeed(2, nil); a.TraceHash == b.TraceHash {
		t.Error("seeds 1 and 2 have the same trace hash, want different hashes")
	}
}

func TestVerboseLoggingKeepsTraceHash(t *testing.T) {
	testkit.Integration(t)
	lines := 0
	verbose := runSeed(3, func(string) { lines++ })
	quiet := runSeed(3, nil)
	if verbose.TraceHash != quiet.TraceHash || lines == 0 {
		t.Fatalf("verbose run has trace hash %x and %d log lines, want the non-verbose hash %x and at least 1 line",
			verbose.TraceHash, lines, quiet.TraceHash)
	}
}

// TestMutationsAreDetected checks that the simulator finds a few deliberate bugs that show up
// within few seeds. `make sim-selftest` checks all of them.
func TestMutationsAreDetected(t *testing.T) {
	testkit.SkipUnlessLong(t, "builds the simulator with all mutations")
	binary, err := buildWithMutations()
	if err != nil {
		t.Fatal(err)
	}
	if bugs, err := planted.Bugs(); err != nil || len(bugs) < 20 {
		t.Errorf("planted.Bugs() = %d mutations, %v, want at least 20", len(bugs), err)
	}

	for _, name := range []string{"ack-before-fsync", "vote-not-synced", "waiters-kept", "session-not-stored"} {
		found, seeds, err := sweep.FindFailingSeed(sweep.Options{
			FirstSeed:    1,
			SeedCount:    100,
			WorkerCount:  1,
			WorkerBinary: binary,
			MutationName: name,
		})
		if err != nil || found == nil {
			t.Errorf("mutation %s was not detected in %d seeds (error: %v)", name, seeds, err)
			continue
		}
		t.Logf("%s: %d seeds: %s", name, seeds, found.Violation)
	}
}

// TestMutationsMatchSource checks that every mutation still applies to the source. A mutation is a
// deliberate bug that replaces exact source text, so any edit to that text can break it.
func TestMutationsMatchSource(t *testing.T) {
	root, err := sweep.ProjectRoot()
	if err != nil {
		t.Fatal(err)
	}

	bugs, err := planted.Bugs()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := planted.WriteBuildOverlay(root, t.TempDir(), bugs); err != nil {
		t.Fatal(err)
	}
}

func TestMutationFailsIfSourceChanged(t *testing.T) {
	root, err := sweep.ProjectRoot()
	if err != nil {
		t.Fatal(err)
	}

	bugs, err := planted.Bugs()
	if err != nil {
		t.Fatal(err)
	}

	// Apply the same mutation repeatedly. The repeat must fail, because the first application has
	// replaced the text that it looks for.
	twice := append(bugs[:1:1], bugs[0], bugs[0])
	if _, err := planted.WriteBuildOverlay(root, t.TempDir(), twice); err == nil ||
		!strings.Contains(err.Error(), bugs[0].Name) {
		t.Fatalf("WriteBuildOverlay(repeated mutation) = %v, want an error that names %s", err, bugs[0].Name)
	}
}

func TestUnmutatedBinaryRejectsMutation(t *testing.T) {
	if err := planted.Activate("ack-before-fsync"); err == nil {
		t.Fatal("Activate(ack-before-fsync) succeeded in a build without mutations, want an error")
	}
}

func TestParseFlagsRejectsInvalidArguments(t *testing.T) {
	for _, args := range [][]string{{"-nonsense"}, {"17"}, {"-seeds", "0"}, {"-jobs", "0"}, {"-v"}, {"-seeds", "x"}} {
		var out bytes.Buffer
		if _, err := parseFlags(args, &out); err == nil || out.Len() == 0 {
			t.Errorf("parseFlags(%v) = %v with output %q, want an error and a printed message", args, err, &out)
		}
	}
}

func TestSeedRunnerErrorNamesFailedSeed(t *testing.T) {
	tot := sweep.NewResultTotals(sweep.Options{})
	tot.Add(sweep.Result{Seed: 17, Violation: "at 1s: rule: text"})
	tot.Add(sweep.Result{Seed: 18, AckedRecords: 5})
	if err := tot.Err(); err == nil || !strings.Contains(err.Error(), "SEED=17 V=1") {
		t.Fatalf("Err() after seed 17 failed = %v, want an error containing SEED=17 V=1", err)
	}

	empty := sweep.NewResultTotals(sweep.Options{})
	empty.Add(sweep.Result{Seed: 1})
	if empty.Err() == nil {
		t.Fatal("Err() for a run without acknowledged records = nil, want an error")
	}

	var names []string
	for k := range numFaultKinds {
		names = append(names, fmt.Sprint(k))
	}

	if slices.Contains(names, "") {
		t.Fatalf("fault names = %q, want none empty", names)
	}
}
