package compaction

import (
	"fmt"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

const testGroup = 5

var testPrefix = store.StateMachineKeyPrefix(testGroup, 1)

// fixture is one replica of a partition: a Raft log and a state machine in an in-memory key-value
// store. It truncates the Raft log as early as the state machine allows.
type fixture struct {
	t               testing.TB
	kv              *store.MemKV
	log             *store.Log
	machine         *partition.StateMachine
	term            uint64
	nowMillis       int64
	limits          Limits
	appendedRecords []storedRecord // every record that was ever appended, in offset order
}

// storedRecord is a record with the term and time of the Raft entry in which it was originally
// appended.
type storedRecord struct {
	recordbatch.Record
	term         uint64
	appendMillis int64
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func newFixture(t testing.TB, l Limits) *fixture {
	f := &fixture{t: t, kv: store.NewMem(), term: 2, nowMillis: 1_000_000, limits: l}
	var b store.Batch
	store.PutBirth(&b, store.Birth{Group: testGroup, Replica: 1, Members: map[raftcore.ReplicaID]raftcore.NodeID{1: 1}})
	f.commit(&b)
	f.reopen()
	return f
}

func (f *fixture) commit(b *store.Batch) {
	if err := f.kv.Commit(b, true); err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) withSource(use func(*Source)) {
	v := must(f.kv.View())
	use(must(OpenPartitionReader(v, testGroup)))
	if err := v.Close(); err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) reopen() {
	f.log = must(store.OpenLog(f.kv, testGroup, 0))
	f.withSource(func(s *Source) {
		f.machine = must(partition.Open(s.view, testPrefix, partition.Limits{BlockRows: 3}))
	})
}

// appendAndApplyEntry appends and applies one Raft entry.
func (f *fixture) appendAndApplyEntry(payloads ...[]byte) []raftcore.Outcome {
	state := f.log.AppliedState().Clone()
	at := raftcore.Position{Index: state.AppliedIndex + 1, Term: f.term}
	e := raftcore.Entry{Time: f.nowMillis, Version: raftcore.LatestSupportedVersion, Payloads: payloads}
	var b store.Batch
	f.log.Append(&b, &raftpb.Message{
		Entries: []*raftpb.Entry{{Index: new(uint64(at.Index)), Term: new(at.Term), Data: e.AppendTo(nil)}},
	})

	outcomes := f.machine.Apply(at, &e, &b)
	state.AppliedIndex = at.Index
	state.AppliedTerm = at.Term
	state.ClusterVersion = raftcore.LatestSupportedVersion
	if i := f.machine.Discarded(); i > state.LastTruncated.Index {
		state.LastTruncated = raftcore.Position{Index: i, Term: must(f.log.Term(uint64(i)))}
	}

	f.log.PutAppliedStateKeepingEntries(&b, state, f.machine.TakeEntriesToRetain())
	f.commit(&b)
	return outcomes
}

// appendBatches appends one entry with the given encoded batches.
func (f *fixture) appendBatches(batches ...[]byte) {
	f.t.Helper()
	for i, o := range f.appendAndApplyEntry(batches...) {
		if o.Verdict != raftcore.Accepted {
			f.t.Fatalf("Apply(batch %d) = %v, want Accepted", i, o)
		}
		plain := must(recordbatch.Inflate(partition.DecodeCommand(batches[i], raftcore.LatestSupportedVersion).Body))
		recordbatch.SetBase(plain, int64(o.Offset), 0)
		for _, r := range must(recordbatch.Decode(plain)) {
			f.appendedRecords = append(f.appendedRecords, storedRecord{r, f.term, f.nowMillis})
		}
	}
}

// appendKeyValues appends one batch to the partition. The arguments alternate between keys and
// values, as in "k1", "v1", "k2", "v2". A "-" stands for a null key or value.
func (f *fixture) appendKeyValues(keysAndValues ...string) {
	f.t.Helper()
	nullable := func(s string) []byte {
		if s == "-" {
			return nil
		}
		return []byte(s)
	}

	var records []recordbatch.Record
	for i := 0; i < len(keysAndValues); i += 2 {
		records = append(records, recordbatch.Record{
			Key:   nullable(keysAndValues[i]),
			Value: nullable(keysAndValues[i+1]),
		})
	}

	f.appendBatches(must(recordbatch.Encode(nil, recordbatch.None, records)))
}

func (f *fixture) plan(p Policy) (plan Plan) {
	f.withSource(func(s *Source) { plan = must(p.Plan(s, f.nowMillis)) })
	return plan
}

// startPass starts a compaction pass under policy p. It returns nil if no pass is due.
func (f *fixture) startPass(p Policy) (pass *Pass) {
	if plan := f.plan(p); plan.Due {
		f.withSource(func(s *Source) { pass = NewPass(s, plan, f.limits) })
	}
	return pass
}

// runCompactionStep runs one step of a compaction pass and applies the resulting commands. It calls
// meanwhile() before each command, so that a test can change the partition in between.
func (f *fixture) runCompactionStep(pass *Pass, meanwhile func()) {
	f.t.Helper()
	var step StepResult
	f.withSource(func(s *Source) { step = must(pass.Step(s, 1+len(f.appendedRecords)%4)) })
	accepted := 0

	for i, c := range step.Commands {
		meanwhile()
		switch o := f.appendAndApplyEntry(encodeCommand(c.Payload))[0]; {
		case o.Verdict == raftcore.Accepted && accepted == i:
			accepted++
		case o.Value != partition.ErrStaleCompactionStep:
			f.t.Fatalf("Apply(compaction command %d) = %+v after %d accepted, want ErrStaleCompactionStep, "+
				"or Accepted if all earlier ones were", i, o, accepted)
		}
	}

	pass.Advance(accepted)
}

// compact runs compaction passes until none is due, and returns how many it ran.
func (f *fixture) compact(p Policy) (passes int) {
	f.t.Helper()
	for pass := f.startPass(p); pass != nil; pass = f.startPass(p) {
		for !pass.Finished() {
			f.runCompactionStep(pass, func() {})
		}
		passes++
		if passes > len(f.appendedRecords)+2 {
			f.t.Fatalf("compaction is still due after %d passes, want it finished", passes)
		}
	}
	return passes
}

// readAll returns the records from the log start on, read in chunks of the given size.
func (f *fixture) readAll(chunkBytes int) (all []storedRecord) {
	f.withSource(func(s *Source) {
		for next := s.LogStart; next < s.HighWatermark; {
			c := must(partition.Read(s.view, testPrefix, s.entries, next, partition.ReadOptions{MaxBytes: chunkBytes}))
			if len(c.Batches) == 0 || c.Next <= next {
				f.t.Fatalf("Read(offset %d) = %+v, want at least one batch and a higher next offset", next, c)
			}

			for _, b := range c.Batches {
				term := uint64(must(recordbatch.CheckStored(b)).LeaderEpoch)
				for _, r := range must(recordbatch.Decode(must(recordbatch.Inflate(b)))) {
					if raftcore.Offset(r.Offset) >= next {
						millis, _, err := partition.AppendTimeAtOffset(s.view, testPrefix, s.entries,
							raftcore.Offset(r.Offset))
						all = append(all, storedRecord{r, term, must(millis, err)})
					}
				}
			}

			next = c.Next
		}
	})
	return all
}

// expectRecords checks the partition's records, each written as offset:key=value.
func (f *fixture) expectRecords(want string) {
	f.t.Helper()
	var got []string
	for _, r := range f.readAll(1) {
		got = append(got, fmt.Sprintf("%d:%s=%s", r.Offset, r.Key, r.Value))
	}
	if fmt.Sprint(got) != "["+want+"]" {
		f.t.Fatalf("the partition has %v, want [%s]", got, want)
	}
}

func encodeCommand(c partition.Command) []byte {
	return c.AppendTo(nil)
}
