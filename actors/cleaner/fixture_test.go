package cleaner

import (
	"log/slog"
	"math"
	"testing"

	"github.com/asynkron/protoactor-go/actor"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/compaction"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/test/testkit"
)

const (
	nowMillis      = 1_000_000
	ticksPerMinute = 60
	valueBytes     = 1000
)

// fixture runs a cleaner in the test's goroutine. It acts as the cleaner's actor.Context, as its
// key-value store, and as the partition leaders that receive its proposals.
type fixture struct {
	// The embedded Context is nil. The cleaner calls only the methods that fixture overrides.
	actor.Context
	store.KV
	t        *testing.T
	cleaner  *cleaner
	counters actors.CompactionCounters
	replicas map[raftcore.GroupID]*testReplica

	diskRoom int64
	viewErr  error // if set, View fails

	mailbox     []any
	proposals   []*actors.ProposeCompaction // sent to a leader and not applied yet
	corruptions []*actors.CorruptionDetected
}

type testReplica struct {
	log          *store.Log
	stateMachine *partition.StateMachine
}

// newFixture returns a fixture with a new cleaner. The cleaner writes only one record batch into
// each pack (a Raft entry of compacted records).
func newFixture(t *testing.T, bytesPerSecond int64) *fixture {
	f := &fixture{t: t, diskRoom: math.MaxInt64, KV: store.NewMem(), replicas: map[raftcore.GroupID]*testReplica{}}
	f.cleaner = &cleaner{cfg: Config{
		Log:            f,
		DiskRoom:       func(*actors.PublishedStatus) int64 { return f.diskRoom },
		Limits:         Limits{Limits: compaction.Limits{PackBytes: valueBytes}, BytesPerSecond: bytesPerSecond},
		TicksPerMinute: ticksPerMinute,
		Counters:       &f.counters,
		Logger:         slog.New(slog.DiscardHandler),
	}}
	return f
}

func (f *fixture) View() (store.View, error) {
	if f.viewErr != nil {
		return nil, f.viewErr
	}
	return f.KV.View()
}

func (f *fixture) Message() any     { return f.mailbox[0] }
func (f *fixture) Self() *actor.PID { return nil }

func (f *fixture) Send(_ *actor.PID, message any) {
	switch m := message.(type) {
	case *actors.ProposeCompaction:
		f.proposals = append(f.proposals, m)
	case *actors.CorruptionDetected:
		f.corruptions = append(f.corruptions, m)
	default:
		f.mailbox = append(f.mailbox, m)
	}
}

// deliver puts messages in the cleaner's mailbox, and runs the cleaner until the mailbox is empty.
func (f *fixture) deliver(messages ...any) {
	for f.mailbox = messages; len(f.mailbox) > 0; f.mailbox = f.mailbox[1:] {
		f.cleaner.Receive(f)
	}
}

// advanceSeconds delivers one clock tick per second.
func (f *fixture) advanceSeconds(seconds int) {
	for range seconds {
		f.deliver(&actors.ClockTick{})
	}
}

// appendAndApplyEntry appends one entry to the log of a partition and applies it.
func (f *fixture) appendAndApplyEntry(g raftcore.GroupID, payload []byte) raftcore.Verdict {
	r := f.replicas[g]
	state := r.log.AppliedState().Clone()
	at := raftcore.Position{Index: state.AppliedIndex + 1, Term: 2}
	e := raftcore.Entry{Time: nowMillis, Version: raftcore.LatestSupportedVersion, Payloads: [][]byte{payload}}
	var b store.Batch
	r.log.Append(&b, &raftpb.Message{
		Entries: []*raftpb.Entry{{Index: new(uint64(at.Index)), Term: new(at.Term), Data: e.AppendTo(nil)}},
	})

	outcomes := r.stateMachine.Apply(at, &e, &b)
	state.AppliedIndex = at.Index
	state.AppliedTerm = at.Term
	state.ClusterVersion = raftcore.LatestSupportedVersion
	r.log.PutAppliedStateKeepingEntries(&b, state, r.stateMachine.TakeEntriesToRetain())
	testkit.Must(f.t, f.Commit(&b, true))
	return outcomes[0].Verdict
}

