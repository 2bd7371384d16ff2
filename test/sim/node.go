package main

import (
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/actors/recent"
	"github.com/multiraftd/multiraftd/internal/lineage"
	nodes "github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/node/datadir"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/store"
	gates "github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/grpcapi"
	"github.com/multiraftd/multiraftd/transport"
)

// Raft timing of every node. A node's clock may run up to clockDriftPercentMax fast or slow.
const (
	electionTimeout = time.Second
	tickInterval    = electionTimeout / nodes.ElectionTicks
)

// node is a simulated node. Its disk survives crashes, and its process state does not. Each run of
// the process, from a start to a crash, is called an incarnation.
type node struct {
	sim *simulation
	id  uint64
	// memStore is the node's disk. If journaledDisk is set, memStore is a reference copy of it.
	memStore        *store.MemKV
	journaledDisk   *journaledDisk // nil unless the simulation uses journals
	incarnation     int
	up              bool
	restartDisabled bool // keeps the node from restarting until all faults are healed

	routerCore     *dispatch.Core
	authorizer     *gates.Authorizer
	transportLink  *transport.InprocEndpoint
	disk           *disk
	reader         diskReader
	storedIdentity store.Node
	lastStatus     map[raftcore.GroupID]*actors.Status // each replica's status at the last check
	// statusSourceByRaftGroup holds, for each Raft group, the actors.PublishedStatus on which the replica
	// published lastStatus. A different PublishedStatus means that the replica has restarted.
	statusSourceByRaftGroup map[raftcore.GroupID]*actors.PublishedStatus
	lastCheckedMetadata     any              // metadata state as of the last check
	lastACLState            *metadata.Access // users and ACLs as of the last check

	clock             nodeClock
	corruptValues     corruptValueTracker
	durabilityChecker durabilityChecker

	volume    volume
	diskSpace *actors.Space // the free space as the current incarnation knows it
	// diskFullSince is when the disk became nearly full. It is valid only while the disk is full.
	diskFullSince   time.Duration
	paused          bool
	pauseCount      int
	stopping        bool // a graceful stop is in progress
	runsOldBuild    bool // runs the version from before the rolling upgrade
	pausedMailboxes []runnableMailbox
	pendingRequests map[any]bool // requests that await a reply from a local replica
	// healthySince is when the node last started or resumed, or when a scenario phase last began.
	healthySince time.Duration
	// hadIOError is set if an injected I/O error has occurred since the node started. The node is
	// then allowed to fail, and must stop acknowledging writes.
	hadIOError bool
}

// newNodeWithEmptyDisk returns a stopped node with an empty disk.
func newNodeWithEmptyDisk(sim *simulation, id uint64, drift float64, skew time.Duration) *node {
	n := &node{sim: sim, id: id, memStore: store.NewMem(), diskSpace: new(actors.Space)}
	n.volume = newVolume(n)
	if sim.sizeNewDisk != nil {
		sim.sizeNewDisk(&n.volume)
	}

	n.clock = nodeClock{node: n, drift: drift, skew: skew}
	n.corruptValues = corruptValueTracker{node: n, byKey: map[string]corruptValue{}}
	n.durabilityChecker = durabilityChecker{node: n, highestHostedReplicaID: map[raftcore.GroupID]raftcore.ReplicaID{}}
	return n
}

func newNode(sim *simulation, id uint64) *node {
	n := newNodeWithEmptyDisk(sim, id, sim.config.clockDrifts[id-1], sim.config.clockSkews[id-1])
	members := map[raftcore.ReplicaID]raftcore.NodeID{}
	for i := 1; i <= min(sim.config.nodes, metadataVotersMax); i++ {
		members[raftcore.ReplicaID(i)] = raftcore.NodeID(i)
	}

	b := new(store.Batch)
	store.PutNodeRecord(b, store.Node{
		Cluster: "sim", StoreID: storeID(id), NodeID: raftcore.NodeID(id), State: raftv1.StoreState_STORE_STATE_FORMED,
		Format: uint32(sim.upgrade.initialVersion),
	})
	store.PutBirth(b, store.Birth{Group: raftcore.MetadataGroup, Replica: raftcore.ReplicaID(id), Members: members})
	if err := n.memStore.Commit(b, true); err != nil {
		panic(fmt.Sprintf("mrsim: founding node %d: %v", id, err))
	}
	return n
}

