package transaction

import (
	"errors"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/test/testkit/decodetest"
)

// newFixtureWithOpenTxn returns a fixture in which producer 101 has an open transaction in Raft
// group groupA. The producer also has a write to groupB that is still waiting to be admitted.
func newFixtureWithOpenTxn(t testing.TB) *fixture {
	f := newFixture(t, Limits{})
	p := f.newProducer()
	f.wantReplyError(f.writeV2(groupA, p), nil)
	f.isUnreachable[coordinatorGroup] = true
	f.writeV2(groupB, p)
	clear(f.isUnreachable)
	return f
}

func equalMessages[M proto.Message](a, b []M) bool {
	return slices.EqualFunc(a, b, func(a, b M) bool { return proto.Equal(a, b) })
}

// checkStoredState checks that the store holds the state that is in memory.
func (f *fixture) checkStoredState() {
	if stored := must(loadStoredState(f, LoadCoordinatorState, coordinatorPrefix)); !equalMessages(stored.All(),
		f.coordinator.state.All()) || stored.openTxnCount != f.coordinator.state.openTxnCount {
		f.t.Fatalf("stored coordinator state = %v (%d open), want %v (%d open) as in memory",
			stored.All(), stored.openTxnCount, f.coordinator.state.All(), f.coordinator.state.openTxnCount)
	}

	for g, p := range f.participants { // the order does not matter
		stored := must(loadStoredState(f, LoadParticipantState, participantPrefix(g)))
		if !equalMessages(stored.AllOpen(), p.state.AllOpen()) || stored.endedTxns.Len() != p.state.endedTxns.Len() {
			f.t.Fatalf("stored state of participant %d = %v (%d ended), want %v (%d ended) as in memory",
				g, stored.AllOpen(), stored.endedTxns.Len(), p.state.AllOpen(), p.state.endedTxns.Len())
		}
	}
}

// FuzzMessage checks that no message from a peer causes a panic or a state that cannot be loaded.
func FuzzMessage(f *testing.F) {
	end := participantCommand(101, 1, Committed)
	request := &coordinatorv1.TransactionMessage_BeginRequest{
		Id:        testTransactionalID,
		Producer:  end.GetProducer(),
		Add:       true,
		Term:      3,
		RequestId: 1,
	}

	for _, m := range []*coordinatorv1.TransactionMessage{
		{Message: &coordinatorv1.TransactionMessage_BeginRequest_{BeginRequest: request}},
		{
			Message: &coordinatorv1.TransactionMessage_BeginResponse_{
				BeginResponse: &coordinatorv1.TransactionMessage_BeginResponse{
					Request: request,
					Begin:   participantCommand(101, 1, NotEnded),
				},
			},
		},
		{
			Message: &coordinatorv1.TransactionMessage_BeginResponse_{
				BeginResponse: &coordinatorv1.TransactionMessage_BeginResponse{Request: request, Error: 99},
			},
		},
		{Message: &coordinatorv1.TransactionMessage_EndRequest{EndRequest: end}},
		{Message: &coordinatorv1.TransactionMessage_EndResponse{EndResponse: end}},
		{Message: &coordinatorv1.TransactionMessage_OrphanCheck{OrphanCheck: &coordinatorv1.ParticipantCommand{}}},
	} {
		f.Add(must(proto.Marshal(m)))
	}

	f.Fuzz(func(t *testing.T, encoded []byte) {
		x := newFixtureWithOpenTxn(t)
		m := new(coordinatorv1.TransactionMessage)
		decodetest.Bounded(t, len(encoded), decodetest.PerByte, func() {
			if proto.Unmarshal(encoded, m) != nil {
				return
			}
			x.coordinator.Receive(Address{Group: groupB}, m)
			x.participant(groupA).Receive(Address{Group: coordinatorGroup}, m)
			x.participant(groupB).Receive(Address{Group: coordinatorGroup}, m)
			x.advanceClock(testTimeoutMillis + 1)
		})
		x.checkStoredState()
	})
}

// FuzzCommand checks that any two coordinator commands leave a state that can be loaded.
func FuzzCommand(f *testing.F) {
	p := Producer{ID: 101}.Proto()
	number := &coordinatorv1.TransactionNumber{Term: 1, Sequence: 1}
	var previous []byte
	for _, c := range []*coordinatorv1.TransactionCommand{
		{
			Operation: &coordinatorv1.TransactionCommand_Add_{
				Add: &coordinatorv1.TransactionCommand_Add{Producer: p, Participants: []uint64{3, 3}},
			},
		},
		{
			Operation: &coordinatorv1.TransactionCommand_End_{
				End: &coordinatorv1.TransactionCommand_End{Producer: p, RaiseEpoch: true},
			},
		},
		{
			Operation:       &coordinatorv1.TransactionCommand_Init_{Init: &coordinatorv1.TransactionCommand_Init{}},
			EpochLimit:      1,
			SpareProducerId: new(int64(7)),
		},
		{Operation: &coordinatorv1.TransactionCommand_ForceAbort{ForceAbort: number}},
		{
			Operation: &coordinatorv1.TransactionCommand_ExpireIfUpdatedByMs{ExpireIfUpdatedByMs: 1 << 40},
			Confirmations: []*coordinatorv1.TransactionCommand_Confirmation{{
				Number:       number,
				Participants: []uint64{groupA},
			}},
		},
	} {
		c.Id = testTransactionalID
		encoded := must(proto.Marshal(c))
		f.Add(previous, encoded)
		previous = encoded
	}

	f.Fuzz(func(t *testing.T, first, second []byte) {
		x := newFixtureWithOpenTxn(t)
		for _, encoded := range [][]byte{first, second, first} {
			if c := new(coordinatorv1.TransactionCommand); proto.Unmarshal(encoded, c) == nil {
				// any result is acceptable
				x.coordinator.cfg.Replica.ProposeCoordinatorCommand(c, func(CommandResult, error) {})
				x.runPendingEvents()
				x.checkStoredState()
			}
		}
	})
}

// FuzzStoredValue checks that any stored value either loads or is reported as corrupt. If the value
// loads, a Coordinator or Participant must be able to run on the resulting state.
func FuzzStoredValue(f *testing.F) {
	seed := newFixtureWithOpenTxn(f)
	f.Add(encodeValue(seed.coordinator.state.byID[testTransactionalID]))
	f.Add(encodeValue(seed.participant(groupA).state.Open(101)))
	f.Fuzz(func(t *testing.T, value []byte) {
		x := newFixtureWithOpenTxn(t)
		var b store.Batch
		b.Set(x.coordinator.state.key(testTransactionalID), value)
		b.Set(x.participant(groupA).state.key(101), value)
		x.commitStoreBatch(&b)
		var coordinatorErr, participantErr error
		decodetest.Bounded(t, len(value), decodetest.PerByte, func() {
			_, coordinatorErr = loadStoredState(x, LoadCoordinatorState, coordinatorPrefix)
			_, participantErr = loadStoredState(x, LoadParticipantState, participantPrefix(groupA))
		})

		for _, err := range []error{coordinatorErr, participantErr} {
			if err != nil && !errors.Is(err, ErrCorrupt) {
				t.Fatalf("loading an arbitrary stored value = %v, want nil or ErrCorrupt", err)
			}
		}

		if coordinatorErr == nil {
			x.restartCoordinator()
		}
		if participantErr == nil {
			delete(x.participants, groupA)
		}

		x.participant(groupA).CheckOrphanedTransactions(x.nowMillis)
		x.advanceClock(testTimeoutMillis + 1)
	})
}
