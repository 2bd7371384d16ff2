package coordinator

import (
	"testing"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

var testKeyPrefix = store.StateMachineKeyPrefix(7, 1)

// fixture is a StateMachine on an in-memory store, with the Coordinator of the current term.
type fixture struct {
	t              testing.TB
	kv             *store.MemKV
	machine        *StateMachine
	coordinator    *Coordinator
	nowMillis      int64
	raftTerm       uint64
	lastRaftIndex  raftcore.Index
	limits         Limits
	clusterVersion raftcore.Version

	// keepProposalsPending keeps Raft proposals from being applied immediately. They wait until a
	// test script applies them (command "store") or fails them (command "lose").
	keepProposalsPending bool
	pendingProposals     []proposal
	topics               func() Topics
}

type proposal struct {
	command []byte
	onDone  func(error)
}

func newFixture(t testing.TB) *fixture {
	r := &fixture{t: t, kv: store.NewMem(), nowMillis: 1_000_000, lastRaftIndex: 1}
	var b store.Batch
	PutInitialState(&b, testKeyPrefix)
	r.commitBatch(&b)
	r.reopenStateMachine()
	r.startNewTerm()
	return r
}

func (r *fixture) commitBatch(b *store.Batch) {
	r.t.Helper()
	if err := r.kv.Commit(b, true); err != nil {
		r.t.Fatal(err)
	}
}

func (r *fixture) openStateMachine() (*StateMachine, error) {
	r.t.Helper()
	v, err := r.kv.View()
	if err != nil {
		r.t.Fatal(err)
	}
	defer func() {
		if err := v.Close(); err != nil {
			r.t.Error(err)
		}
	}()

	if is, err := IsCoordinator(v, testKeyPrefix); !is || err != nil {
		r.t.Fatalf("IsCoordinator() = %v, %v, want true", is, err)
	}
	return Open(v, testKeyPrefix)
}

func (r *fixture) reopenStateMachine() {
	r.t.Helper()
	m, err := r.openStateMachine()
	if err != nil {
		r.t.Fatal(err)
	}
	r.machine = m
}

// startNewTerm starts a new term and discards the pending proposals of the previous one.
func (r *fixture) startNewTerm() {
	r.pendingProposals = nil
	r.raftTerm++
	r.coordinator = NewCoordinator(r.machine, r.raftTerm, r.limits, r.topics, func(command []byte, then func(error)) {
		r.pendingProposals = append(r.pendingProposals, proposal{command, then})
	})
}

// completeProposals completes all pending Raft proposals, including any that their callbacks add.
// If err is nil, it applies them to the state machine. Otherwise it fails them with err. As on a
// real replica, a command that the state machine rejects fails with ErrWriteNotConfirmed.
func (r *fixture) completeProposals(err error) {
	r.t.Helper()
	for len(r.pendingProposals) > 0 {
		p := r.pendingProposals[0]
		r.pendingProposals = r.pendingProposals[1:]
		end := err
		if err == nil && r.applyCommands(p.command)[0].Verdict != raftcore.Accepted {
			end = ErrWriteNotConfirmed
		}
		p.onDone(end)
	}
}

func (r *fixture) applyCommands(commands ...[]byte) []raftcore.Outcome {
	r.t.Helper()
	r.lastRaftIndex++
	r.nowMillis++
	var b store.Batch
	outcomes := r.machine.Apply(raftcore.Position{Index: r.lastRaftIndex, Term: r.raftTerm},
		&raftcore.Entry{Time: r.nowMillis, Version: r.clusterVersion, Payloads: commands}, &b)
	r.commitBatch(&b)
	return outcomes
}