func (n *node) String() string { return fmt.Sprintf("node %d", n.id) }

func (n *node) status(g raftcore.GroupID) *actors.Status {
	if !n.up || n.routerCore == nil {
		return nil
	}
	h, ok := n.routerCore.Table().Replica(g)
	if !ok {
		return nil
	}
	return h.Status.Load()
}

func (n *node) hasFailedReplica() bool {
	for _, g := range n.routerCore.Table().Groups() {
		if s := n.status(g); s == nil || s.Failure != "" {
			return true
		}
	}
	return false
}

// applySimulationConfig sets the simulation's limits in c.
func (n *node) applySimulationConfig(c *dispatch.Config) {
	sim := n.sim
	l := &sim.limits
	s := &sim.config.snapshots

	c.Props = append(c.Props, actor.WithReceiverMiddleware(n.disk.meterActor))
	c.WriterProps = append(c.WriterProps, actor.WithSenderMiddleware(n.disk.observeCommittedWrites))
	responder := responderDispatcher{mailboxDispatcher{n, n.incarnation}}
	c.ResponderProps = append(c.ResponderProps, actor.WithDispatcher(responder))
	r := &c.Replica
	r.CacheBytes = sim.config.entryCacheBytes
	r.ChunkBytes = s.chunkBytes
	r.RetentionTicks = retentionCheckIntervalTicks
	r.RecentBudget = recent.NewBudget(recentBudgetBytes(sim.seed))

	if r.CacheBytes > 0 {
		// The entry caches of all replicas on the node share this memory budget. It is about enough
		// for the partitions of one topic.
		r.CacheBudget = store.NewCacheBudget(4 * r.CacheBytes)
	}

	if sim.config.entryBytesMax > 0 {
		r.EntryBytesMax = sim.config.entryBytesMax
	}

	r.TurnMessagesMax = l.messagesPerIterationMax
	r.ShortEntriesBytesMax = l.lowDiskAppendBytesMax
	r.Raft = l.raftLimits
	r.CatchUp = &actors.CatchUpBudget{WindowBytes: l.catchUpWindowBytes}
	c.Writer.OnQueued = n.checkTermsOfResponsesPublished
	c.Writer.TurnMessagesMax = l.messagesPerIterationMax
	c.Writer.CommitBytesMax = l.storeCommitBytesMax
	c.Controller.Plan = l.controllerLimits
	c.Limits = l.nodeLimits
	c.MessageLosses = sim.network.countMessageLosses
	c.Cleaner.KeyMapBytes = sim.compaction.keyMapBytes
	if sim.tiering != nil && c.Cleaner.KeyMapBytes > 0 {
		// The longer fault phase writes more records than one key per pass can compact in time.
		c.Cleaner.KeyMapBytes = max(c.Cleaner.KeyMapBytes, 200)
	}
	c.Cleaner.PackBytes = sim.compaction.compactedEntryBytesMax
	c.Cleaner.BytesPerSecond = sim.compaction.compactionBytesPerSecond
	r.Coordinator.SessionMillis, r.Topics = sessionTimeout.Milliseconds(), sim.consumerGroup.topicLookup(n)
	if sim.transactions != nil {
		r.Transactions = sim.transactions.limits
	}
	if sim.aclChecker != nil {
		c.InformedMax = sim.aclChecker.aclStalenessMax
	}

	c.Partitions = sim.singleBatchProducers.limits
	r.MinuteTicks = int(time.Minute / tickInterval)
	sim.tiering.configureNode(n, c)
}

// metadataVotersMax is the largest number of voters that the metadata Raft group starts with.
const metadataVotersMax = 5

func storeID(id uint64) string { return fmt.Sprintf("store-%d", id) }

