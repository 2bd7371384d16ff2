package actors

import (
	"encoding/binary"
	"io"
	"log/slog"
	"slices"
	"testing"

	"github.com/asynkron/protoactor-go/actor"
	"google.golang.org/protobuf/proto"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// persistentMachine is a state machine that writes its payloads to the store and reloads them on
// open. Tests use it to check the store's content after a snapshot. It panics if an entry is
// applied twice.
type persistentMachine struct {
	prefix           []byte
	payloads         []string
	lastAppliedIndex raftcore.Index
}

func openPersistentMachine(v store.View, prefix []byte) (Machine, error) {
	m := &persistentMachine{prefix: slices.Clone(prefix)}
	return m, v.Scan(append(slices.Clone(prefix), 0), append(slices.Clone(prefix), 1), false,
		func(key, value []byte) bool {
			m.lastAppliedIndex = raftcore.Index(binary.BigEndian.Uint64(value))
			m.payloads = append(m.payloads, string(value[8:]))
			return true
		})
}

func (m *persistentMachine) Apply(at raftcore.Position, e *raftcore.Entry, b *store.Batch) []raftcore.Outcome {
	var outcomes []raftcore.Outcome
	for _, p := range e.Payloads {
		if at.Index < m.lastAppliedIndex {
			panic("applied twice")
		}

		m.lastAppliedIndex = at.Index
		n := len(m.payloads)
		b.Set(binary.BigEndian.AppendUint64(append(slices.Clone(m.prefix), 0), uint64(n)),
			append(binary.BigEndian.AppendUint64(nil, uint64(at.Index)), p...))
		outcomes = append(outcomes, raftcore.Outcome{Offset: raftcore.Offset(n), Count: 1})
		m.payloads = append(m.payloads, string(p))
	}
	return outcomes
}

func (m *persistentMachine) Bounds() (raftcore.Offset, raftcore.Offset) {
	return 0, raftcore.Offset(len(m.payloads))
}

// testRaftGroup is a whole Raft group with a fake network. Replica i is on node i. The actors run
// only when the test calls runUntilIdle.
type testRaftGroup struct {
	t             *testing.T
	dispatcher    *queueDispatcher
	system        *actor.ActorSystem
	nodes         map[raftcore.NodeID]*testNode
	isolatedNodes map[raftcore.NodeID]bool // nodes that send and receive nothing
	// Nodes that receive no control messages, such as KIND_QUIESCE.
	dropControlMessagesTo map[raftcore.NodeID]bool
	downNodes             map[raftcore.NodeID]bool // nodes that ReplicaConfig.Gone reports as down
	delayCommitUpdatesTo  map[raftcore.NodeID]bool // nodes whose commit index updates are held back
	// delayedCommitUpdates holds one function per held-back commit index update. Calling the
	// function delivers the update.
	delayedCommitUpdates []func()
	sentMessageCount     int // count of Raft and control messages
	quiescenceEnabled    bool
	snapshotStreams      []*snapshotStream
	panics               []any
	logLimits            LogRetention
	// modifyChunk, if set, modifies each snapshot request in transit.
	modifyChunk func(*snapshotStream, *raftv1.InstallSnapshotRequest)
	// onChunkStaged, if set, runs after the receiver has queued a chunk for the disk.
	onChunkStaged func()
}

type testNode struct {
	group           *testRaftGroup
	id              raftcore.NodeID
	kv              *store.MemKV
	logWriterPID    *actor.PID
	replicaPID      *actor.PID
	publishedStatus *PublishedStatus
	ticks           *TickCount
	stateMachine    *persistentMachine
	counters        Counters
	raftCounters    raftcore.Counters
	startCount      uint64
	versionGate     VersionGate
	space           Space
	slowStore       slowStore
	catchUpBudget   CatchUpBudget
	// dropsIncoming, if set, selects the Raft messages that do not reach this node.
	dropsIncoming func(*raftv1.Envelope) bool
}

const testVoterCount = 3

// newTestRaftGroup starts voters 1, 2 and 3, and elects node 1.
func newTestRaftGroup(t *testing.T, logLimits LogRetention) *testRaftGroup {
	t.Helper()
	return newGroupWithQuiescence(t, logLimits, false)
}

// newGroupWithQuiescence is like newTestRaftGroup, but can enable quiescence.
func newGroupWithQuiescence(t *testing.T, logLimits LogRetention, enableQuiescence bool) *testRaftGroup {
	t.Helper()
	silent := slog.New(slog.NewTextHandler(io.Discard, nil))
	g := &testRaftGroup{
		t:                     t,
		dispatcher:            &queueDispatcher{},
		nodes:                 map[raftcore.NodeID]*testNode{},
		isolatedNodes:         map[raftcore.NodeID]bool{},
		dropControlMessagesTo: map[raftcore.NodeID]bool{},
		downNodes:             map[raftcore.NodeID]bool{},
		delayCommitUpdatesTo:  map[raftcore.NodeID]bool{},
		logLimits:             logLimits,
		quiescenceEnabled:     enableQuiescence,
	}

	g.system = actor.NewActorSystem(actor.WithLoggerFactory(func(*actor.ActorSystem) *slog.Logger { return silent }))
	for id := raftcore.NodeID(1); id <= testVoterCount; id++ {
		b := new(store.Batch)
		store.PutBirth(b, store.Birth{
			Group:   testGroupID,
			Replica: raftcore.ReplicaID(id),
			Members: map[raftcore.ReplicaID]raftcore.NodeID{1: 1, 2: 2, 3: 3},
		})
		g.addNode(id, b)
	}

	g.runUntilIdle()
	g.tickUntil("node 1 leads", func() bool {
		return g.nodes[1].status().Role == raftcore.Leader && g.nodes[2].status().Leader == 1
	})
	t.Cleanup(func() {
		for _, p := range g.panics {
			t.Errorf("an actor panicked: %v", p)
		}
	})
	return g
}

// addNode creates a node whose store contains b, and starts its replica.
func (g *testRaftGroup) addNode(id raftcore.NodeID, b *store.Batch) *testNode {
	g.t.Helper()
	m := &testNode{group: g, id: id, kv: store.NewMem()}
	if err := m.kv.Commit(b, true); err != nil {
		g.t.Fatal(err)
	}
	g.nodes[id] = m
	m.start()
	return m
}

func (m *testNode) start() {
	m.startCount++
	m.publishedStatus = &PublishedStatus{}
	m.ticks = &TickCount{}
	m.slowStore.Log = m.kv
	opts := []actor.PropsOption{
		actor.WithDispatcher(m.group.dispatcher),
		actor.WithGuardian(NewStopAndReportSupervisor(func(_ *actor.PID, reason any) {
			m.group.panics = append(m.group.panics, reason)
		})),
	}

	m.logWriterPID = spawnLogWriter(m.group.system, LogWriterConfig{
		Log:       m.kv,
		Sender:    m,
		OnFailure: func(err error) { m.group.t.Errorf("LogWriter of node %d failed: %v", m.id, err) },
		Counters:  &m.counters,
	}, opts)

	m.replicaPID = m.group.system.Root.Spawn(ReplicaProps(ReplicaConfig{
		Group:       testGroupID,
		Node:        m.id,
		Start:       m.startCount,
		Incarnation: m.startCount,
		Log:         &m.slowStore,
		Background:  m.slowStore.runOrHold,
		CatchUp:     &m.catchUpBudget,
		Writer:      m.logWriterPID,
		Sender:      m,
		Snapshots:   m,
		Clock:       m,
		OpenMachine: func(v store.View, prefix []byte) (Machine, error) {
			opened, err := openPersistentMachine(v, prefix)
			m.stateMachine = opened.(*persistentMachine)
			return opened, err
		},
		Gone:         func(n raftcore.NodeID) bool { return m.group.downNodes[n] },
		Vouch:        func(r raftcore.ReplicaID, n raftcore.NodeID) bool { return uint64(r) == uint64(n) },
		Campaign:     m.id == 1 && m.startCount == 1,
		LogRetention: m.group.logLimits,
		CacheBytes:   1,
		GoesQuiet:    m.group.quiescenceEnabled,
		VersionGate:  &m.versionGate,
		Space:        &m.space,
		Status:       m.publishedStatus,
		Ticks:        m.ticks,
		Counters:     &m.counters,
		Core:         &m.raftCounters,
		Logger:       slog.New(slog.DiscardHandler),
	}, opts...))
}

// crash discards the node's unsynced writes and restarts its replica.
func (m *testNode) crash() {
	m.group.t.Helper()
	m.group.system.Root.Stop(m.replicaPID)
	m.group.runUntilIdle()
	m.kv = m.kv.Crash(nil)
	m.start()
	m.group.runUntilIdle()
}

func (m *testNode) Send(to raftcore.NodeID, env *raftv1.Envelope) {
	m.group.sentMessageCount++
	if target := m.group.nodes[to]; target != nil && !m.group.isolatedNodes[m.id] && !m.group.isolatedNodes[to] {
		if target.dropsIncoming != nil && target.dropsIncoming(env) {
			return
		}

		env = proto.Clone(env).(*raftv1.Envelope)
		if m.group.delayCommitUpdatesTo[to] && env.GetType() == raftv1.MessageType_MESSAGE_TYPE_APPEND &&
			len(env.GetEntries()) == 0 {
			m.group.delayedCommitUpdates = append(m.group.delayedCommitUpdates, func() {
				target.queueForReplica(&InboundMessages{From: m.id, Envelopes: []*raftv1.Envelope{env}})
			})
			return
		}

		m.group.system.Root.Send(target.replicaPID, &InboundMessages{From: m.id, Envelopes: []*raftv1.Envelope{env}})
	}
}

func (m *testNode) SendControl(to raftcore.NodeID, c *raftv1.Control) {
	m.group.sentMessageCount++
	target := m.group.nodes[to]
	if target == nil || m.group.isolatedNodes[m.id] || m.group.isolatedNodes[to] || m.group.dropControlMessagesTo[to] {
		return
	}

	switch c.GetKind() { // convert control messages to actor messages, as the Router does
	case raftv1.Control_KIND_QUIESCE:
		m.group.nodes[to].queueForReplica(&LeaderQuiesced{
			From:   m.id,
			Term:   c.GetTerm(),
			Commit: raftcore.Index(c.GetCommit()),
		})
	case raftv1.Control_KIND_BEHIND:
		m.group.nodes[to].queueForReplica(&FollowerLagNotice{Term: c.GetTerm(), Commit: raftcore.Index(c.GetCommit())})
	case raftv1.Control_KIND_COMMIT_WANTED:
		target.queueForReplica(&CommitUpdatesWanted{From: m.id, Follower: raftcore.ReplicaID(c.GetReplicaId())})
	case raftv1.Control_KIND_WAKE:
		m.group.nodes[to].queueForReplica(&WakeReplica{})
	}
}

func (m *testNode) SteadyMillis() int64 { return 0 }
func (m *testNode) NowMillis() int64    { return 1_700_000_000_000 }

func (m *testNode) status() *Status { return m.publishedStatus.Load() }

func (m *testNode) queueForReplica(msg any) { m.group.system.Root.Send(m.replicaPID, msg) }

func (g *testRaftGroup) runUntilIdle() { g.dispatcher.runUntilIdle() }

// tick advances all nodes by n ticks.
func (g *testRaftGroup) tick(n int) {
	for range n {
		for _, id := range []raftcore.NodeID{1, 2, 3, 4} {
			if m := g.nodes[id]; m != nil && m.ticks.addTick() {
				g.system.Root.Send(m.replicaPID, ticksPending{})
			}
		}
		g.runUntilIdle()
	}
}

// tickUntil ticks until done returns true, and fails the test after 1000 ticks.
func (g *testRaftGroup) tickUntil(what string, done func() bool) {
	g.t.Helper()
	for range 1000 {
		if done() {
			return
		}
		g.tick(1)
	}
	g.t.Fatalf("timed out after 1000 ticks waiting until %s", what)
}

// propose commits each payload in its own entry. Node 1 must be the leader.
func (g *testRaftGroup) propose(payloads ...string) {
	g.t.Helper()
	for _, p := range payloads {
		res := &proposalResult{t: g.t}
		g.nodes[1].queueForReplica(&Propose{Payload: []byte(p), Reply: res})
		g.runUntilIdle()
		if !res.completed || res.Err != nil {
			g.t.Fatalf("Propose(%s) = %+v, want success", p, res)
		}
	}
}

// snapshotStream is an outgoing snapshot whose chunks the test delivers one by one.
type snapshotStream struct {
	group         *testRaftGroup
	from, to      raftcore.NodeID
	source        *SnapshotSource
	baseRequest   *raftv1.InstallSnapshotRequest
	nextChunk     int
	offset        uint64
	sentLastChunk bool
	ended         bool
}

// SendSnapshot implements SnapshotSender.
func (m *testNode) SendSnapshot(to raftcore.NodeID, s *SnapshotSource) {
	m.group.snapshotStreams = append(m.group.snapshotStreams, &snapshotStream{
		group:  m.group,
		from:   m.id,
		to:     to,
		source: s,
	})
}

// snapshotChunkResult records the response to a snapshot chunk.
type snapshotChunkResult struct {
	completed bool
	RaftRPCResponse
}

func (a *snapshotChunkResult) OnRPCResponse(u RaftRPCResponse) {
	if a.completed {
		panic("a chunk was answered twice")
	}
	a.completed = true
	a.RaftRPCResponse = u
}

// sendNextChunk sends the next chunk and returns the response.
func (c *snapshotStream) sendNextChunk() RaftRPCResponse {
	c.group.t.Helper()
	if c.baseRequest == nil {
		var err error
		c.baseRequest, err = c.source.Open()
		if err != nil {
			return RaftRPCResponse{Err: err}
		}
	}

	data, last, err := c.source.Chunk(c.nextChunk)
	if err != nil {
		return RaftRPCResponse{Err: err}
	}

	a := c.sendChunk(c.offset, data, last)
	if a.Err == nil && a.Snapshot == nil {
		c.nextChunk = c.nextChunk + 1
		c.offset = c.offset + uint64(len(data))
	}

	c.sentLastChunk = last
	return a
}

func (c *snapshotStream) sendChunk(offset uint64, data []byte, last bool) RaftRPCResponse {
	c.group.t.Helper()
	from := c.group.nodes[c.from]
	req := proto.Clone(c.baseRequest).(*raftv1.InstallSnapshotRequest)
	req.Header.FromNode = uint64(c.from)
	req.Header.StartNumber = from.startCount
	req.Offset = offset
	req.Data = slices.Clone(data)
	req.Done = last
	req.Checksum = SnapshotChecksum(data)
	if c.group.modifyChunk != nil {
		c.group.modifyChunk(c, req)
	}

	a := &snapshotChunkResult{}
	c.group.nodes[c.to].queueForReplica(&RaftRPC{From: c.from, Snapshot: req, Reply: a})
	if c.group.onChunkStaged != nil {
		c.group.dispatcher.runOne()
		c.group.onChunkStaged()
	}

	c.group.runUntilIdle()
	if !a.completed {
		c.group.t.Fatalf("InstallSnapshot(chunk at offset %d) did not complete", offset)
	}
	return a.RaftRPCResponse
}

// sendRemainingChunks sends the remaining chunks and ends the transfer with the final response.
func (c *snapshotStream) sendRemainingChunks() *raftv1.InstallSnapshotResponse {
	c.group.t.Helper()
	for {
		a := c.sendNextChunk()
		if a.Err != nil || a.Snapshot != nil {
			c.endTransfer(a)
			return a.Snapshot
		}
	}
}

func (c *snapshotStream) endTransfer(a RaftRPCResponse) {
	c.source.Ended(a.Snapshot, a.Err)
	c.ended = true
	c.group.runUntilIdle()
}

// awaitSnapshot ticks until a snapshot transfer is open, and returns it.
func (g *testRaftGroup) awaitSnapshot() *snapshotStream {
	g.t.Helper()
	var c *snapshotStream
	g.tickUntil("a snapshot is announced", func() bool {
		i := slices.IndexFunc(g.snapshotStreams, func(c *snapshotStream) bool { return !c.ended })
		if i >= 0 {
			c = g.snapshotStreams[i]
		}
		return i >= 0
	})
	return c
}
