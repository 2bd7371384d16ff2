package main

import (
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	nodes "github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/proto/lineage"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/store"
	gates "github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/api"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/transport"
)

// Raft timing of every node. A node's clock may run up to driftPercentMax fast or slow.
const (
	electionTimeout = time.Second
	tickInterval    = electionTimeout / nodes.ElectionTicks
)

// node is a simulated node. Its disk survives crashes. Its process state belongs to one
// incarnation, which lasts from a start to a crash.
type node struct {
	sim         *simulation
	id          uint64
	mem         *store.MemKV   // the disk; with a journal, the expected contents
	journaled   *journaledDisk // nil unless the simulation uses journals
	incarnation int
	up          bool
	keepDown    bool // do not restart until all nodes are healed

	core       *dispatch.Core
	gate       *gates.Gate
	link       *transport.InprocLink
	disk       *disk
	self       store.Node
	lastStatus map[raftcore.GroupID]*actors.Status // as of the last check
	lastBoards map[raftcore.GroupID]*actors.Board  // the source of each lastStatus
	lastMeta   any                                 // metadata state as of the last check
	lastAccess *metadata.Access                    // users and ACLs as of the last check

	clock      nodeClock
	corrupt    corruptValues
	durability durabilityChecker

	space           actors.Space  // free disk space; survives restarts
	fullSince       time.Duration // valid only while space is low
	paused          bool
	pauseCount      int
	stopping        bool // a graceful stop is in progress
	runsOldBuild    bool // this incarnation runs the previous build
	parked          []runnable
	pendingRequests map[any]bool  // requests that await a reply from a local replica
	healthySince    time.Duration // time of the last start, resume or phase change
	// hadIOError is set once an injected I/O error has hit this incarnation. The node may then
	// fail, and must stop acknowledging.
	hadIOError bool
}

// emptyNode returns a stopped node with an empty disk.
func emptyNode(sim *simulation, id uint64, drift float64, skew time.Duration) *node {
	n := &node{sim: sim, id: id, mem: store.NewMem()}
	n.clock = nodeClock{n: n, drift: drift, skew: skew}
	n.corrupt = corruptValues{n: n, byKey: map[string]corruptValue{}}
	n.durability = durabilityChecker{n: n, hosted: map[raftcore.GroupID]raftcore.ReplicaID{}}
	return n
}

func newNode(sim *simulation, id uint64) *node {
	n := emptyNode(sim, id, sim.config.drift[id-1], sim.config.skew[id-1])
	members := map[raftcore.ReplicaID]raftcore.NodeID{}
	for i := 1; i <= min(sim.config.nodes, metadataVoters); i++ {
		members[raftcore.ReplicaID(i)] = raftcore.NodeID(i)
	}
	b := new(store.Batch)
	store.PutNode(b, store.Node{
		Cluster: "sim", StoreID: storeID(id), NodeID: raftcore.NodeID(id), State: raftv1.StoreState_STORE_STATE_FORMED,
		Format: sim.upgrade.storeFormat(),
	})
	store.PutBirth(b, store.Birth{Group: raftcore.MetadataGroup, Replica: raftcore.ReplicaID(id), Members: members})
	if err := n.mem.Commit(b, true); err != nil {
		panic(fmt.Sprintf("mrsim: founding node %d: %v", id, err))
	}
	return n
}

func (n *node) String() string { return fmt.Sprintf("node %d", n.id) }

func (n *node) status(g raftcore.GroupID) *actors.Status {
	if !n.up || n.core == nil {
		return nil
	}
	h, ok := n.core.Table().Hosted(g)
	if !ok {
		return nil
	}
	return h.Board.Load()
}

func (n *node) hasFailedReplica() bool {
	for _, g := range n.core.Table().Groups() {
		if s := n.status(g); s == nil || s.Failure != "" {
			return true
		}
	}
	return false
}

