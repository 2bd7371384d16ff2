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

// electionTimeout is that of every node; its clock may be off by driftMax.
const (
	electionTimeout = time.Second
	tickInterval    = electionTimeout / nodes.ElectionTicks
)

// node is one node of a world. Its disk outlives it; all else belongs to one life, from start to crash.
type node struct {
	w         *world
	id        uint64
	mem       *store.MemKV // its disk, or what that must hold
	journaled *journaled   // its disk in some worlds; else nil
	life      int
	up        bool
	down      bool // kept down until the end of the calm

	core   *dispatch.Core
	gate   *gates.Gate
	link   *transport.InprocLink
	disk   *disk
	self   store.Node
	seen   map[raftcore.GroupID]*actors.Status // the boards as last watched
	boards map[raftcore.GroupID]*actors.Board  // of which they are
	meta   any                                 // the metadata state as last watched
	access *metadata.Access                    // the same of who may do what

	clock      nodeClock
	corrupt    corruptValues
	durability durabilityChecker

	space    actors.Space  // of the disk: it outlives a life
	full     time.Duration // since when it has been low; while it is
	paused   bool
	pauses   int
	stopping bool // it was told to, and will
	old      bool // this life is one of the build before
	parked   []runnable
	open     map[any]bool  // requests that a replica here has not ended
	quiet    time.Duration // since when nothing has been wrong with it
	// doomed says that an injected I/O error has hit this life: it may fail, and must not go on acknowledging.
	doomed bool
}

// emptyNode returns a stopped node with an empty disk.
func emptyNode(w *world, id uint64, drift float64, skew time.Duration) *node {
	n := &node{w: w, id: id, mem: store.NewMem()}
	n.clock = nodeClock{n: n, drift: drift, skew: skew}
	n.corrupt = corruptValues{n: n, lost: map[string]loss{}}
	n.durability = durabilityChecker{n: n, hosted: map[raftcore.GroupID]raftcore.ReplicaID{}}
	return n
}