func (f *fixture) createPartition(g raftcore.GroupID) {
	var b store.Batch
	store.PutBirth(&b, store.Birth{Group: g, Replica: 1, Members: map[raftcore.ReplicaID]raftcore.NodeID{1: 1}})
	testkit.Must(f.t, f.Commit(&b, true))
	log, err := store.OpenLog(f.KV, g, 0)
	testkit.Must(f.t, err)

	v, err := f.View()
	testkit.Must(f.t, err)
	machine, err := partition.Open(v, store.StateMachineKeyPrefix(g, 1), partition.Limits{})
	testkit.Must(f.t, err)
	testkit.Must(f.t, v.Close())
	f.replicas[g] = &testReplica{log, machine}
}

// newJob appends one record to partition g for each byte of keys, using that byte as the record's
// key. It returns a compaction job whose policy starts compaction as soon as any record is
// uncompacted.
func (f *fixture) newJob(g raftcore.GroupID, keys string) *actors.CompactionJob {
	if f.replicas[g] == nil {
		f.createPartition(g)
	}

	for _, key := range []byte(keys) {
		batch, err := recordbatch.Encode(nil, recordbatch.None, []recordbatch.Record{{
			Key:   []byte{key},
			Value: make([]byte, valueBytes),
		}})
		testkit.Must(f.t, err)
		if v := f.appendAndApplyEntry(g, batch); v != raftcore.Accepted {
			f.t.Fatalf("append to group %d = %v, want Accepted", g, v)
		}
	}

	return &actors.CompactionJob{
		Group:     g,
		NowMillis: nowMillis,
		Policy:    compaction.Policy{Enabled: true, MaxLagMillis: math.MaxInt64},
	}
}

// takeProposal removes and returns the cleaner's only proposal in flight.
func (f *fixture) takeProposal() *actors.ProposeCompaction {
	f.t.Helper()
	if len(f.proposals) != 1 {
		f.t.Fatalf("%d proposals are in flight, want 1", len(f.proposals))
	}
	p := f.proposals[0]
	f.proposals = nil
	return p
}

// applyProposal applies a proposal as the leader would, and returns the leader's response.
func (f *fixture) applyProposal(p *actors.ProposeCompaction) *actors.CompactionStored {
	response := &actors.CompactionStored{Job: p.Job}
	for _, payload := range p.Payloads {
		if f.appendAndApplyEntry(p.Job.Group,
			payload.AppendTo(nil)) == raftcore.Accepted {
			response.AcceptedCommands++
		}
	}
	return response
}

// applyProposals applies the proposed compaction commands until the cleaner is idle or blocked by
// its rate limit.
func (f *fixture) applyProposals() {
	f.t.Helper()
	for len(f.proposals) > 0 {
		f.deliver(f.applyProposal(f.takeProposal()))
	}
}

// runAllCompactions applies the proposed compaction commands until the cleaner has no work. It
// returns the IDs of the Raft groups in the order in which they were compacted.
func (f *fixture) runAllCompactions() (groups []raftcore.GroupID) {
	f.t.Helper()
	for len(f.proposals) > 0 {
		p := f.takeProposal()
		if len(groups) == 0 || groups[len(groups)-1] != p.Job.Group {
			groups = append(groups, p.Job.Group)
		}
		f.advanceSeconds(1) // gives the cleaner's rate limiter new tokens
		f.deliver(f.applyProposal(p))
	}
	return groups
}

func (f *fixture) wantJobFinished(job *actors.CompactionJob, wantRecheckAtMillis int64) {
	f.t.Helper()
	if at, finished := job.Result(); !finished || at != wantRecheckAtMillis {
		f.t.Errorf("group %d: job.Result() = recheck at %d, finished %v, want %d, true",
			job.Group, at, finished, wantRecheckAtMillis)
	}
}

func (f *fixture) wantCompactionCounts(passes, failures uint64) {
	f.t.Helper()
	if p, n := f.counters.Passes.Load(), f.counters.Failures.Load(); p != passes || n != failures {
		f.t.Errorf("cleaner counted %d compaction passes and %d failures, want %d and %d", p, n, passes, failures)
	}
}

func (f *fixture) wantBacklogGauges(partitionsDue, delaySeconds int64) {
	f.t.Helper()
	due := f.counters.PartitionsDue.Load()
	delay := f.counters.DelaySeconds.Load()
	if due != partitionsDue || delay != delaySeconds {
		f.t.Errorf("%d partitions are due with a delay of %d s, want %d and %d s",
			due, delay, partitionsDue, delaySeconds)
	}
}
