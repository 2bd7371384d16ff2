package raftcore

import (
	"math/rand/v2"
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit"
)

// FuzzStep interleaves arbitrary peer messages with local actions and checks that:
//
//   - No validated message makes etcd/raft panic, and a rejected one changes nothing.
//   - Term, commit index and applied index never decrease.
//   - The replica votes at most once per term, even across restarts.
//   - Entries acknowledged to an AppendEntries RPC are on disk.
func FuzzStep(f *testing.F) {
	useFixedElectionTimeouts(f)
	random := rand.New(rand.NewPCG(3, 4))
	for range 20 {
		f.Add(randomFuzzInput(random, 800))
	}
	f.Fuzz(func(t *testing.T, program []byte) {
		newStepFuzzer(t, program[:min(len(program), fuzzInputBytesMax)]).run()
	})
}

// fuzzInputBytesMax keeps each run well below the fuzzer's hang timeout.
const fuzzInputBytesMax = 4 << 10

func randomFuzzInput(random *rand.Rand, n int) []byte {
	program := make([]byte, n)
	for i := range program {
		program[i] = byte(random.Uint32())
	}
	return program
}

func TestStepSurvivesRandomMessages(t *testing.T) {
	useFixedElectionTimeouts(t)
	programs := testkit.ShortOrFull(500, 2000)
	random := rand.New(rand.NewPCG(5, 6))
	var sum stepFuzzer

	// At the end, the test requires a nonzero count for every rejection reason. Exempt
	// ReasonReplicaQuarantined by starting its count at 1. The fuzzer stops when its replica is
	// quarantined (permanently disabled), and the variable quarantined counts those cases instead.
	refused := [reasonCount]int{ReasonReplicaQuarantined: 1}
	quarantined := 0

	for range programs {
		h := newStepFuzzer(t, randomFuzzInput(random, 3000))
		h.run()
		sum.messagesStepped += h.messagesStepped
		sum.electionsWon += h.electionsWon
		sum.confChangesApplied += h.confChangesApplied
		sum.snapshotsInstalled += h.snapshotsInstalled
		sum.restartCount += h.restartCount
		sum.rpcResponseCount += h.rpcResponseCount
		for r := range reasonCount {
			refused[r] += h.rejectionCounts[r]
		}

		if h.core().Status().QuarantinedForLogLoss {
			quarantined++
		}
	}

	t.Logf("%d messages admitted, %d terms led, %d memberships applied, %d snapshots restored, %d restarts, "+
		"%d unary answers, %d replicas quarantined",
		sum.messagesStepped, sum.electionsWon, sum.confChangesApplied, sum.snapshotsInstalled, sum.restartCount,
		sum.rpcResponseCount, quarantined)

	if sum.messagesStepped < programs*10 ||
		min(sum.electionsWon, sum.confChangesApplied, sum.snapshotsInstalled, sum.restartCount, sum.rpcResponseCount,
			quarantined) < programs/50 {
		t.Errorf(
			"fuzzer coverage (logged above) is too low, want at least %d stepped messages and %d "+
				"of each other event", programs*10, programs/50)
	}

	for r := reasonNone + 1; r < reasonCount; r++ {
		if refused[r] == 0 {
			t.Errorf("no random message was rejected with reason %s, want at least one", r)
		}
	}
}
