package transaction

import (
	"encoding/binary"
	"errors"
	"testing"

	"google.golang.org/protobuf/proto"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

const (
	testTransactionalID = "id"
	coordinatorGroup    = 2
	groupA, groupB      = 10, 11
	testTimeoutMillis   = 60_000
)

var (
	coordinatorPrefix = []byte{1}
	errNoReply        = errors.New("no reply yet")
	errDeposed        = errors.New("no longer the leader")
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// fixture connects one coordinator with its participants (the Raft groups that transactions write
// to). Proposals and messages wait in a queue until runPendingEvents runs them.
type fixture struct {
	t                   testing.TB
	kv                  *store.MemKV
	limits              Limits
	counters            Counters
	term                uint64
	nowMillis           int64
	nextSpareProducerID int64
	coordinator         *Coordinator
	participants        map[raftcore.GroupID]*Participant
	pendingEvents       []func()

	groupStatuses map[raftcore.GroupID]GroupStatus
	isUnreachable map[raftcore.GroupID]bool
	proposalErr   error // if set, proposals and ReadIndex requests fail with it
	commandBytes  int   // total size of the coordinator's commands
	// txnResultsByGroup lists how each participant has closed its transactions: C is a commit, A an
	// abort.
	txnResultsByGroup map[raftcore.GroupID]string
}

func newFixture(t testing.TB, l Limits) *fixture {
	f := &fixture{
		t:                   t,
		kv:                  store.NewMem(),
		limits:              l,
		nowMillis:           1_000_000,
		nextSpareProducerID: 100,
		participants:        map[raftcore.GroupID]*Participant{},
		groupStatuses:       map[raftcore.GroupID]GroupStatus{},
		isUnreachable:       map[raftcore.GroupID]bool{},
		txnResultsByGroup:   map[raftcore.GroupID]string{},
	}

	f.restartCoordinator()
	return f
}

func (f *fixture) config(g raftcore.GroupID) Config {
	f.term++
	h := &fakeRaftGroup{f, g}
	return Config{Group: g, Term: f.term, Replica: h, Cluster: h, Limits: f.limits, Counters: &f.counters}
}

func (f *fixture) commitStoreBatch(b *store.Batch) {
	if err := f.kv.Commit(b, false); err != nil {
		f.t.Fatal(err)
	}
}

func loadStoredState[S any](f *fixture, open func(store.View, []byte) (S, error), prefix []byte) (S, error) {
	v := must(f.kv.View())
	s, err := open(v, prefix)
	return s, errors.Join(err, v.Close())
}

// restartCoordinator loads the coordinator from the store, and starts a new term.
func (f *fixture) restartCoordinator() {
	if f.coordinator != nil {
		f.coordinator.Shutdown(errDeposed)
	}
	f.coordinator = NewCoordinator(must(loadStoredState(f, LoadCoordinatorState, coordinatorPrefix)),
		f.config(coordinatorGroup), f.nowMillis)
}

func participantPrefix(g raftcore.GroupID) []byte {
	return append(binary.BigEndian.AppendUint64([]byte{2}, uint64(g)), 0)
}

// participant returns the Participant of Raft group g, and creates it if needed. To simulate a
// restart, delete the entry from f.participants.
func (f *fixture) participant(g raftcore.GroupID) *Participant {
	if f.participants[g] == nil {
		f.participants[g] = NewParticipant(must(loadStoredState(f, LoadParticipantState, participantPrefix(g))),
			f.config(g))
	}
	return f.participants[g]
}

func (f *fixture) runPendingEvents() {
	for len(f.pendingEvents) > 0 {
		next := f.pendingEvents[0]
		f.pendingEvents = f.pendingEvents[1:]
		next()
	}
}

func (f *fixture) advanceClock(millis int64) {
	f.nowMillis += millis
	f.coordinator.AdvanceClock(millis)
	f.participant(groupA).AdvanceClock(millis)
	f.participant(groupB).AdvanceClock(millis)
	f.runPendingEvents()
}

// capturedReply is the result of a request. It is filled in when the request completes.
type capturedReply struct {
	Producer
	err error
}

func (r *capturedReply) set(p Producer, err error) {
	r.Producer = p
	r.err = err
}

func (r *capturedReply) setError(err error) { r.err = err }

func (f *fixture) sendCoordinatorRequest(build func(*capturedReply) Request) *capturedReply {
	r := &capturedReply{err: errNoReply}
	f.coordinator.Serve(build(r))
	f.runPendingEvents()
	return r
}

func (f *fixture) wantReplyError(r *capturedReply, err error) Producer {
	f.t.Helper()
	if !errors.Is(r.err, err) {
		f.t.Fatalf("transaction request returned error %v, want %v", r.err, err)
	}
	return r.Producer
}

func (f *fixture) wantTxnResults(g raftcore.GroupID, want string) {
	f.t.Helper()
	if f.txnResultsByGroup[g] != want {
		f.t.Fatalf("transaction results on participant %d = %q, want %q (C: committed, A: aborted)",
			g, f.txnResultsByGroup[g], want)
	}
}

func (f *fixture) newSpareProducerID() *int64 {
	f.nextSpareProducerID++
	return new(f.nextSpareProducerID)
}

func (f *fixture) initTransactionalID(id string, p Producer) *capturedReply {
	return f.sendCoordinatorRequest(func(r *capturedReply) Request {
		return &InitRequest{
			ID:              id,
			TimeoutMillis:   testTimeoutMillis,
			Producer:        p,
			SpareProducerID: f.newSpareProducerID(),
			Reply:           r.set,
		}
	})
}

func (f *fixture) newProducer() Producer {
	f.t.Helper()
	return f.wantReplyError(f.initTransactionalID(testTransactionalID, NoProducer), nil)
}

func (f *fixture) addParticipants(p Producer, groups ...raftcore.GroupID) *capturedReply {
	return f.sendCoordinatorRequest(func(r *capturedReply) Request {
		return &AddRequest{ID: testTransactionalID, Producer: p, Participants: groups, Reply: r.setError}
	})
}

// endTransaction sends an EndRequest for producer p. It fills in the transactional ID, the
// producer, a spare producer ID and the reply callback.
func (f *fixture) endTransaction(p Producer, request EndRequest) *capturedReply {
	return f.sendCoordinatorRequest(func(r *capturedReply) Request {
		request.ID, request.Producer, request.SpareProducerID, request.Reply =
			testTransactionalID, p, f.newSpareProducerID(), r.set
		return &request
	})
}

// These are the commit and abort requests in versions 1 and 2 of Kafka's transaction protocol.
var (
	commitV1, abortV1 = EndRequest{Commit: true}, EndRequest{}
	commitV2, abortV2 = EndRequest{Commit: true, RaiseEpoch: true}, EndRequest{RaiseEpoch: true}
)

// startWrite submits a transactional write to Raft group g, and returns without waiting. The reply
// holds the write's result once runPendingEvents has run.
func (f *fixture) startWrite(g raftcore.GroupID, p Producer, addsParticipant bool) *capturedReply {
	r := &capturedReply{err: errNoReply}
	f.participant(g).Admit(Writer{testTransactionalID, p, addsParticipant}, func(err error) {
		f.pendingEvents = append(f.pendingEvents, func() {
			r.err = err
			if err == nil && !f.participant(g).state.Accepts(p) {
				r.err = ErrTransactionNotOpen
			}
		})
	})
	return r
}

func (f *fixture) writeV1(g raftcore.GroupID, p Producer) *capturedReply {
	defer f.runPendingEvents()
	return f.startWrite(g, p, false)
}

func (f *fixture) writeV2(g raftcore.GroupID, p Producer) *capturedReply {
	defer f.runPendingEvents()
	return f.startWrite(g, p, true)
}

// fakeRaftGroup implements the Replica and Cluster interfaces for one Raft group of a fixture.
type fakeRaftGroup struct {
	*fixture
	group raftcore.GroupID
}

func propose[T any](h *fakeRaftGroup, apply func(*store.Batch) raftcore.Outcome, then func(T, error)) {
	h.pendingEvents = append(h.pendingEvents, func() {
		o := raftcore.Outcome{Value: h.proposalErr}
		if h.proposalErr == nil {
			var b store.Batch
			o = apply(&b)
			h.commitStoreBatch(&b)
		}

		if o.Verdict == raftcore.Invalid {
			o.Value = errors.New("invalid command")
		}

		value, _ := o.Value.(T)
		err, _ := o.Value.(error)
		then(value, err)
	})
}

func (h *fakeRaftGroup) ProposeCoordinatorCommand(
	c *coordinatorv1.TransactionCommand, then func(CommandResult, error),
) {
	c = proto.CloneOf(c)
	h.commandBytes += proto.Size(c)
	propose(h, func(b *store.Batch) raftcore.Outcome {
		defer h.coordinator.state.Flush(b)
		return h.coordinator.state.Apply(c, h.coordinator.cfg.Term, h.nowMillis)
	}, then)
}

func (h *fakeRaftGroup) ProposeParticipantCommand(c *coordinatorv1.ParticipantCommand, then func(Effect, error)) {
	c = proto.CloneOf(c)
	propose(h, func(b *store.Batch) raftcore.Outcome {
		o, e := h.participant(h.group).state.Apply(c, h.nowMillis, b)
		if e.Closed != nil {
			h.txnResultsByGroup[h.group] += map[bool]string{true: "C", false: "A"}[e.Committed]
		}
		return o
	}, then)
}

func (h *fakeRaftGroup) ConfirmLeadership(then func(error)) {
	h.pendingEvents = append(h.pendingEvents, func() { then(h.proposalErr) })
}

func (h *fakeRaftGroup) Send(to raftcore.GroupID, m *coordinatorv1.TransactionMessage, _ bool) {
	m = proto.CloneOf(m)
	from := Address{Group: h.group}
	h.pendingEvents = append(h.pendingEvents, func() {
		switch {
		case h.isUnreachable[to]:
		case to == coordinatorGroup:
			h.coordinator.Receive(from, m)
		default:
			h.participant(to).Receive(from, m)
		}
	})
}

func (h *fakeRaftGroup) Respond(to Address, m *coordinatorv1.TransactionMessage) {
	h.Send(to.Group, m, false)
}

func (h *fakeRaftGroup) CoordinatorOf(string) (raftcore.GroupID, bool) { return coordinatorGroup, true }
func (h *fakeRaftGroup) GroupStatus(g raftcore.GroupID) GroupStatus    { return h.groupStatuses[g] }

func (h *fakeRaftGroup) MayReplace(g, old raftcore.GroupID) bool {
	return g > old && h.groupStatuses[old] != GroupRunning
}
