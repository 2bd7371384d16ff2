package dispatch

import (
	"log/slog"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/rebalance"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// Core is the deterministic part of a node: the Router actor and its children, which are the
// LogWriter, the Clock and the replicas. All its goroutines come from the protoactor dispatcher in
// Config.Props, so the simulator can run several Cores on one goroutine. A real node adds the
// client services and network connections.
type Core struct {
	system        *actor.ActorSystem
	routerPID     *actor.PID
	cfg           Config
	actorsStopped chan struct{} // closed when the Router and all its children have stopped
}

// StartCore spawns the actors, including one for each replica in the store.
func StartCore(cfg Config) *Core {
	cfg.Replica.Sender, cfg.Writer.Sender = cfg.Sender, cfg.Sender
	cfg.Limits = cfg.Limits.withDefaults()
	cfg.monotonicClock = actors.WithMonotonicClock(cfg.Replica.Clock)
	backlog := &actors.Backlog{Clock: cfg.monotonicClock}
	if p, ok := cfg.Replica.Log.(store.ProgressReporter); ok {
		backlog.Progress = p.Progress
	}

	cfg.Replica.Backlog, cfg.Writer.Backlog = backlog, backlog
	cfg.Replica.Searches = new(actors.SearchQueue)
	cfg.Replica.Capacity = &cfg.Tables.capacity
	if cfg.Replica.CatchUp == nil {
		cfg.Replica.CatchUp = new(actors.CatchUpBudget)
	}
	if cfg.OpenMachine == nil {
		cfg.OpenMachine = cfg.openBuiltInStateMachine
	}

	cfg.Writer.Log = cfg.Replica.Log
	cfg.Writer.Tracing = cfg.Replica.Tracing
	cfg.Writer.VersionGate = cfg.Replica.VersionGate
	system := actor.NewActorSystem(actor.WithLoggerFactory(func(*actor.ActorSystem) *slog.Logger {
		return slog.New(slog.DiscardHandler) // our actors log the relevant events themselves
	}))
	installDeadLetterHandler(system)

	ended := make(chan struct{})
	cfg.onActorsStopped = func() { close(ended) }
	c := &Core{system: system, routerPID: system.Root.Spawn(RouterProps(cfg)), cfg: cfg, actorsStopped: ended}
	if s, ok := cfg.Replica.Log.(store.CorruptionNotifier); ok {
		s.OnCorruption(func(d *store.CorruptionError) { system.Root.Send(c.routerPID, &corruptionDetectedMsg{d}) })
	}
	return c
}

// Node returns the node's ID.
func (c *Core) Node() raftcore.NodeID { return c.cfg.Replica.Node }

// Table returns the latest published routing table.
func (c *Core) Table() *Table { return c.cfg.Tables.Load() }

// Liveness returns the latest published liveness of the cluster's nodes.
func (c *Core) Liveness() *Liveness { return c.cfg.Tables.Liveness() }

// Leader returns the leader of Raft group g as this node knows it, which may be stale.
func (c *Core) Leader(g raftcore.GroupID) Leader { return c.cfg.Tables.Leader(g) }

// RecordLeader caches a leader that a peer has reported, ahead of that leader's announcement.
func (c *Core) RecordLeader(g raftcore.GroupID, l Leader) {
	if c.Leader(g).Term < l.Term {
		c.cfg.Tables.Leaders.recordLeader(g, l, c.Table().Meta)
	}
}

// LogPace returns the recent write throughput of the log while it was busy, in bytes per second, or
// 0 if it is unknown.
func (c *Core) LogPace() int64 { return c.cfg.Replica.Backlog.Pace() }

// CaughtUp reports whether the metadata leader has confirmed, at least once since this node
// started, that the local metadata is current. Until then, the local metadata may even lack changes
// that the node had applied before it restarted.
func (c *Core) CaughtUp() bool { return c.cfg.Tables.metadataConfirmedAtMillis.Load() != nil }

// Informed reports whether this node's metadata is recent enough to trust. It is true if the node
// is known to have applied every change that was committed more than Config.InformedMax ago.
func (c *Core) Informed() bool {
	at := c.cfg.Tables.metadataConfirmedAtMillis.Load()
	return at != nil && c.cfg.monotonicClock.SteadyMillis()-*at < c.cfg.InformedMax.Milliseconds()
}

// Version returns the highest cluster version that this node may use in its proposals.
func (c *Core) Version() raftcore.Version { return c.cfg.Replica.VersionGate.Version() }

// Findings returns the replica placement problems that the Controller cannot resolve. Only the
// metadata leader's Controller reports any.
func (c *Core) Findings() []actors.Finding { return c.cfg.Tables.Findings.Load() }

// RebalanceStatus returns the Controller's plan of automatic replica moves. It is nil unless this
// node leads the metadata Raft group and has made a plan.
func (c *Core) RebalanceStatus() *rebalance.Status { return c.cfg.Tables.Findings.Rebalancing.Load() }

// View returns a read view of the store, for reading records.
func (c *Core) View() (store.View, error) { return c.cfg.Replica.Log.View() }

// Dispatch sends messages to replicas. It never blocks.
func (c *Core) Dispatch(items ...Routed) { c.system.Root.Send(c.routerPID, &DispatchBatch{items}) }

// Tick advances the node's logical clock by one tick.
func (c *Core) Tick() {
	c.cfg.Replica.Backlog.Tick()
	c.system.Root.Send(c.routerPID, &actors.ClockTick{})
}

// Frame delivers a frame, a batch of Raft and control messages from a peer. It never blocks.
func (c *Core) Frame(from uint64, f *raftv1.Frame) { c.FrameThen(from, f, nil) }

// FrameThen delivers a frame (a batch of messages from a peer). It calls done once the actors have
// taken all of those messages from their mailboxes. Mailboxes are unbounded, so callers use done to
// apply backpressure.
func (c *Core) FrameThen(from uint64, f *raftv1.Frame, done func()) {
	m := &InboundFrame{From: raftcore.NodeID(from), Frame: f, OnProcessed: done}
	if tracer := c.cfg.Replica.Tracing.Tracer; tracer != nil && len(f.GetTraces()) > 0 {
		m.spans = startReceiveSpans(tracer, from, f.GetTraces())
	}
	c.system.Root.Send(c.routerPID, m)
}

// Lost notifies the Router that the transport dropped Raft append messages that the given Raft
// groups had sent to a node. It never blocks.
func (c *Core) Lost(node uint64, groups []uint64) {
	c.system.Root.Send(c.routerPID, &AppendsDropped{raftcore.NodeID(node), groups})
}

// Gone notifies the Router that a peer's process has exited. It never blocks.
func (c *Core) Gone(node uint64) {
	c.system.Root.Send(c.routerPID, &PeerProcessExited{raftcore.NodeID(node)})
}

// Leave announces to all nodes that this node is about to stop, so that they transfer no leadership
// to it. It never blocks.
func (c *Core) Leave() { c.system.Root.Send(c.routerPID, announceShutdownMsg{}) }

// Stop stops all actors and waits for them, however long a commit in progress takes (protoactor's
// StopFuture would give up after 10 s). When it returns, every pending request has completed and
// the caller owns the store again. It always returns nil.
func (c *Core) Stop() error {
	c.system.Root.Stop(c.routerPID)
	<-c.actorsStopped
	return nil
}
