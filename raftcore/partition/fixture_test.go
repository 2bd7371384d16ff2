package partition

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

var testKeyPrefix = store.StateMachineKeyPrefix(5, 1)

// testingT is the subset of methods shared by testing.TB and rapid.T.
type testingT interface {
	Helper()
	Fatalf(format string, args ...any)
}

// fixture is a StateMachine with an in-memory store and a fake Raft log.
type fixture struct {
	t               testingT
	kv              *store.MemKV
	machine         *StateMachine
	forgetsEntry    bool // keeps the next entries out of recent
	recent          Recent
	raftEntryData   map[raftcore.Index][]byte
	raftTermByIndex map[raftcore.Index]uint64
	lastRaftIndex   raftcore.Index
	raftTerm        uint64
	limits          Limits
	clusterVersion  raftcore.Version // cluster version that fixture.applyRaftEntry puts in each entry
}

func newFixture(t testingT) *fixture { return newFixtureWithConfig(t, Limits{}, raftcore.Version2) }

func newFixtureWithConfig(t testingT, l Limits, v raftcore.Version) *fixture {
	w := &fixture{
		t:               t,
		kv:              store.NewMem(),
		raftEntryData:   map[raftcore.Index][]byte{},
		raftTermByIndex: map[raftcore.Index]uint64{},
		lastRaftIndex:   1,
		raftTerm:        3,
		limits:          l,
		clusterVersion:  v,
	}

	w.reopenStateMachine()
	return w
}

func (w *fixture) newStoreView() store.View {
	w.t.Helper()
	v, err := w.kv.View()
	if err != nil {
		w.t.Fatalf("View: %v", err)
	}
	return v
}

func (w *fixture) reopenStateMachine() {
	w.t.Helper()
	v := w.newStoreView()
	m, err := Open(v, testKeyPrefix, w.limits)
	if err != nil {
		w.t.Fatalf("Open: %v", err)
	}
	if err := v.Close(); err != nil {
		w.t.Fatalf("Close: %v", err)
	}
	w.machine = m
	w.recent = Recent{}
}

// applyRaftEntry applies one entry and commits its writes.
func (w *fixture) applyRaftEntry(timeMillis int64, payloads ...[]byte) []raftcore.Outcome {
	w.t.Helper()
	w.lastRaftIndex += 2 // skip a Raft index, as elections and membership changes do
	e := raftcore.Entry{Time: timeMillis, Version: w.clusterVersion, Payloads: payloads}
	w.raftEntryData[w.lastRaftIndex] = e.AppendTo(nil)
	if w.raftTermByIndex != nil {
		w.raftTermByIndex[w.lastRaftIndex] = w.raftTerm
	}

	var b store.Batch
	outcomes := w.machine.Apply(raftcore.Position{Index: w.lastRaftIndex, Term: w.raftTerm}, &e, &b)
	if err := w.kv.Commit(&b, false); err != nil {
		w.t.Fatalf("Commit: %v", err)
	}

	w.publishLastEntry()
	w.checkLastRecordsInRecent()
	return outcomes
}

var errNoEntry = errors.New("no such entry")

func (w *fixture) readRaftEntry(i raftcore.Index, _ ...raftcore.Index) (raftcore.Position, []byte, error) {
	data, ok := w.raftEntryData[i]
	if !ok {
		return raftcore.Position{}, nil, fmt.Errorf("%w: %d", errNoEntry, i)
	}
	// Return a copy, as a real store view does, because reads modify the data.
	return raftcore.Position{Index: i, Term: cmp.Or(w.raftTermByIndex[i], w.raftTerm)}, bytes.Clone(data), nil
}

func (w *fixture) readBatches(from raftcore.Offset, maxBytes int) (Chunk, error) {
	return w.readFromStore(w.readRaftEntry, from, ReadOptions{MaxBytes: maxBytes})
}

func (w *fixture) readFromStore(src EntrySource, from raftcore.Offset, opts ReadOptions) (Chunk, error) {
	v := w.newStoreView()
	c, err := Read(v, testKeyPrefix, src, from, opts)
	if err := v.Close(); err != nil {
		w.t.Fatalf("Close: %v", err)
	}
	return c, err
}

// newRecordBatch encodes a batch of count empty records from producer p.
func newRecordBatch(p recordbatch.Producer, count int) []byte {
	b, err := recordbatch.Encode(nil, p, make([]recordbatch.Record, count))
	if err != nil {
		panic(err)
	}
	return b
}

// producerBatch encodes a batch from producer id in epoch 0.
func producerBatch(id int64, sequence int32, count int) []byte {
	return newRecordBatch(recordbatch.Producer{ID: id, Sequence: sequence}, count)
}

func nonIdempotentBatch(count int) []byte { return newRecordBatch(recordbatch.None, count) }

// formatOutcomes formats each outcome as "verdict offset".
func formatOutcomes(outcomes []raftcore.Outcome) (s []string) {
	for _, o := range outcomes {
		s = append(s, fmt.Sprintf("%v %d", o.Verdict, o.Offset))
	}
	return s
}

func expectOutcomes(t *testing.T, got []raftcore.Outcome, want ...string) {
	t.Helper()
	if s := formatOutcomes(got); !slices.Equal(s, want) {
		t.Fatalf("Apply() outcomes (status and offset) = %q, want %q", s, want)
	}
}
