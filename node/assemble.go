package node

import (
	"cmp"
	"log/slog"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// Parts are what the actors of a node work with. Time, randomness, disk and network come in here and nowhere
// else: with a queue for a dispatcher the same actors run in the simulator.
type Parts struct {
	KV     store.KV
	Sender dispatch.Sender
	// Snapshots sends snapshots to other nodes.
	Snapshots actors.SnapshotSender
	Clock     actors.Clock
	// Tracing observes; its zero value does not.
	Tracing actors.Tracing
	// Space says how full the disk is; nil = not full.
	Space *actors.Space
	// Dispatcher runs all actors, but for those that have one of their own, if it is set: Partitions the replicas of
	// partitions, Disk the LogWriter. A slow dispatcher is a slow disk.
	Dispatcher, Partitions, Disk actor.Dispatcher
	// Raise keeps builds that do not know a version out of the store and off the connections; nil = there are none.
	Raise func(raftcore.Version) error
	// OnFailure is told, once, that nothing will be acknowledged any more.
	OnFailure func(error)
	Logger    *slog.Logger

	// Controller says how the cluster is kept: dispatch.Config's.
	Controller actors.ControllerConfig
	// MetadataKeep is dispatch.Config's.
	MetadataKeep actors.Keep
	// ChunkBytes is actors.ReplicaConfig's.
	ChunkBytes int
	// CacheBytes, EntryBytesMax and RetentionTicks are those of actors.ReplicaConfig; 0 = what every node has.
	CacheBytes, EntryBytesMax, RetentionTicks int
	// Recent is actors.ReplicaConfig's.
	Recent *store.Recent
	// CommitBytesMax is actors.LogWriterConfig's.
	CommitBytesMax int
	// Adjust changes what every node has, before anything starts; nil = nothing. Small limits take the simulator to where
	// only large entries and many groups lead a real node.
	Adjust func(*dispatch.Config)

	ActorCounters  *actors.Counters
	CoreCounters   *raftcore.Counters
	RouterCounters *dispatch.Counters
}

// Assemble starts the actors of node self over what its store holds, with the limits that every node has.
func Assemble(self store.Node, p Parts) *dispatch.Core {
	props := []actor.PropsOption{actor.WithDispatcher(p.Dispatcher)}
	var partitions, disk []actor.PropsOption
	if p.Partitions != nil {
		partitions = append(partitions, actor.WithDispatcher(p.Partitions))
	}
	if p.Disk != nil {
		disk = append(disk, actor.WithDispatcher(p.Disk))
	}
	p.Controller.Cluster = self.Cluster
	cfg := dispatch.Config{
		Replica: actors.ReplicaConfig{
			Node: self.NodeID, Start: self.Start, Log: p.KV, Clock: p.Clock, Snapshots: p.Snapshots, Space: p.Space, Tracing: p.Tracing,
			ElectionTicks: electionTicks, GoesQuiet: true, MinuteTicks: p.Controller.MinuteTicks, EntryBytesMax: cmp.Or(p.EntryBytesMax, entryBytesMax), CacheBytes: p.CacheBytes, Recent: p.Recent, ChunkBytes: p.ChunkBytes, RetentionTicks: p.RetentionTicks,
			Counters: p.ActorCounters, Core: p.CoreCounters, Logger: p.Logger, Gate: actors.NewGate(self.Version(), p.Raise),
		},
		Sender: p.Sender, Tables: dispatch.NewTables(), Counters: p.RouterCounters,
		Writer: actors.LogWriterConfig{OnFailure: p.OnFailure, CommitBytesMax: p.CommitBytesMax, Counters: p.ActorCounters},
		Props:  props, PartitionProps: partitions, WriterProps: disk, MetadataKeep: p.MetadataKeep, Controller: p.Controller,
		KnownSince: self.Known.Since, InformedMax: informedMax,
	}
	if p.Adjust != nil {
		p.Adjust(&cfg)
	}
	return dispatch.StartCore(cfg)
}

// ElectionTicks is how many ticks of a node's clock make an election timeout.
const ElectionTicks = electionTicks

func (n *Node) parts() Parts {
	run, partitions, disk := n.cfg.Dispatcher, n.cfg.Dispatcher, n.cfg.Dispatcher
	if run == nil {
		run, partitions, disk = &n.hands, newCrew(&n.hands), after{&n.hands}
	}
	return Parts{
		KV: n.kv, Sender: sender{n.peers}, Snapshots: sender{n.peers}, Space: &n.space, MetadataKeep: n.cfg.metadataKeep, Clock: wallClock{}, Dispatcher: run, Partitions: partitions, Disk: disk,
		OnFailure: n.storeFailed, Raise: n.raise, Logger: n.cfg.Logger, Tracing: actors.Tracing{Tracer: n.tracer, Carrier: sender{n.peers}, Seed: n.self.Cluster},
		Controller: actors.ControllerConfig{ReplaceAfterTicks: n.ticks(max(0, n.cfg.ReplaceAfter)), MinuteTicks: n.ticks(time.Minute), RaiseAfter: raiseAfter},
		CacheBytes: n.budget.entries, Recent: n.recent, CommitBytesMax: n.budget.memtable / commitShare, RetentionTicks: n.cfg.retentionTicks,
		Adjust: func(c *dispatch.Config) {
			c.Replica.Coordinator.SessionMillis = n.cfg.ConsumerSessionTimeout.Milliseconds()
		},
		ActorCounters: &n.counters.actors, CoreCounters: &n.counters.core, RouterCounters: &n.counters.router,
	}
}
