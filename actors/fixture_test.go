package actors

import (
	"io"
	"log/slog"
	"testing"

	"github.com/asynkron/protoactor-go/actor"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// queueDispatcher runs scheduled mailboxes sequentially, when the test calls runUntilIdle or
// runOne.
type queueDispatcher struct{ queue []func() }

func (d *queueDispatcher) Schedule(f func()) { d.queue = append(d.queue, f) }
func (d *queueDispatcher) Throughput() int   { return 1 << 30 }

func (d *queueDispatcher) runUntilIdle() {
	for len(d.queue) > 0 {
		d.runOne()
	}
}

// runOne runs the mailbox that was scheduled first.
func (d *queueDispatcher) runOne() {
	f := d.queue[0]
	d.queue = d.queue[1:]
	f()
}

type sentMessage struct {
	to  raftcore.NodeID
	env *raftv1.Envelope
}

type sentControlMessage struct {
	to raftcore.NodeID
	*raftv1.Control
}

// fixture runs replica 1 of a Raft group with members 1, 2 and 3, and a LogWriter on an in-memory
// store. Outgoing messages are recorded and not delivered. The actors run only when the test calls
// runUntilIdle.
type fixture struct {
	t            testing.TB
	dispatcher   *queueDispatcher
	system       *actor.ActorSystem
	kv           store.KV
	stateMachine *payloadListMachine
	logWriterPID *actor.PID
	diskStalled  bool // collect all writes in heldWrites instead of storing them
	heldWrites   []any
	nowMillis    int64 // fake clock, in milliseconds since the start
	// holdStateMachineWrites collects state machine writes in heldWrites instead of storing them.
	// Raft log writes are still stored.
	holdStateMachineWrites bool
	replicaPID             *actor.PID
	replicaActor           *Replica // for direct access to internal state
	publishedStatus        *PublishedStatus
	ticks                  *TickCount
	counters               Counters
	raftCounters           raftcore.Counters
	sentMessages           []sentMessage
	sentControlMessages    []sentControlMessage
	writerErrors           []error
	panics                 []any
}

// testGroupID must be even, because the campaign order depends on the Raft group ID. With an even
// ID, the surviving voter with the lower replica ID campaigns first after the leader fails.
const testGroupID raftcore.GroupID = 8

// payloadListMachine keeps payloads in memory. It panics on the payload "panic".
type payloadListMachine struct{ payloads []string }

func (m *payloadListMachine) Apply(_ raftcore.Position, e *raftcore.Entry, _ *store.Batch) []raftcore.Outcome {
	var outcomes []raftcore.Outcome
	for _, p := range e.Payloads {
		if string(p) == "panic" {
			panic("planted")
		}
		outcomes = append(outcomes, raftcore.Outcome{Offset: raftcore.Offset(len(m.payloads)), Count: 1})
		m.payloads = append(m.payloads, string(p))
	}
	return outcomes
}

func (m *payloadListMachine) Bounds() (raftcore.Offset, raftcore.Offset) {
	return 0, raftcore.Offset(len(m.payloads))
}

func (r *fixture) Send(to raftcore.NodeID, env *raftv1.Envelope) {
	r.sentMessages = append(r.sentMessages, sentMessage{to, env})
}

func (r *fixture) SendControl(to raftcore.NodeID, c *raftv1.Control) {
	r.sentControlMessages = append(r.sentControlMessages, sentControlMessage{to, c})
}

func (r *fixture) SteadyMillis() int64 { return r.nowMillis }
func (r *fixture) NowMillis() int64    { return 1_700_000_000_000 + r.nowMillis }

// failingKV calls injectFailure instead of committing, once commitsBeforeFailure commits have
// succeeded.
type failingKV struct {
	store.KV
	commitsBeforeFailure int
	injectFailure        func() error
}

func (k *failingKV) Commit(b *store.Batch, sync bool) error {
	k.commitsBeforeFailure--
	if k.commitsBeforeFailure < 0 {
		return k.injectFailure()
	}
	return k.KV.Commit(b, sync)
}

func newFixture(t testing.TB, wrapStore func(store.KV) store.KV) *fixture {
	t.Helper()
	return newFixtureWith(t, wrapStore, func(*ReplicaConfig) {})
}

// newFixtureWith is like newFixture, but calls configure to modify the replica's configuration.
func newFixtureWith(t testing.TB, wrapStore func(store.KV) store.KV, configure func(*ReplicaConfig)) *fixture {
	t.Helper()
	r := &fixture{
		t:               t,
		dispatcher:      &queueDispatcher{},
		stateMachine:    &payloadListMachine{},
		publishedStatus: &PublishedStatus{},
		ticks:           &TickCount{},
	}

	r.kv = store.NewMem()
	b := new(store.Batch)
	store.PutBirth(b, store.Birth{
		Group:   testGroupID,
		Replica: 1,
		Members: map[raftcore.ReplicaID]raftcore.NodeID{1: 1, 2: 2, 3: 3},
	})

	if err := r.kv.Commit(b, true); err != nil {
		t.Fatal(err)
	}
	if wrapStore != nil {
		r.kv = wrapStore(r.kv)
	}

	silent := slog.New(slog.NewTextHandler(io.Discard, nil))
	r.system = actor.NewActorSystem(actor.WithLoggerFactory(func(*actor.ActorSystem) *slog.Logger { return silent }))
	opts := []actor.PropsOption{
		actor.WithDispatcher(r.dispatcher),
		actor.WithGuardian(NewStopAndReportSupervisor(func(_ *actor.PID, reason any) {
			r.panics = append(r.panics, reason)
		})),
	}

	var asked ReplicaConfig
	configure(&asked)
	r.logWriterPID = spawnLogWriter(r.system, LogWriterConfig{
		Log:         r.kv,
		Sender:      r,
		Tracing:     asked.Tracing,
		OnFailure:   func(err error) { r.writerErrors = append(r.writerErrors, err) },
		Counters:    &r.counters,
		VersionGate: asked.VersionGate,
		Backlog:     asked.Backlog,
	}, opts)

	gate := r.system.Root.Spawn(actor.PropsFromFunc(func(ctx actor.Context) {
		w, ok := ctx.Message().(*WriteRequest)
		if !ok {
			return
		}

		if done, ok := w.CompletionMessage.(*WriteCompleted); r.diskStalled ||
			ok && done.IsStateMachineWrite && r.holdStateMachineWrites {
			r.heldWrites = append(r.heldWrites, w)
			return
		}
		ctx.Send(r.logWriterPID, w)
	}, opts...))

	cfg := ReplicaConfig{
		Group:       testGroupID,
		Node:        1,
		Start:       1,
		Incarnation: 1,
		Log:         r.kv,
		Writer:      gate,
		Sender:      r,
		Clock:       r,
		OpenMachine: func(store.View, []byte) (Machine, error) { return r.stateMachine, nil },
		Campaign:    true,
		Status:      r.publishedStatus,
		Ticks:       r.ticks,
		Counters:    &r.counters,
		Core:        &r.raftCounters,
		Logger:      silent,
	}

	configure(&cfg)
	opts = append(opts, actor.WithMailbox(func() actor.Mailbox {
		mailbox := newBatchingMailbox(0)
		cfg.Status.mailbox.Store(mailbox)
		return mailbox
	}))

	// Like ReplicaProps, but keeps a pointer to the Replica.
	r.replicaPID = r.system.Root.Spawn(actor.PropsFromProducer(func() actor.Actor {
		r.replicaActor = newReplica(cfg)
		return r.replicaActor
	}, opts...))
	return r
}

// queueForReplica queues messages without running the replica. The replica later handles them all
// as one batch.
func (r *fixture) queueForReplica(ms ...any) {
	for _, m := range ms {
		r.system.Root.Send(r.replicaPID, m)
	}
}

// runUntilIdle runs the actors until they are idle, and returns the messages that they sent.
func (r *fixture) runUntilIdle() []sentMessage {
	r.sentMessages = nil
	r.dispatcher.runUntilIdle()
	return r.sentMessages
}

// newInboundMessages returns an InboundMessages with envelopes from the given node, addressed to
// replica 1 by default.
func newInboundMessages(from raftcore.NodeID, envs ...*raftv1.Envelope) *InboundMessages {
	for _, e := range envs {
		e.GroupId = uint64(testGroupID)
		e.FromReplica = uint64(from)
		if e.ToReplica == 0 {
			e.ToReplica = 1
		}
	}
	return &InboundMessages{From: from, Envelopes: envs}
}

func (r *fixture) status() *Status {
	r.t.Helper()
	s := r.publishedStatus.Load()
	if s == nil {
		r.t.Fatal("the replica has not published a status")
	}
	return s
}

// electAsLeader makes replica 1 the leader with node 2's vote, and commits its first entry.
func (r *fixture) electAsLeader() {
	r.t.Helper()
	for _, step := range []struct{ ask, answer raftv1.MessageType }{
		{raftv1.MessageType_MESSAGE_TYPE_PRE_VOTE, raftv1.MessageType_MESSAGE_TYPE_PRE_VOTE_RESPONSE},
		{raftv1.MessageType_MESSAGE_TYPE_VOTE, raftv1.MessageType_MESSAGE_TYPE_VOTE_RESPONSE},
	} {
		ask := requireOneMessage(r.t, r.runUntilIdle(), step.ask, 2)
		r.queueForReplica(newInboundMessages(2, &raftv1.Envelope{Type: step.answer, Term: ask.Term}))
	}

	app := requireOneMessage(r.t, r.runUntilIdle(), raftv1.MessageType_MESSAGE_TYPE_APPEND, 2)
	r.queueForReplica(newAppendAck(app))
	r.runUntilIdle()
	if s := r.status(); s.Role != raftcore.Leader || s.Commit != s.Last {
		r.t.Fatalf("status after the election = %+v, want a leader with its whole log committed", s)
	}
}

// newAppendAck returns node 2's acknowledgment of an append.
func newAppendAck(app *raftv1.Envelope) *InboundMessages {
	last := app.Index + uint64(len(app.Entries))
	return newInboundMessages(2, &raftv1.Envelope{
		Type:  raftv1.MessageType_MESSAGE_TYPE_APPEND_RESPONSE,
		Term:  app.Term,
		Index: last,
	})
}

// requireOneMessage returns the message of the given type to the given node, and fails the test
// unless there is exactly one.
func requireOneMessage(t testing.TB, out []sentMessage, typ raftv1.MessageType, to raftcore.NodeID) *raftv1.Envelope {
	t.Helper()
	var found *raftv1.Envelope
	for _, s := range out {
		if s.env.Type == typ && s.to == to {
			if found != nil {
				t.Fatalf("replica sent several %v to node %d, want 1", typ, to)
			}
			found = s.env
		}
	}

	if found == nil {
		t.Fatalf("replica sent %v, want one %v to node %d", out, typ, to)
	}
	return found
}

// proposalResult records the result of a Propose. A second result fails the test.
type proposalResult struct {
	t         testing.TB
	completed bool
	ProposeResult
}

func (r *proposalResult) OnProposalResult(res ProposeResult) {
	if r.completed {
		r.t.Error("OnProposalResult was called twice, want once")
	}
	r.completed = true
	r.ProposeResult = res
}

func newProposals(t testing.TB, payloads ...string) ([]any, []*proposalResult) {
	var ms []any
	var rs []*proposalResult
	for _, p := range payloads {
		res := &proposalResult{t: t}
		rs = append(rs, res)
		ms = append(ms, &Propose{Payload: []byte(p), Reply: res})
	}
	return ms, rs
}

func spawnLogWriter(system *actor.ActorSystem, cfg LogWriterConfig, opts []actor.PropsOption) *actor.PID {
	responder := system.Root.Spawn(ResponderProps(cfg, opts...))
	return system.Root.Spawn(LogWriterProps(cfg, responder, opts...))
}
