package actors

import (
	"testing"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// compactedOnceMachine is a state machine that has applied one compaction command.
type compactedOnceMachine struct{ CompactedStateMachine }

func (compactedOnceMachine) Summary() partition.Summary {
	return partition.Summary{CompactionState: partition.CompactionState{Revision: 1}}
}

// A leader postpones log truncation for a lagging member, unless the leader's own log has a corrupt
// entry.
func TestTruncationNotDelayedIfLogIsCorrupt(t *testing.T) {
	t.Parallel()
	const matched, discarded = 10, 50
	a := &applier{
		sharedState: &sharedState{
			cfg:        ReplicaConfig{MinuteTicks: 600},
			log:        &store.Log{},
			compacted:  compactedOnceMachine{},
			leaderTerm: 2,
		},
		membershipChanger: &membershipChanger{
			memberProgress: []raftcore.Progress{{Match: discarded}, {Match: matched}},
		},
		outgoingSnapshots: new(outgoingSnapshots),
	}

	if got := a.keepEntriesForLaggingMember(discarded); got != matched {
		t.Errorf("an intact leader truncates its log up to entry %d, want %d", got, matched)
	}

	a.latestRepairStatus.State = Repairing
	if got := a.keepEntriesForLaggingMember(discarded); got != discarded {
		t.Errorf("a leader with a corrupt entry truncates its log up to entry %d, want %d", got, discarded)
	}
}

func TestScarceSpaceDelaysTruncationOnlyBrieflyAndForActiveMembers(t *testing.T) {
	t.Parallel()
	const down, slow, discarded = 10, 40, 50
	cfg := ReplicaConfig{MinuteTicks: 600, ElectionTicks: 10, Space: new(Space)}
	cfg.Space.Update(5<<30, 100<<30)

	a := &applier{
		sharedState: &sharedState{
			cfg:        cfg,
			log:        &store.Log{},
			compacted:  compactedOnceMachine{},
			leaderTerm: 2,
		},
		membershipChanger: &membershipChanger{
			memberProgress: []raftcore.Progress{{Match: down}, {Match: slow, Active: true}},
		},
		outgoingSnapshots: new(outgoingSnapshots),
	}

	if got := a.keepEntriesForLaggingMember(discarded); got != slow {
		t.Errorf("the leader truncates its log up to entry %d, want %d", got, slow)
	}

	a.truncationDelay.nowTicks += scarceSpaceDelayElectionTimeouts * int64(cfg.ElectionTicks)
	if got := a.keepEntriesForLaggingMember(discarded); got != discarded {
		t.Errorf("after the delay, the leader truncates its log up to entry %d, want %d", got, discarded)
	}
}

func TestTruncationNotDelayedAfterRefusal(t *testing.T) {
	t.Parallel()
	const discarded = 50
	cfg := ReplicaConfig{MinuteTicks: 600}
	a := &applier{
		sharedState: &sharedState{
			cfg:        cfg,
			log:        &store.Log{},
			compacted:  compactedOnceMachine{},
			leaderTerm: 2,
		},
		membershipChanger: &membershipChanger{memberProgress: []raftcore.Progress{{Replica: 4, Active: true}}},
		outgoingSnapshots: &outgoingSnapshots{refusals: []SnapshotRefusal{{replica: 4, count: 1}}},
	}

	if got := a.keepEntriesForLaggingMember(discarded); got != discarded {
		t.Errorf("after a refused snapshot, the leader truncates its log up to entry %d, want %d", got, discarded)
	}
}