// stillRunning reports whether the node is up and has not restarted since the given incarnation
// began.
func (n *node) stillRunning(incarnation int) bool { return n.up && n.incarnation == incarnation }

// start starts the node's process from its disk, as a new incarnation.
func (n *node) start() {
	if n.up {
		return
	}

	n.incarnation++
	n.up = true
	n.hadIOError = false
	n.paused = false
	n.stopping = false
	n.pausedMailboxes = nil
	n.lastStatus = map[raftcore.GroupID]*actors.Status{}
	n.pendingRequests = map[any]bool{}
	n.clock.peerClockCorrectSince = map[uint64]time.Duration{}
	n.statusSourceByRaftGroup = map[raftcore.GroupID]*actors.PublishedStatus{}
	n.durabilityChecker.replicasOnDiskAtStart = map[raftcore.GroupID]store.ReplicaSummary{}
	n.healthySince = n.sim.eventLoop.now
	n.durabilityChecker.checkDiskAtStart()
	n.openJournal()
	n.volume.publish()
	n.disk = &disk{
		node:         n,
		incarnation:  n.incarnation,
		cache:        newBlockCache(n.sim.seed),
		healthySince: n.sim.eventLoop.now,
		dispatcher:   n.newActorDispatcher(),
	}

	self, err := n.incrementStartNumber()
	if err != nil {
		// The error is either a failed write or a power loss. After a power loss, the node is
		// already down and its restart is scheduled.
		if n.stillRunning(n.disk.incarnation) {
			n.exit(err)
		}
		return
	}

	n.durabilityChecker.checkStartNumberIncreases(self)
	n.storedIdentity = self
	n.runsOldBuild = n.sim.upgrade.shouldStartOldBuild()
	n.sim.logf("node %d starts, for the %d. time; as the previous build: %v", n.id, self.Start, n.runsOldBuild)
	n.routerCore = nodes.Assemble(self, nodes.Parts{
		KV:                   n.disk,
		Sender:               invariantCheckingSender{n, n.incarnation},
		Snapshots:            invariantCheckingSender{n, n.incarnation},
		Clock:                &n.clock,
		Space:                n.diskSpace,
		Logger:               n.sim.rebalanceDriver.newLogger(n),
		Dispatcher:           mailboxDispatcher{n, n.incarnation},
		Partitions:           n.disk.dispatcher,
		Disk:                 diskDispatcher{n, n.incarnation},
		Background:           n.disk.runInBackground,
		OnFailure:            n.fatalErrorHandler(n.incarnation),
		Controller:           n.sim.joinAndDrainDriver.controllerConfig(),
		MetadataLogRetention: n.sim.config.snapshots.metadataLogRetention,
		Adjust:               n.applySimulationConfig,
		ActorCounters:        &n.sim.actorMetrics,
		CoreCounters:         &raftcore.Counters{},
		RouterCounters:       &dispatch.Counters{},
	})

	n.authorizer = nodes.NewAuthorizer(n.routerCore, gates.Config{Insists: n.sim.aclChecker.authRequired()})
	n.lastACLState = nil
	n.transportLink = n.sim.network.inProcessTransport.Attach(
		transport.Identity{ClusterID: "sim", DataDirID: storeID(n.id), NodeID: n.id, BootHistory: self.LatestStart()},
		traceHashingReceiver{n, n.incarnation})
	n.transportLink.SetSnapshotReceiver(traceHashingReceiver{n, n.incarnation})
	n.tickLoop(n.incarnation)
	if n.sim.schedulesJournalGC {
		n.maintainJournalLoop(n.incarnation, n.sim.eventLoop.now)
		n.removeSpareSpaceLoop(n.incarnation)
	}
	n.registerInMetadata(n.incarnation)
	n.advanceStartup(n.incarnation, time.Millisecond)
}

var discardLogger = slog.New(slog.DiscardHandler)