func newNode(w *world, id uint64) *node {
	n := emptyNode(w, id, w.shape.drift[id-1], w.shape.skew[id-1])
	members := map[raftcore.ReplicaID]raftcore.NodeID{}
	for i := 1; i <= min(w.shape.nodes, metadataVoters); i++ {
		members[raftcore.ReplicaID(i)] = raftcore.NodeID(i)
	}
	b := new(store.Batch)
	store.PutNode(b, store.Node{
		Cluster: "sim", StoreID: storeID(id), NodeID: raftcore.NodeID(id), State: raftv1.StoreState_STORE_STATE_FORMED,
		Format: w.builds.format(),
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

func (n *node) failed() bool {
	for _, g := range n.core.Table().Groups() {
		if s := n.status(g); s == nil || s.Failure != "" {
			return true
		}
	}
	return false
}

// adjust gives a node the limits of its world, and the state machines of its build.
func (n *node) adjust(c *dispatch.Config) {
	w := n.w
	l, s := &w.limits, &w.shape.snapshots
	if n.old {
		c.OpenMachine = n.openOld
	}
	r := &c.Replica
	r.CacheBytes, r.ChunkBytes, r.RetentionTicks = w.shape.cacheBytes, s.chunkBytes, retentionTicks
	if r.CacheBytes > 0 {
		r.Recent = store.NewRecent(4 * r.CacheBytes) // about what one topic's partitions would like to have
	}
	if w.shape.entryBytesMax > 0 {
		r.EntryBytesMax = w.shape.entryBytesMax
	}
	r.TurnMessagesMax, r.ShortEntriesBytesMax, r.Raft = l.turnMessagesMax, l.shortEntriesBytesMax, l.raft
	c.Writer.TurnMessagesMax, c.Writer.CommitBytesMax = l.turnMessagesMax, l.commitBytesMax
	c.Controller.Plan, c.Limits = l.plan, l.node
	r.Coordinator.SessionMillis, r.Topics = consumerSession.Milliseconds(), w.consuming.topics(n)
	if w.access != nil {
		c.InformedMax = w.access.informedMax
	}
	c.Partitions, r.MinuteTicks = w.passing.limits, int(time.Minute/tickInterval)
}

// metadataVoters found the cluster.
const metadataVoters = 5

func storeID(id uint64) string { return fmt.Sprintf("store-%d", id) }

// alive says whether a life is the present one and goes on.
func (n *node) alive(life int) bool { return n.up && n.life == life }

// start begins a new life on what is on the disk.
func (n *node) start() {
	if n.up {
		return
	}
	n.life++
	n.up, n.doomed, n.paused, n.stopping, n.parked = true, false, false, false, nil
	n.seen, n.open, n.clock.rightClocks = map[raftcore.GroupID]*actors.Status{}, map[any]bool{}, map[uint64]time.Duration{}
	n.boards = map[raftcore.GroupID]*actors.Board{}
	n.durability.began, n.quiet = map[raftcore.GroupID]store.Stored{}, n.w.loop.now
	n.durability.watchDisk()
	n.openJournal()
	n.disk = &disk{n: n, life: n.life, quiet: n.w.loop.now, turns: n.newProcessors()}
	self, err := n.nextStart()
	if err != nil {
		if n.alive(n.disk.life) { // else the crash in it has arranged what follows
			n.exit(err)
		}
		return
	}
	n.durability.watchNumber(self)
	n.self = self
	n.old = n.w.builds.old()
	n.w.tell("node %d starts, for the %d. time; with old state machines: %v", n.id, self.Start, n.old)
	n.core = nodes.Assemble(self, nodes.Parts{
		KV: n.disk, Sender: sender{n, n.life}, Snapshots: sender{n, n.life}, Clock: &n.clock, Space: &n.space, Logger: silent,
		Dispatcher: dispatcher{n, n.life}, Partitions: n.disk.turns, Disk: diskDispatcher{n, n.life},
		OnFailure:      n.onFailure(n.life),
		Controller:     n.w.keeping.controller(),
		MetadataKeep:   n.w.shape.snapshots.keep,
		Adjust:         n.adjust,
		ActorCounters:  &n.w.counters,
		CoreCounters:   &raftcore.Counters{},
		RouterCounters: &dispatch.Counters{},
	})
	n.gate, n.access = nodes.NewGate(n.core, gates.Config{Insists: n.w.access.asked()}), nil
	n.link = n.w.network.net.Attach(transport.Identity{Cluster: "sim", StoreID: storeID(n.id), Node: n.id, Start: self.LatestStart()}, receiver{n, n.life})
	n.link.ServeSnapshots(receiver{n, n.life})
	n.beat(n.life)
	n.register(n.life)
}

var silent = slog.New(slog.DiscardHandler)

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
		n.w.violate("disk", "node %d has lost its identity", n.id)
		return store.Node{}, errDown
	}
	return nodes.NextStart(n.disk, self)
}

// beat ticks like the real node's ticker, on a clock that may run fast or slow.
func (n *node) beat(life int) {
	interval := time.Duration(float64(tickInterval) / n.clock.drift)
	n.w.loop.after(interval+n.w.between(0, time.Millisecond), func() {
		if n.alive(life) {
			n.core.Tick()
			n.beat(life)
		}
	})
}

// register does what the real node's registrar does: tells the metadata group of this start until it knows.
func (n *node) register(life int) {
	if !n.alive(life) {
		return
	}
	rec, ok := n.core.Table().Meta.Node(raftcore.NodeID(n.id))
	if !ok || rec.GetStartNumber() < n.self.Start {
		n.w.command(n, &metav1.Command{Command: &metav1.Command_RegisterNode{RegisterNode: &metav1.RegisterNode{EarlierBootIds: n.self.EarlierBootIDs, Node: &metav1.Node{
			NodeId: n.id, StoreId: storeID(n.id), StartNumber: n.self.Start, BootId: n.self.BootID, Rack: fmt.Sprintf("rack-%d", n.id%3),
			ClientAddr: fmt.Sprintf("node-%d:1", n.id), PeerAddr: fmt.Sprintf("node-%d:2", n.id), Rules: n.versionKnown(),
		}}}}, nil)
	}
	n.w.loop.after(registerInterval+n.w.between(0, registerInterval), func() { n.register(life) })
}

const (
	registerInterval     = 250 * time.Millisecond
	registrationBytesMax = 200 + lineage.EarlierMax*(lineage.IDBytes+2)
)

// crash ends this life as a power loss does: what was not synced is gone, but for a prefix that is drawn.
func (n *node) crash() (kept, unsynced int) {
	n.up = false
	if n.link != nil {
		n.link.Detach()
	}
	n.mem = n.mem.Crash(func(count int) int {
		kept, unsynced = n.w.rnd.IntN(count+1), count
		if n.journaled != nil {
			kept = n.journaled.crash(kept)
		}
		return kept
	})
	n.w.mix(n.id, uint64(kept), uint64(unsynced))
	if unsynced > kept {
		n.w.fire(unsyncedLost, "")
	}
	return kept, unsynced
}

// restartLater starts the node again after a while.
func (n *node) restartLater(within time.Duration) {
	n.w.loop.after(n.w.between(5*time.Millisecond, within), func() {
		if !n.down {
			n.start()
		}
	})
}

// onFailure is the end of the process: the store can't be written, or the router has panicked.
func (n *node) onFailure(life int) func(error) {
	return func(err error) {
		if n.alive(life) {
			n.exit(err)
		}
	}
}

// exit is what cmd/multiraftd does when its node has failed, and its supervisor then.
func (n *node) exit(err error) {
	if !n.doomed {
		n.w.violate("fail-stop", "node %d fails without an injected fault: %v", n.id, err)
	}
	n.w.tell("node %d exits: %v", n.id, err)
	n.crash()
	n.restartLater(2 * time.Second)
}

// pause stops a process until resume, and returns its number: whoever ends it after a while asks whether it is still the same.
func (n *node) pause() int {
	n.paused = true
	n.pauses++
	return n.pauses
}

// resume lets the parked mailboxes of a paused process run.
func (n *node) resume() {
	n.paused, n.quiet = false, n.w.loop.now
	n.w.loop.ready = append(n.w.loop.ready, n.parked...)
	n.parked = nil
}

// dispatcher queues the mailboxes of one life.
type dispatcher struct {
	n    *node
	life int
}

// Schedule is part of actor.Dispatcher.
func (d dispatcher) Schedule(f func()) {
	d.n.w.loop.ready = append(d.n.w.loop.ready, runnable{d.n, d.life, f})
}

// Throughput is part of actor.Dispatcher.
func (d dispatcher) Throughput() int { return 1 << 30 }

// diskDispatcher runs the log writer, as late as the disk is slow.
type diskDispatcher struct {
	n    *node
	life int
}

// Schedule is part of actor.Dispatcher.
func (d diskDispatcher) Schedule(f func()) {
	if d.n.alive(d.life) {
		d.n.disk.write(f)
	}
}

// Throughput is part of actor.Dispatcher.
func (d diskDispatcher) Throughput() int { return 1 << 30 }

// sender is a life's way to the network.
type sender struct {
	n    *node
	life int
}

// Send is part of actors.Sender.
func (s sender) Send(to raftcore.NodeID, env *raftv1.Envelope) {
	if s.n.alive(s.life) && actors.IsRepairMessage(env) {
		s.n.link.Send(uint64(to), env)
	} else if s.n.alive(s.life) {
		s.n.durability.promises(env)
		s.n.disk.watchVotes(env)
		s.n.disk.watchStall(env)
		s.n.w.wrongClock.watchTimes(s.n, env)
		if s.n.w.lingering.lingers(s.n, env) {
			return
		}
		s.n.w.parting.watchParting(s.n, uint64(to), env)
		s.n.link.Send(uint64(to), env)
	}
}

// SendControl is part of dispatch.Sender.
func (s sender) SendControl(to raftcore.NodeID, c *raftv1.Control) {
	if s.n.alive(s.life) {
		s.n.link.SendControl(uint64(to), c)
	}
}

// SendReport is part of dispatch.Sender.
func (s sender) SendReport(to raftcore.NodeID, r *raftv1.NodeReport) {
	if s.n.alive(s.life) {
		s.n.link.SendReport(uint64(to), r)
	}
}

// SendSnapshot is part of actors.SnapshotSender.
func (s sender) SendSnapshot(to raftcore.NodeID, source *actors.SnapshotSource) {
	if s.n.alive(s.life) {
		s.n.link.SendSnapshot(uint64(to), source)
	}
}

// receiver makes what arrives part of the trace.
type receiver struct {
	n    *node
	life int
}

// Frame is part of transport.Receiver.
func (r receiver) Frame(from uint64, f *raftv1.Frame) {
	if !r.n.alive(r.life) {
		return
	}
	w := r.n.w
	w.mix(uint64(w.loop.now), from, r.n.id)
	for _, h := range f.GetHeartbeats() {
		w.mix(h.GetGroupId(), h.GetTerm(), h.GetCommit())
	}
	for _, e := range f.GetEnvelopes() {
		w.mix(e.GetGroupId(), uint64(e.GetType()), e.GetTerm(), e.GetIndex(), uint64(len(e.GetEntries())))
	}
	r.n.clock.hearClocks(from, f)
	r.n.core.Frame(from, f)
}

// SnapshotChunk is part of transport.ChunkReceiver.
func (r receiver) SnapshotChunk(from uint64, req *raftv1.InstallSnapshotRequest, reply func(*raftv1.InstallSnapshotResponse, error)) {
	if !r.n.alive(r.life) {
		return
	}
	r.n.w.mix(uint64(r.n.w.loop.now), from, r.n.id, req.GetOffset(), uint64(len(req.GetData())))
	api.Chunks{Core: r.n.core}.SnapshotChunk(from, req, func(resp *raftv1.InstallSnapshotResponse, err error) {
		if r.n.alive(r.life) {
			r.n.durability.promisesSnapshot(req, resp)
			reply(resp, err)
		}
	})
}

// Lost is part of transport.Receiver.
func (r receiver) Lost(to uint64, groups []uint64) {
	if r.n.alive(r.life) {
		r.n.core.Lost(to, groups)
	}
}

// Gone is part of transport.Receiver.
func (r receiver) Gone(peer uint64) {
	if r.n.alive(r.life) {
		r.n.core.Gone(peer)
	}
}
