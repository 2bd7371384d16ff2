package repairer

import (
	"log/slog"
	"testing"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

const (
	testGroup  = 5
	entryCount = 100
)

// fixture is a repairer's mailbox and store. The first entryCount entries of the log are corrupt.
type fixture struct {
	actor.Context
	store.KV
	repairer *repairer
	mailbox  []any
	views    int
	sent     countingSender
}

type countingSender struct {
	actors.Sender
	count int
}

func (s *countingSender) Send(raftcore.NodeID, *raftv1.Envelope) { s.count++ }

type corruptView struct{ store.View }

func (v corruptView) Get(key []byte) ([]byte, error) {
	ref, isEntry := (&store.CorruptionError{Key: key}).CorruptEntryRef()
	if isEntry && ref.Index <= entryCount {
		return nil, store.ErrDamaged
	}
	return v.View.Get(key)
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{KV: store.NewMem()}
	b := new(store.Batch)
	store.PutJoiningReplica(b, testGroup, 1)
	if err := f.Commit(b, true); err != nil {
		t.Fatal(err)
	}

	f.repairer = &repairer{
		cfg: Config{
			Log:              f,
			Sender:           &f.sent,
			NodesWithRaftLog: func(raftcore.GroupID) ([]raftcore.NodeID, bool) { return nil, false },
			Logger:           slog.New(slog.DiscardHandler),
		},
		corruptEntries:  map[store.EntryRef]bool{},
		progressByGroup: map[raftcore.GroupID]*groupRepairProgress{},
	}
	return f
}

func (f *fixture) View() (store.View, error) {
	f.views++
	v, err := f.KV.View()
	return corruptView{v}, err
}

func (f *fixture) Message() any             { return f.mailbox[0] }
func (f *fixture) Self() *actor.PID         { return nil }
func (f *fixture) Parent() *actor.PID       { return nil }
func (f *fixture) Send(_ *actor.PID, m any) { f.mailbox = append(f.mailbox, m) }

// deliver runs the repairer until it is idle, and checks the number of reads for each message.
func (f *fixture) deliver(t *testing.T, m any) {
	for f.mailbox = []any{m}; len(f.mailbox) > 0; f.mailbox = f.mailbox[1:] {
		f.views = 0
		f.repairer.Receive(f)
		if f.views > 2*entryReadsPerStepMax {
			t.Fatalf("Receive(%T) read %d entries, want at most %d", f.Message(), f.views, 2*entryReadsPerStepMax)
		}
	}
}

func TestRepairerScansInSteps(t *testing.T) {
	f := newFixture(t)
	first := store.EntryRef{Group: testGroup, KeyGeneration: 1, Index: 1}
	f.deliver(t, &RepairRequest{CorruptEntry: first, Corruption: new(store.CorruptionError)})

	if got := len(f.repairer.pendingRetries); got != entryCount {
		t.Errorf("%d entries wait for a peer, want %d", got, entryCount)
	}
}

func TestRepairerServesPeerInSteps(t *testing.T) {
	f := newFixture(t)
	processed := 0
	m := &actors.InboundMessages{From: 2, OnProcessed: func() { processed++ }}
	for range entryCount {
		request := &raftv1.Envelope{GroupId: testGroup, Type: raftv1.MessageType_MESSAGE_TYPE_ENTRY_REQUEST}
		m.Envelopes = append(m.Envelopes, request)
	}

	f.deliver(t, m)
	if f.sent.count != entryCount || processed != 1 {
		t.Errorf("%d responses and %d calls of OnProcessed, want %d and 1", f.sent.count, processed, entryCount)
	}
}
