package actors

import (
	"reflect"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/tiering"
)

// offloadedMachine is a state machine whose records are all in the bucket.
type offloadedMachine struct {
	partitionStateMachine
	mark partition.SweepMark
}

func (m offloadedMachine) Summary() partition.Summary {
	return partition.Summary{HighWatermark: 9, LastStable: 9, Remote: partition.RemoteState{End: 9, Mark: m.mark}}
}

// offloaderHost is a leader that records the offloader's proposals and jobs.
type offloaderHost struct {
	host
	nowMillis int64
	proposed  []partition.Command
	jobs      int
}

func (h *offloaderHost) termAsLeader() uint64           { return 1 }
func (h *offloaderHost) lastApplied() raftcore.Position { return raftcore.Position{Term: 1} }
func (h *offloaderHost) keyGeneration() uint64          { return 1 }
func (h *offloaderHost) timeFromVoterClocks() Time      { return Time{Millis: h.nowMillis, Agreed: true} }
func (h *offloaderHost) propose(p *Propose)             { h.proposed = append(h.proposed, p.Command) }

func (h *offloaderHost) runOnWorker(func(func()), func() error, func(error)) { h.jobs++ }

func TestOffloaderSweepsOnlyByOldMark(t *testing.T) {
	t.Parallel()
	const now, sweepAfter = 10_000, 100
	for name, c := range map[string]struct {
		prefix     string
		markMillis int64
		jobs       int
		proposed   []partition.Command
	}{
		"an old mark":             {"1/0/", now - sweepAfter, 1, nil},
		"a fresh mark":            {"1/0/", now - sweepAfter + 1, 0, nil},
		"metadata not yet loaded": {"", now - sweepAfter, 0, nil},
		"unchecked index files":   {"2/0/", now - sweepAfter, 0, nil},
		"a mark from the future": {
			"1/0/", 2 * now, 0, []partition.Command{partition.SweepMark{RemoteEnd: 9, Millis: now}.Command()},
		},
	} {
		h := &offloaderHost{nowMillis: now}
		cfg := &ReplicaConfig{
			VersionGate: new(VersionGate), Tiering: tiering.Policy{Prefix: c.prefix},
			RemoteStorage: &tiering.Storage{
				SweepAfterMillis: sweepAfter, Metadata: func() *metadata.State { return new(metadata.State) },
			},
		}

		machine := offloadedMachine{mark: partition.SweepMark{RemoteEnd: 9, Millis: c.markMillis}}
		o := offloader{partitionHost: &partitionHost{kindDeps: &kindDeps{h, cfg}, machine: machine}}
		o.indexed = tiering.IndexProgress{IsKnown: true, IsOwn: c.prefix != "2/0/", End: 9}
		o.takeNextStep()
		if h.jobs != c.jobs || !reflect.DeepEqual(h.proposed, c.proposed) {
			t.Errorf("with %s, the leader starts %d sweeps and proposes %v, want %d and %v",
				name, h.jobs, h.proposed, c.jobs, c.proposed)
		}
	}
}

func TestOffloadKeepsEntriesForLaggingMember(t *testing.T) {
	t.Parallel()
	const matched, discarded = 10, 50
	cfg := ReplicaConfig{MinuteTicks: 600}
	progress := []raftcore.Progress{{Match: discarded}, {Match: matched}}
	a := &applier{
		sharedState:       &sharedState{cfg: cfg, log: &store.Log{}, compacted: offloadedMachine{}, leaderTerm: 2},
		membershipChanger: &membershipChanger{memberProgress: progress},
		outgoingSnapshots: new(outgoingSnapshots),
	}

	if got := a.keepEntriesForLaggingMember(discarded); got != matched {
		t.Errorf("the leader truncates its log up to entry %d, want %d", got, matched)
	}

	a.truncationDelay.nowTicks += truncationDelayMinutesMax * int64(cfg.MinuteTicks)
	if got := a.keepEntriesForLaggingMember(discarded); got != discarded {
		t.Errorf("after the delay, the leader truncates its log up to entry %d, want %d", got, discarded)
	}
}
