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
	memStore    *store.MemKV   // the disk; with a journal, the expected contents
	journaled   *journaledDisk // nil unless the simulation uses journals
	incarnation int
	up          bool
	keepDown    bool // keeps the node from restarting until all faults are healed

	core              *dispatch.Core
	authorizer        *gates.Gate
	link              *transport.InprocLink
	disk              *disk
	identity          store.Node
	lastStatus        map[raftcore.GroupID]*actors.Status // each replica's status at the last check
	lastStatusSources map[raftcore.GroupID]*actors.Board  // where each replica published its lastStatus
	lastMeta          any                                 // metadata state as of the last check
	lastAccess        *metadata.Access                    // users and ACLs as of the last check

	clock         nodeClock
	corruptValues corruptValues
	durability    durabilityChecker

	space actors.Space // free disk space; survives restarts
	// When the disk became nearly full; valid only until space is freed.
	diskFullSince   time.Duration
	paused          bool
	pauseCount      int
	stopping        bool // a graceful stop is in progress
	runsOldBuild    bool // this incarnation runs the previous build
	parkedMailboxes []readyMailbox
	pendingRequests map[any]bool  // requests that await a reply from a local replica
	healthySince    time.Duration // time of the last start, resume or change of scenario phase
	// hadIOError is set if an injected I/O error has occurred since the node started. The node is
	// then allowed to fail, and must stop acknowledging writes.
	hadIOError bool
}

// emptyNode returns a stopped node with an empty disk.
func emptyNode(sim *simulation, id uint64, drift float64, skew time.Duration) *node {
	n := &node{sim: sim, id: id, memStore: store.NewMem()}
	n.clock = nodeClock{n: n, drift: drift, skew: skew}
	n.corruptValues = corruptValues{n: n, byKey: map[string]corruptValue{}}
	n.durability = durabilityChecker{n: n, latestHosted: map[raftcore.GroupID]raftcore.ReplicaID{}}
	return n
}