func (n *node) incrementStartNumber() (store.Node, error) {
	v, err := n.disk.View()
	if err != nil {
		return store.Node{}, err
	}

	self, ok, err := store.LoadNodeRecord(v)
	if err := errors.Join(err, v.Close()); err != nil {
		return store.Node{}, err
	}
	if !ok {
		n.sim.failf("disk", "node %d has lost its identity", n.id)
		return store.Node{}, errNodeDown
	}
	return datadir.NextStart(n.disk, self)
}

// tickLoop ticks the node like the production ticker, at the speed of the node's clock.
func (n *node) tickLoop(incarnation int) {
	interval := time.Duration(float64(tickInterval) / n.clock.drift)
	n.sim.eventLoop.scheduleAfter(interval+n.sim.randomDuration(0, time.Millisecond), func() {
		if n.stillRunning(incarnation) {
			n.volume.publish()
			if !n.sim.ticksSuspended {
				n.routerCore.Tick()
			}
			n.tickLoop(incarnation)
		}
	})
}

// advanceStartup prompts the Router at growing intervals, as a real node does until it is ready.
func (n *node) advanceStartup(incarnation int, pause time.Duration) {
	n.sim.eventLoop.scheduleAfter(pause, func() {
		if n.stillRunning(incarnation) && pause < 10*tickInterval {
			n.routerCore.AdvanceStartup()
			n.advanceStartup(incarnation, pause*3/2)
		}
	})
}

// registerInMetadata announces this start of the node to the metadata Raft group, as a real node
// does. It proposes RegisterNode until the metadata has the node's current start number (the count
// of its starts).
func (n *node) registerInMetadata(incarnation int) {
	if !n.stillRunning(incarnation) {
		return
	}

	rec, ok := n.routerCore.Table().Meta.Node(raftcore.NodeID(n.id))
	location := n.sim.tiering.locationOf(n)
	if !ok || rec.GetStartNumber() < n.storedIdentity.Start || location != "" && rec.GetRemoteStorage() == "" {
		n.sim.proposeMetadata(n,
			&metav1.Command{
				Command: &metav1.Command_RegisterNode{
					RegisterNode: &metav1.RegisterNode{
						EarlierBootIds: n.storedIdentity.EarlierBootIDs,
						Node: &metav1.Node{
							NodeId:           n.id,
							StoreId:          storeID(n.id),
							StartNumber:      n.storedIdentity.Start,
							BootId:           n.storedIdentity.BootID,
							Rack:             n.sim.rebalanceDriver.rackOf(n.id),
							ClientAddr:       fmt.Sprintf("node-%d:1", n.id),
							PeerAddr:         n.sim.joinAndDrainDriver.peerAddrOf(n.id),
							SupportedVersion: n.maxSupportedVersion(),
							RemoteStorage:    location,
							ReplicasMax:      n.sim.rebalanceDriver.replicasMaxOf(n.id),
						},
					},
				},
			}, nil)
	}

	n.sim.eventLoop.scheduleAfter(registerInterval+n.sim.randomDuration(0, registerInterval), func() {
		n.registerInMetadata(incarnation)
	})
}

const (
	registerInterval     = 250 * time.Millisecond
	registrationBytesMax = 200 + lineage.EarlierMax*(lineage.IDBytes+2)
)

// crash simulates a power loss in which only a random prefix of the unsynced store commits
// survives. It returns the number of unsynced commits that survived, and the number that there
// were.
func (n *node) crash() (kept, unsynced int) {
	n.up = false
	if n.transportLink != nil {
		n.transportLink.Detach()
	}

	n.diskSpace = new(actors.Space)
	n.memStore = n.memStore.Crash(func(count int) int {
		kept = n.sim.rnd.IntN(count + 1)
		unsynced = count
		if n.journaledDisk != nil {
			kept = n.journaledDisk.crash(kept)
		}
		return kept
	})

	n.sim.addToTraceHash(n.id, uint64(kept), uint64(unsynced))
	if unsynced > kept {
		n.sim.recordFault(unsyncedWritesLost, "")
	}
	return kept, unsynced
}