// adjustConfig applies the simulation's limits and selects the state machines of the node's build.
func (n *node) adjustConfig(c *dispatch.Config) {
	sim := n.sim
	l, s := &sim.limits, &sim.config.snapshots
	if n.runsOldBuild {
		c.OpenMachine = n.openOldMachine
	}
	r := &c.Replica
	r.CacheBytes, r.ChunkBytes, r.RetentionTicks = sim.config.cacheBytes, s.chunkBytes, retentionTicks
	if r.CacheBytes > 0 {
		r.Recent = store.NewRecent(4 * r.CacheBytes) // about enough for one topic's partitions
	}
	if sim.config.entryBytesMax > 0 {
		r.EntryBytesMax = sim.config.entryBytesMax
	}
	r.TurnMessagesMax, r.ShortEntriesBytesMax, r.Raft = l.turnMessagesMax, l.shortEntriesBytesMax, l.raft
	c.Writer.TurnMessagesMax, c.Writer.CommitBytesMax = l.turnMessagesMax, l.commitBytesMax
	c.Controller.Plan, c.Limits = l.plan, l.node
	r.Coordinator.SessionMillis, r.Topics = sessionTimeout.Milliseconds(), sim.consumers.topics(n)
	if sim.access != nil {
		c.InformedMax = sim.access.stalenessMax
	}
	c.Partitions, r.MinuteTicks = sim.oneShot.limits, int(time.Minute/tickInterval)
}

// metadataVoters is the largest number of initial members of the metadata group.
const metadataVoters = 5

func storeID(id uint64) string { return fmt.Sprintf("store-%d", id) }

// alive reports whether the given incarnation of the node is still running.
func (n *node) alive(incarnation int) bool { return n.up && n.incarnation == incarnation }

// start starts a new incarnation from the node's disk.
func (n *node) start() {
	if n.up {
		return
	}
	n.incarnation++
	n.up, n.hadIOError, n.paused, n.stopping, n.parked = true, false, false, false, nil
	n.lastStatus, n.pendingRequests, n.clock.correctPeerSince = map[raftcore.GroupID]*actors.Status{}, map[any]bool{}, map[uint64]time.Duration{}
	n.lastBoards = map[raftcore.GroupID]*actors.Board{}
	n.durability.atStart, n.healthySince = map[raftcore.GroupID]store.Stored{}, n.sim.loop.now
	n.durability.checkDiskAtStart()
	n.openJournal()
	n.disk = &disk{n: n, incarnation: n.incarnation, healthySince: n.sim.loop.now, dispatcher: n.newActorDispatcher()}
	self, err := n.nextStart()
	if err != nil {
		if n.alive(n.disk.incarnation) { // otherwise the commit crashed, and a restart is scheduled
			n.exit(err)
		}
		return
	}
	n.durability.checkStartNumber(self)
	n.self = self
	n.runsOldBuild = n.sim.upgrade.chooseOldBuild()
	n.sim.logf("node %d starts, for the %d. time; with old state machines: %v", n.id, self.Start, n.runsOldBuild)
	n.core = nodes.Assemble(self, nodes.Parts{
		KV: n.disk, Sender: sender{n, n.incarnation}, Snapshots: sender{n, n.incarnation}, Clock: &n.clock, Space: &n.space, Logger: discardLogger,
		Dispatcher: dispatcher{n, n.incarnation}, Partitions: n.disk.dispatcher, Disk: diskDispatcher{n, n.incarnation},
		OnFailure:      n.onFailure(n.incarnation),
		Controller:     n.sim.lifecycle.controllerConfig(),
		MetadataKeep:   n.sim.config.snapshots.keep,
		Adjust:         n.adjustConfig,
		ActorCounters:  &n.sim.counters,
		CoreCounters:   &raftcore.Counters{},
		RouterCounters: &dispatch.Counters{},
	})
	n.gate, n.lastAccess = nodes.NewGate(n.core, gates.Config{Insists: n.sim.access.authRequired()}), nil
	n.link = n.sim.network.net.Attach(transport.Identity{Cluster: "sim", StoreID: storeID(n.id), Node: n.id, Start: self.LatestStart()}, receiver{n, n.incarnation})
	n.link.ServeSnapshots(receiver{n, n.incarnation})
	n.tickLoop(n.incarnation)
	n.register(n.incarnation)
}

var discardLogger = slog.New(slog.DiscardHandler)

func (n *node) nextStart() (store.Node, error) {
	v, err := n.disk.View()
	if err != nil {
		return store.Node{}, err
	}
	self, ok, err := store.LoadNode(v)
	if err := errors.Join(err, v.Close()); err != nil {
		return store.Node{}, err
	}
	if !ok {
		n.sim.failf("disk", "node %d has lost its identity", n.id)
		return store.Node{}, errDown
	}
	return nodes.NextStart(n.disk, self)
}