func newNode(sim *simulation, id uint64) *node {
	n := emptyNode(sim, id, sim.config.clockDrifts[id-1], sim.config.clockSkews[id-1])
	members := map[raftcore.ReplicaID]raftcore.NodeID{}
	for i := 1; i <= min(sim.config.nodes, metadataVotersMax); i++ {
		members[raftcore.ReplicaID(i)] = raftcore.NodeID(i)
	}
	b := new(store.Batch)
	store.PutNode(b, store.Node{
		Cluster: "sim", StoreID: storeID(id), NodeID: raftcore.NodeID(id), State: raftv1.StoreState_STORE_STATE_FORMED,
		Format: sim.upgrade.storeFormat(),
	})
	store.PutBirth(b, store.Birth{Group: raftcore.MetadataGroup, Replica: raftcore.ReplicaID(id), Members: members})
	if err := n.memStore.Commit(b, true); err != nil {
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
	r.CacheBytes, r.ChunkBytes, r.RetentionTicks = sim.config.cacheBytes, s.chunkBytes, retentionCheckTicks
	if r.CacheBytes > 0 {
		r.Recent = store.NewCacheBudget(4 * r.CacheBytes) // about enough for one topic's partitions
	}
	if sim.config.entryBytesMax > 0 {
		r.EntryBytesMax = sim.config.entryBytesMax
	}
	r.TurnMessagesMax, r.ShortEntriesBytesMax, r.Raft = l.iterationMessagesMax, l.shortEntriesBytesMax, l.raft
	c.Writer.TurnMessagesMax, c.Writer.CommitBytesMax = l.iterationMessagesMax, l.commitBytesMax
	c.Controller.Plan, c.Limits = l.controllerPlan, l.node
	r.Coordinator.SessionMillis, r.Topics = sessionTimeout.Milliseconds(), sim.consumers.topicLookup(n)
	if sim.access != nil {
		c.InformedMax = sim.access.stalenessMax
	}
	c.Partitions, r.MinuteTicks = sim.oneShotProducers.limits, int(time.Minute/tickInterval)
}

// metadataVotersMax is the largest number of initial members of the metadata group.
const metadataVotersMax = 5

func storeID(id uint64) string { return fmt.Sprintf("store-%d", id) }

// alive reports whether the node is up and has not restarted since its start number incarnation.
func (n *node) alive(incarnation int) bool { return n.up && n.incarnation == incarnation }

// start starts a new incarnation from the node's disk.
func (n *node) start() {
	if n.up {
		return
	}
	n.incarnation++
	n.up, n.hadIOError, n.paused, n.stopping, n.parkedMailboxes = true, false, false, false, nil
	n.lastStatus, n.pendingRequests, n.clock.correctPeerSince = map[raftcore.GroupID]*actors.Status{}, map[any]bool{}, map[uint64]time.Duration{}
	n.lastStatusSources = map[raftcore.GroupID]*actors.Board{}
	n.durability.storedAtStart, n.healthySince = map[raftcore.GroupID]store.ReplicaSummary{}, n.sim.loop.now
	n.durability.checkDiskAtStart()
	n.openJournal()
	n.disk = &disk{n: n, incarnation: n.incarnation, healthySince: n.sim.loop.now, dispatcher: n.newActorDispatcher()}
	self, err := n.nextStart()
	if err != nil {
		if n.alive(n.disk.incarnation) { // otherwise power was lost, and a restart is scheduled
			n.exit(err)
		}
		return
	}
	n.durability.checkStartNumber(self)
	n.identity = self
	n.runsOldBuild = n.sim.upgrade.chooseOldBuild()
	n.sim.logf("node %d starts, for the %d. time; with old state machines: %v", n.id, self.Start, n.runsOldBuild)
	n.core = nodes.Assemble(self, nodes.Parts{
		KV: n.disk, Sender: checkingSender{n, n.incarnation}, Snapshots: checkingSender{n, n.incarnation}, Clock: &n.clock, Space: &n.space, Logger: discardLogger,
		Dispatcher: mailboxDispatcher{n, n.incarnation}, Partitions: n.disk.dispatcher, Disk: diskDispatcher{n, n.incarnation},
		OnFailure:      n.onFailure(n.incarnation),
		Controller:     n.sim.lifecycle.controllerConfig(),
		MetadataKeep:   n.sim.config.snapshots.logRetention,
		Adjust:         n.adjustConfig,
		ActorCounters:  &n.sim.counters,
		CoreCounters:   &raftcore.Counters{},
		RouterCounters: &dispatch.Counters{},
	})
	n.authorizer, n.lastAccess = nodes.NewGate(n.core, gates.Config{Insists: n.sim.access.authRequired()}), nil
	n.link = n.sim.network.inproc.Attach(transport.Identity{Cluster: "sim", StoreID: storeID(n.id), Node: n.id, Start: self.LatestStart()}, tracingReceiver{n, n.incarnation})
	n.link.ServeSnapshots(tracingReceiver{n, n.incarnation})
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
		return store.Node{}, errNodeDown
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

// register proposes RegisterNode until the metadata records the node's current start number, as a
// real node does.
func (n *node) register(incarnation int) {
	if !n.alive(incarnation) {
		return
	}
	rec, ok := n.core.Table().Meta.Node(raftcore.NodeID(n.id))
	if !ok || rec.GetStartNumber() < n.identity.Start {
		n.sim.proposeMetadata(n, &metav1.Command{Command: &metav1.Command_RegisterNode{RegisterNode: &metav1.RegisterNode{EarlierBootIds: n.identity.EarlierBootIDs, Node: &metav1.Node{
			NodeId: n.id, StoreId: storeID(n.id), StartNumber: n.identity.Start, BootId: n.identity.BootID, Rack: fmt.Sprintf("rack-%d", n.id%3),
			ClientAddr: fmt.Sprintf("node-%d:1", n.id), PeerAddr: fmt.Sprintf("node-%d:2", n.id), Rules: n.maxSupportedVersion(),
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
	n.memStore = n.memStore.Crash(func(count int) int {
		kept, unsynced = n.sim.rnd.IntN(count+1), count
		if n.journaled != nil {
			kept = n.journaled.crash(kept)
		}
		return kept
	})
	n.sim.hashIntoTrace(n.id, uint64(kept), uint64(unsynced))
	if unsynced > kept {
		n.sim.recordFault(unsyncedWritesLost, "")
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
	n.sim.loop.readyMailboxes = append(n.sim.loop.readyMailboxes, n.parkedMailboxes...)
	n.parkedMailboxes = nil
}

// mailboxDispatcher queues a node's non-empty actor mailboxes on the event loop. They are dropped
// if the node crashes first.
type mailboxDispatcher struct {
	n           *node
	incarnation int
}

// Schedule is part of actor.Dispatcher.
func (d mailboxDispatcher) Schedule(f func()) {
	d.n.sim.loop.readyMailboxes = append(d.n.sim.loop.readyMailboxes, readyMailbox{d.n, d.incarnation, f})
}

// Throughput is part of actor.Dispatcher.
func (d mailboxDispatcher) Throughput() int { return 1 << 30 }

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

// checkingSender checks a node's outgoing messages and passes them to the network, until the node
// crashes.
type checkingSender struct {
	n           *node
	incarnation int
}

// Send is part of actors.Sender.
func (s checkingSender) Send(to raftcore.NodeID, env *raftv1.Envelope) {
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
func (s checkingSender) SendControl(to raftcore.NodeID, c *raftv1.Control) {
	if s.n.alive(s.incarnation) {
		s.n.link.SendControl(uint64(to), c)
	}
}

// SendReport is part of dispatch.Sender.
func (s checkingSender) SendReport(to raftcore.NodeID, r *raftv1.NodeReport) {
	if s.n.alive(s.incarnation) {
		s.n.link.SendReport(uint64(to), r)
	}
}

// SendSnapshot is part of actors.SnapshotSender.
func (s checkingSender) SendSnapshot(to raftcore.NodeID, source *actors.SnapshotSource) {
	if s.n.alive(s.incarnation) {
		s.n.link.SendSnapshot(uint64(to), source)
	}
}

// tracingReceiver adds a node's incoming messages to the trace hash and delivers them, until the
// node crashes.
type tracingReceiver struct {
	n           *node
	incarnation int
}

// Frame is part of transport.Receiver.
func (r tracingReceiver) Frame(from uint64, f *raftv1.Frame) {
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
func (r tracingReceiver) SnapshotChunk(from uint64, req *raftv1.InstallSnapshotRequest, reply func(*raftv1.InstallSnapshotResponse, error)) {
	if !r.n.alive(r.incarnation) {
		return
	}
	r.n.sim.hashIntoTrace(uint64(r.n.sim.loop.now), from, r.n.id, req.GetOffset(), uint64(len(req.GetData())))
	api.SnapshotChunkReceiver{Core: r.n.core}.SnapshotChunk(from, req, func(resp *raftv1.InstallSnapshotResponse, err error) {
		if r.n.alive(r.incarnation) {
			r.n.durability.checkSnapshotResponse(req, resp)
			reply(resp, err)
		}
	})
}

// Lost is part of transport.Receiver.
func (r tracingReceiver) Lost(to uint64, groups []uint64) {
	if r.n.alive(r.incarnation) {
		r.n.core.Lost(to, groups)
	}
}

// Gone is part of transport.Receiver.
func (r tracingReceiver) Gone(peer uint64) {
	if r.n.alive(r.incarnation) {
		r.n.core.Gone(peer)
	}
}