// restartLater restarts the node after a random delay, unless restartDisabled is set.
func (n *node) restartLater(delayMax time.Duration) {
	n.sim.eventLoop.scheduleAfter(n.sim.randomDuration(5*time.Millisecond, delayMax), func() {
		if !n.restartDisabled {
			n.start()
		}
	})
}

// fatalErrorHandler returns the handler for fatal errors: a failed store write or a router panic.
func (n *node) fatalErrorHandler(incarnation int) func(error) {
	return func(err error) {
		if n.stillRunning(incarnation) {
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
	n.sim.outcomeChecker.endDrain(n)
	n.crash()
	n.restartLater(2 * time.Second)
}

// pauseProcess suspends the node's process until resumeProcess is called. It returns the new
// pauseCount. A timer that ends this pause must first check that pauseCount is unchanged, so that
// it does not end a later pause.
func (n *node) pauseProcess() int {
	n.paused = true
	n.pauseCount++
	return n.pauseCount
}

// resumeProcess continues a paused process, and lets its actors process their queued messages.
func (n *node) resumeProcess() {
	n.paused = false
	n.healthySince = n.sim.eventLoop.now
	n.sim.eventLoop.runnableMailboxes = append(n.sim.eventLoop.runnableMailboxes, n.pausedMailboxes...)
	n.pausedMailboxes = nil
}

// mailboxDispatcher schedules a node's actors on the event loop when they have messages. A
// scheduled actor does not run if the node crashes first.
type mailboxDispatcher struct {
	node        *node
	incarnation int
}

// Schedule implements actor.Dispatcher.
func (d mailboxDispatcher) Schedule(f func()) {
	d.node.sim.eventLoop.runnableMailboxes = append(d.node.sim.eventLoop.runnableMailboxes,
		runnableMailbox{d.node, d.incarnation, f})
}

// Throughput implements actor.Dispatcher.
func (d mailboxDispatcher) Throughput() int { return 1 << 30 }

// offloadedWorkDelayMax limits how long the work that the log writer leaves to others can wait for a CPU.
const offloadedWorkDelayMax = 4 * time.Millisecond

// responderDispatcher delays some runs of the responder, so that further commits, other messages and
// crashes can come between a commit and its responses.
type responderDispatcher struct{ mailboxDispatcher }

// Schedule implements actor.Dispatcher.
func (d responderDispatcher) Schedule(f func()) {
	sim := d.node.sim
	if !sim.randomBoolPerMille(250) {
		d.mailboxDispatcher.Schedule(f)
		return
	}

	delay := sim.randomDuration(0, offloadedWorkDelayMax)
	sim.eventLoop.scheduleAfter(delay, func() { d.mailboxDispatcher.Schedule(f) })
}

// diskDispatcher schedules the log writer, the actor that writes a node's Raft logs. It delays each
// run of that actor by the simulated disk latency.
type diskDispatcher struct {
	node        *node
	incarnation int
}

// Schedule implements actor.Dispatcher.
func (d diskDispatcher) Schedule(f func()) {
	if d.node.stillRunning(d.incarnation) {
		d.node.disk.scheduleLogWriter(f)
	}
}

// Throughput implements actor.Dispatcher.
func (d diskDispatcher) Throughput() int { return 1 << 30 }

// invariantCheckingSender checks a node's outgoing messages and passes them to the network, until
// the node crashes.
type invariantCheckingSender struct {
	node        *node
	incarnation int
}

// Send implements actors.Sender.
func (s invariantCheckingSender) Send(to raftcore.NodeID, env *raftv1.Envelope) {
	if s.node.stillRunning(s.incarnation) && actors.IsRepairMessage(env) {
		s.node.transportLink.Send(uint64(to), env)
	} else if s.node.stillRunning(s.incarnation) && env.GetType() == raftv1.MessageType_MESSAGE_TYPE_TRANSACTION {
		s.node.sim.transactions.sendMessage(s.node, uint64(to), env)
	} else if s.node.stillRunning(s.incarnation) {
		s.node.durabilityChecker.checkFsyncedBeforeResponse(env)
		s.node.checkTermPublished(env)
		s.node.disk.checkCampaignTiming(env)
		s.node.disk.checkStalledLeader(env)
		s.node.sim.wrongClockFault.checkEntryTimestamps(s.node, env)
		if s.node.sim.delayedLeaveJointFault.shouldDrop(s.node, env) {
			return
		}

		s.node.sim.partialLeaveJointFault.onRaftMessageSent(s.node, uint64(to), env)
		s.node.transportLink.Send(uint64(to), env)
	}
}

// SendControl implements dispatch.Sender.
func (s invariantCheckingSender) SendControl(to raftcore.NodeID, c *raftv1.Control) {
	if s.node.stillRunning(s.incarnation) {
		s.node.transportLink.SendControl(uint64(to), c)
	}
}

// SendReport implements dispatch.Sender.
func (s invariantCheckingSender) SendReport(to raftcore.NodeID, r *raftv1.NodeReport) {
	if s.node.stillRunning(s.incarnation) {
		for _, g := range r.GetLed() {
			s.node.sim.membershipChecker.checkMembershipChangeDurable(g)
		}
		s.node.transportLink.SendNodeReport(uint64(to), r)
	}
}

// SendSnapshot implements actors.SnapshotSender.
func (s invariantCheckingSender) SendSnapshot(to raftcore.NodeID, source *actors.SnapshotSource) {
	if s.node.stillRunning(s.incarnation) {
		s.node.transportLink.SendSnapshot(uint64(to), source)
	}
}

// traceHashingReceiver delivers a node's incoming messages until the node crashes. It also adds
// them to the trace, the hash that shows whether two runs of a seed are identical.
type traceHashingReceiver struct {
	node        *node
	incarnation int
}

// Frame implements transport.Receiver.
func (r traceHashingReceiver) Frame(from uint64, f *raftv1.Frame) {
	if !r.node.stillRunning(r.incarnation) {
		return
	}

	sim := r.node.sim
	sim.addToTraceHash(uint64(sim.eventLoop.now), from, r.node.id)
	for _, h := range f.GetHeartbeats() {
		sim.addToTraceHash(h.GetGroupId(), h.GetTerm(), h.GetCommit())
	}

	for _, e := range f.GetEnvelopes() {
		sim.addToTraceHash(e.GetGroupId(), uint64(e.GetType()), e.GetTerm(), e.GetIndex(), uint64(len(e.GetEntries())))
	}

	r.node.clock.observePeerClock(from, f)
	r.node.routerCore.Frame(from, f)
}

// OnSnapshotChunk implements transport.SnapshotChunkReceiver.
func (r traceHashingReceiver) OnSnapshotChunk(
	from uint64, req *raftv1.InstallSnapshotRequest, reply func(*raftv1.InstallSnapshotResponse, error),
) {
	if !r.node.stillRunning(r.incarnation) {
		return
	}

	r.node.sim.addToTraceHash(uint64(r.node.sim.eventLoop.now), from, r.node.id, req.GetOffset(),
		uint64(len(req.GetData())))
	r.node.sim.diskSpaceChecker.onSnapshotChunk(r.node, req)
	r.node.durabilityChecker.failIfProgressLost(r.node.durabilityChecker.copies.CheckRequest(req))
	grpcapi.SnapshotChunkReceiver{Core: r.node.routerCore}.OnSnapshotChunk(from, req,
		func(resp *raftv1.InstallSnapshotResponse, err error) {
			if r.node.stillRunning(r.incarnation) {
				r.node.durabilityChecker.checkSnapshotResponse(req, resp, err)
				reply(resp, err)
			}
		})
}

// Lost implements transport.Receiver.
func (r traceHashingReceiver) Lost(to uint64, groups []uint64) {
	if r.node.stillRunning(r.incarnation) {
		r.node.routerCore.Lost(to, groups)
	}
}

// Gone implements transport.Receiver.
func (r traceHashingReceiver) Gone(peer uint64) {
	if r.node.stillRunning(r.incarnation) {
		r.node.routerCore.Gone(peer)
	}
}