// tickLoop ticks the node like the production ticker, at the speed of the node's clock.
func (n *node) tickLoop(incarnation int) {
	interval := time.Duration(float64(tickInterval) / n.clock.drift)
	n.sim.loop.after(interval+n.sim.randomDuration(0, time.Millisecond), func() {
		if n.alive(incarnation) {
			n.core.Tick()
			n.tickLoop(incarnation)
		}
	})
}

// register mimics the production registrar: it proposes RegisterNode until the metadata has this
// start.
func (n *node) register(incarnation int) {
	if !n.alive(incarnation) {
		return
	}
	rec, ok := n.core.Table().Meta.Node(raftcore.NodeID(n.id))
	if !ok || rec.GetStartNumber() < n.self.Start {
		n.sim.proposeMetadata(n, &metav1.Command{Command: &metav1.Command_RegisterNode{RegisterNode: &metav1.RegisterNode{EarlierBootIds: n.self.EarlierBootIDs, Node: &metav1.Node{
			NodeId: n.id, StoreId: storeID(n.id), StartNumber: n.self.Start, BootId: n.self.BootID, Rack: fmt.Sprintf("rack-%d", n.id%3),
			ClientAddr: fmt.Sprintf("node-%d:1", n.id), PeerAddr: fmt.Sprintf("node-%d:2", n.id), Rules: n.versionKnown(),
		}}}}, nil)
	}
	n.sim.loop.after(registerInterval+n.sim.randomDuration(0, registerInterval), func() { n.register(incarnation) })
}

const (
	registerInterval     = 250 * time.Millisecond
	registrationBytesMax = 200 + lineage.EarlierMax*(lineage.IDBytes+2)
)

// crash simulates a power loss: only a random prefix of the unsynced commits survives. It returns
// how many were kept, and how many there were.
func (n *node) crash() (kept, unsynced int) {
	n.up = false
	if n.link != nil {
		n.link.Detach()
	}
	n.mem = n.mem.Crash(func(count int) int {
		kept, unsynced = n.sim.rnd.IntN(count+1), count
		if n.journaled != nil {
			kept = n.journaled.crash(kept)
		}
		return kept
	})
	n.sim.hashIntoTrace(n.id, uint64(kept), uint64(unsynced))
	if unsynced > kept {
		n.sim.recordFault(unsyncedLost, "")
	}
	return kept, unsynced
}

// restartLater restarts the node after a random delay, unless keepDown is set.
func (n *node) restartLater(within time.Duration) {
	n.sim.loop.after(n.sim.randomDuration(5*time.Millisecond, within), func() {
		if !n.keepDown {
			n.start()
		}
	})
}

// onFailure returns the handler for fatal errors: a failed store write or a router panic.
func (n *node) onFailure(incarnation int) func(error) {
	return func(err error) {
		if n.alive(incarnation) {
			n.exit(err)
		}
	}
}

// exit mimics cmd/multiraftd exiting after a fatal error, and its supervisor restarting it.
func (n *node) exit(err error) {
	if !n.hadIOError {
		n.sim.failf("fail-stop", "node %d fails without an injected fault: %v", n.id, err)
	}
	n.sim.logf("node %d exits: %v", n.id, err)
	n.crash()
	n.restartLater(2 * time.Second)
}

// pause suspends the process until resume. It returns the pause's number, so that a delayed resume
// can detect that a newer pause has begun.
func (n *node) pause() int {
	n.paused = true
	n.pauseCount++
	return n.pauseCount
}

// resume lets the parked mailboxes of a paused process run.
func (n *node) resume() {
	n.paused, n.healthySince = false, n.sim.loop.now
	n.sim.loop.ready = append(n.sim.loop.ready, n.parked...)
	n.parked = nil
}

// dispatcher queues the ready mailboxes of one incarnation on the event loop.
type dispatcher struct {
	n           *node
	incarnation int
}

// Schedule is part of actor.Dispatcher.
func (d dispatcher) Schedule(f func()) {
	d.n.sim.loop.ready = append(d.n.sim.loop.ready, runnable{d.n, d.incarnation, f})
}

