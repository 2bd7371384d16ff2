package actors

import (
	"errors"
	"slices"
	"testing"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// storedVersion returns the store's cluster version, as a restarting node would read it.
func storedVersion(t *testing.T, kv store.KV) raftcore.Version {
	t.Helper()
	v, err := kv.View()
	if err != nil {
		t.Fatal(err)
	}

	n, _, err := store.LoadNodeRecord(v)
	if err := errors.Join(err, v.Close()); err != nil {
		t.Fatal(err)
	}
	return n.Version()
}

// newUpgradableFixture returns a fixture whose store is at cluster version 11, and the VersionGate
// that holds that version. The VersionGate calls blockOlderBuilds before it raises the version.
func newUpgradableFixture(t *testing.T, blockOlderBuilds func(raftcore.Version) error) (*fixture, *VersionGate) {
	t.Helper()
	gate := NewVersionGate(raftcore.Version11, blockOlderBuilds)
	r := newFixtureWith(t, nil, func(c *ReplicaConfig) { c.VersionGate = gate })
	b := new(store.Batch)
	store.PutNodeRecord(b, store.Node{Format: uint32(raftcore.Version11), Cluster: "c", StoreID: "s", NodeID: 1})
	if err := r.kv.Commit(b, true); err != nil {
		t.Fatal(err)
	}
	return r, gate
}

// appendFromLeader returns an append message from node 2, the leader in term 5. The message appends
// the entries directly after the given log position, and commits them.
func appendFromLeader(after raftcore.Position, entries ...*raftcore.Entry) *InboundMessages {
	last := uint64(after.Index)
	var encoded []*raftv1.LogEntry
	for _, e := range entries {
		last++
		encoded = append(encoded, &raftv1.LogEntry{Term: 5, Index: last, Data: e.AppendTo(nil)})
	}

	return newInboundMessages(2, &raftv1.Envelope{
		Type:    raftv1.MessageType_MESSAGE_TYPE_APPEND,
		Term:    5,
		Index:   uint64(after.Index),
		LogTerm: after.Term,
		Commit:  last,
		Entries: encoded,
	})
}

var initialPosition = raftcore.Position{Index: 1, Term: 1}

func TestVersionGateBlocksOldBuildsBeforeWrite(t *testing.T) {
	var r *fixture
	var closed []raftcore.Version
	r, gate := newUpgradableFixture(t, func(v raftcore.Version) error {
		closed = append(closed, v)
		last := r.publishedStatus.Load().Last
		if len(r.stateMachine.payloads) != 1 || storedVersion(t, r.kv) != raftcore.Version11 {
			t.Errorf("older builds were blocked with %v applied and last index %d, want 1 payload and the store "+
				"still at version 11", r.stateMachine.payloads, last)
		}
		return nil
	})

	r.runUntilIdle()
	r.queueForReplica(appendFromLeader(initialPosition, &raftcore.Entry{Payloads: [][]byte{[]byte("early")}}))
	r.runUntilIdle()
	if closed != nil || gate.Version() != raftcore.Version11 || r.status().Version != 0 {
		t.Fatalf("after an unversioned entry: blockOlderBuilds calls %v, gate version %d, "+
			"replica version %d, want none, 11, 0", closed, gate.Version(), r.status().Version)
	}

	r.queueForReplica(appendFromLeader(raftcore.Position{Index: 2, Term: 5}, &raftcore.Entry{
		Version:  raftcore.Version12,
		Payloads: [][]byte{[]byte("late")},
	}))
	r.runUntilIdle()

	if !slices.Equal(closed, []raftcore.Version{raftcore.Version12}) || gate.Version() != raftcore.Version12 ||
		storedVersion(t, r.kv) != raftcore.Version12 {
		t.Errorf(
			"after a version 12 entry: blockOlderBuilds calls %v, gate version %d, store version %d, want [12], 12, 12",
			closed, gate.Version(), storedVersion(t, r.kv))
	}

	if r.status().Version != raftcore.Version12 || len(r.stateMachine.payloads) != 2 {
		t.Errorf("replica applied %v at version %d, want 2 payloads at version 12",
			r.stateMachine.payloads, r.status().Version)
	}
}

func TestFailedVersionUpgradeStoresNothing(t *testing.T) {
	r, gate := newUpgradableFixture(t, func(raftcore.Version) error { return errors.New("planted") })
	r.runUntilIdle()
	r.queueForReplica(appendFromLeader(initialPosition, &raftcore.Entry{
		Version:  raftcore.Version12,
		Payloads: [][]byte{[]byte("late")},
	}))
	if out := r.runUntilIdle(); len(out) > 0 || len(r.writerErrors) != 1 || gate.Version() != raftcore.Version11 {
		t.Errorf("after a failed upgrade: sent %v, writer errors %v, version %d, want no messages, 1 error, version 11",
			out, r.writerErrors, gate.Version())
	}
}

func TestProposalUsesStoreClusterVersion(t *testing.T) {
	r, _ := newUpgradableFixture(t, nil)
	r.electAsLeader()
	propose := func() *raftcore.Entry {
		ms, _ := newProposals(t, "x")
		r.queueForReplica(ms...)
		app := requireOneMessage(t, r.runUntilIdle(), raftv1.MessageType_MESSAGE_TYPE_APPEND, 2)
		e, err := raftcore.DecodeEntry(app.Entries[0].Data)
		if err != nil {
			t.Fatal(err)
		}

		r.queueForReplica(newAppendAck(app))
		r.runUntilIdle()
		return &e
	}

	if e := propose(); e.Version != raftcore.Version11 {
		t.Errorf("entry version before the store upgrade = %d, want 11", e.Version)
	}

	raise := &WriteRequest{Batch: new(store.Batch)}
	raise.Batch.Require(raftcore.Version12)
	r.system.Root.Send(r.logWriterPID, raise)
	r.runUntilIdle()
	if e := propose(); e.Version != raftcore.Version12 {
		t.Errorf("entry version after the store upgrade = %d, want 12", e.Version)
	}
}

func TestApplyUnknownVersionStopsReplica(t *testing.T) {
	r, _ := newUpgradableFixture(t, nil)
	r.runUntilIdle()
	r.queueForReplica(appendFromLeader(initialPosition, &raftcore.Entry{
		Version:  raftcore.LatestSupportedVersion + 1,
		Payloads: [][]byte{[]byte("much later")},
	}))
	r.runUntilIdle()
	var newer *raftcore.NewerVersionError

	if len(r.panics) != 1 || !errors.As(r.panics[0].(error), &newer) || storedVersion(t, r.kv) != raftcore.Version11 {
		t.Errorf(
			"after an entry of an unknown version: panics %v, store version %d, "+
				"want 1 NewerVersionError and version 11", r.panics, storedVersion(t, r.kv))
	}
}