// Throughput is part of actor.Dispatcher.
func (d dispatcher) Throughput() int { return 1 << 30 }

// diskDispatcher runs the log writer after the disk's latency.
type diskDispatcher struct {
	n           *node
	incarnation int
}

// Schedule is part of actor.Dispatcher.
func (d diskDispatcher) Schedule(f func()) {
	if d.n.alive(d.incarnation) {
		d.n.disk.scheduleWriter(f)
	}
}

// Throughput is part of actor.Dispatcher.
func (d diskDispatcher) Throughput() int { return 1 << 30 }

// sender checks the outgoing messages of one incarnation and passes them to the network.
type sender struct {
	n           *node
	incarnation int
}

// Send is part of actors.Sender.
func (s sender) Send(to raftcore.NodeID, env *raftv1.Envelope) {
	if s.n.alive(s.incarnation) && actors.IsRepairMessage(env) {
		s.n.link.Send(uint64(to), env)
	} else if s.n.alive(s.incarnation) {
		s.n.durability.checkResponse(env)
		s.n.disk.checkElectionMessage(env)
		s.n.disk.checkStalledLeader(env)
		s.n.sim.wrongClock.checkEntryTimes(s.n, env)
		if s.n.sim.jointDelay.shouldDrop(s.n, env) {
			return
		}
		s.n.sim.jointExit.onSend(s.n, uint64(to), env)
		s.n.link.Send(uint64(to), env)
	}
}

// SendControl is part of dispatch.Sender.
func (s sender) SendControl(to raftcore.NodeID, c *raftv1.Control) {
	if s.n.alive(s.incarnation) {
		s.n.link.SendControl(uint64(to), c)
	}
}

// SendReport is part of dispatch.Sender.
func (s sender) SendReport(to raftcore.NodeID, r *raftv1.NodeReport) {
	if s.n.alive(s.incarnation) {
		s.n.link.SendReport(uint64(to), r)
	}
}

// SendSnapshot is part of actors.SnapshotSender.
func (s sender) SendSnapshot(to raftcore.NodeID, source *actors.SnapshotSource) {
	if s.n.alive(s.incarnation) {
		s.n.link.SendSnapshot(uint64(to), source)
	}
}

// receiver adds incoming messages to the trace and delivers them to one incarnation.
type receiver struct {
	n           *node
	incarnation int
}

// Frame is part of transport.Receiver.
func (r receiver) Frame(from uint64, f *raftv1.Frame) {
	if !r.n.alive(r.incarnation) {
		return
	}
	sim := r.n.sim
	sim.hashIntoTrace(uint64(sim.loop.now), from, r.n.id)
	for _, h := range f.GetHeartbeats() {
		sim.hashIntoTrace(h.GetGroupId(), h.GetTerm(), h.GetCommit())
	}
	for _, e := range f.GetEnvelopes() {
		sim.hashIntoTrace(e.GetGroupId(), uint64(e.GetType()), e.GetTerm(), e.GetIndex(), uint64(len(e.GetEntries())))
	}
	r.n.clock.observePeerClock(from, f)
	r.n.core.Frame(from, f)
}

// SnapshotChunk is part of transport.ChunkReceiver.
func (r receiver) SnapshotChunk(from uint64, req *raftv1.InstallSnapshotRequest, reply func(*raftv1.InstallSnapshotResponse, error)) {
	if !r.n.alive(r.incarnation) {
		return
	}
	r.n.sim.hashIntoTrace(uint64(r.n.sim.loop.now), from, r.n.id, req.GetOffset(), uint64(len(req.GetData())))
	api.Chunks{Core: r.n.core}.SnapshotChunk(from, req, func(resp *raftv1.InstallSnapshotResponse, err error) {
		if r.n.alive(r.incarnation) {
			r.n.durability.checkSnapshotResponse(req, resp)
			reply(resp, err)
		}
	})
}

// Lost is part of transport.Receiver.
func (r receiver) Lost(to uint64, groups []uint64) {
	if r.n.alive(r.incarnation) {
		r.n.core.Lost(to, groups)
	}
}

// Gone is part of transport.Receiver.
func (r receiver) Gone(peer uint64) {
	if r.n.alive(r.incarnation) {
		r.n.core.Gone(peer)
	}
}
