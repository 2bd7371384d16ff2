package node

import (
	"cmp"
	"log/slog"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/actors/recent"
	"github.com/multiraftd/multiraftd/node/internal/workers"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// Parts holds the dependencies of a node's actors. The actors access time, randomness, disk and
// network only through Parts, so the simulator can run the same actors deterministically.
type Parts struct {
	// KV is the key-value store that holds the node's data.
	KV store.KV
	// Sender sends messages to other nodes.
	Sender dispatch.Sender
	// Snapshots sends snapshots to other nodes.
	Snapshots actors.SnapshotSender
	// Clock provides the current time.
	Clock actors.Clock
	// Tracing records spans. The zero value disables tracing.
	Tracing actors.Tracing
	// Space reports how full the disk is. If Space is nil, the disk is never considered full.
	Space *actors.Space
	// Dispatcher is the default dispatcher for all actors. Partitions, if set, replaces it for the
	// partition replicas. Disk, if set, replaces it for the actor that writes the Raft log, so a
	// slow Disk dispatcher simulates a slow disk.
	Dispatcher, Partitions, Disk actor.Dispatcher
	// Background runs the reads that may wait for the disk. See [actors.ReplicaConfig].
	Background func(job func())
	// Raise is called before the node starts to use a new cluster version (the version of the
	// storage and replication formats). It must prevent older builds, which do not support that
	// version, from opening the node's data or connecting as peers. Raise may be nil.
	Raise func(raftcore.Version) error
	// OnFailure is called once, when a storage failure makes the node stop acknowledging writes.
	OnFailure func(error)
	// Logger receives the log messages of all actors.
	Logger *slog.Logger

	// Controller configures the controller, which places replicas and balances leaders.
	Controller actors.ControllerConfig
	// MetadataLogRetention limits how much of the log of the metadata Raft group is retained. See
	// [dispatch.Config].
	MetadataLogRetention actors.LogRetention
	// ChunkBytes is the size of a snapshot chunk. See [actors.ReplicaConfig].
	ChunkBytes int
	// CacheBytes is the size of each replica's entry cache, EntryBytesMax is the maximum size of a
	// Raft entry, and RetentionTicks is the interval between retention checks. Zero selects the
	// default. See [actors.ReplicaConfig].
	CacheBytes, EntryBytesMax, RetentionTicks int
	// CacheBudget and RecentBudget are shared by all replicas. See [actors.ReplicaConfig].
	CacheBudget  *store.CacheBudget
	RecentBudget *recent.Budget
	// CommitBytesMax limits the size of one batch of Raft log entries that is written to KV. See
	// [actors.LogWriterConfig].
	CommitBytesMax int
	// Adjust, if set, can modify the configuration before any actor starts. The simulator uses it
	// to lower limits. It can then reach states that a real node reaches only with large entries or
	// many Raft groups.
	Adjust func(*dispatch.Config)

	// ActorCounters, CoreCounters and RouterCounters collect the metrics of the actors, the Raft
	// core and the router.
	ActorCounters  *actors.Counters
	CoreCounters   *raftcore.Counters
	RouterCounters *dispatch.Counters
}

// Assemble starts the actors for the given node on the data in p.KV, with the same default limits
// as [Start]. Unlike Start, it opens no listeners and sends no clock ticks.
func Assemble(self store.Node, p Parts) *dispatch.Core {
	cfg := p.routerConfig(self)
	if p.Adjust != nil {
		p.Adjust(&cfg)
	}
	return dispatch.StartCore(cfg)
}

// routerConfig returns the configuration that real and simulated nodes share.
func (p Parts) routerConfig(self store.Node) dispatch.Config {
	props := []actor.PropsOption{actor.WithDispatcher(p.Dispatcher)}
	var partitions, disk []actor.PropsOption
	if p.Partitions != nil {
		partitions = append(partitions, actor.WithDispatcher(p.Partitions))
	}
	if p.Disk != nil {
		disk = append(disk, actor.WithDispatcher(p.Disk))
	}

	p.Controller.Cluster = self.Cluster
	return dispatch.Config{
		Replica: actors.ReplicaConfig{
			Node:            self.NodeID,
			Start:           self.Start,
			Log:             p.KV,
			Clock:           p.Clock,
			Snapshots:       p.Snapshots,
			Background:      p.Background,
			Space:           p.Space,
			Tracing:         p.Tracing,
			ElectionTicks:   ticksPerElectionTimeout,
			GoesQuiet:       true,
			MinuteTicks:     p.Controller.MinuteTicks,
			EntryBytesMax:   cmp.Or(p.EntryBytesMax, entryBytesMax),
			PayloadBytesMax: cmp.Or(p.EntryBytesMax, recordbatch.LargeBatchBytesMax),
			Raft:            raftcore.Limits{UncommittedBytesMax: uncommittedBytesMax},
			CacheBytes:      p.CacheBytes,
			CacheBudget:     p.CacheBudget,
			RecentBudget:    p.RecentBudget,
			ChunkBytes:      p.ChunkBytes,
			RetentionTicks:  p.RetentionTicks,
			Counters:        p.ActorCounters,
			Core:            p.CoreCounters,
			Logger:          p.Logger,
			VersionGate:     actors.NewVersionGate(self.Version(), p.Raise),
		},
		Sender:   p.Sender,
		Tables:   dispatch.NewTables(),
		Counters: p.RouterCounters,
		Writer: actors.LogWriterConfig{
			OnFailure:      p.OnFailure,
			CommitBytesMax: p.CommitBytesMax,
			Counters:       p.ActorCounters,
		},
		Props:                props,
		PartitionProps:       partitions,
		WriterProps:          disk,
		MetadataLogRetention: p.MetadataLogRetention,
		Controller:           p.Controller,
		KnownSince:           self.Known.Since,
		InformedMax:          aclStalenessMax,
	}
}

// ElectionTicks is the number of clock ticks in one election timeout.
const ElectionTicks = ticksPerElectionTimeout

// routerConfig adds the settings of a real node to the shared configuration.
func (n *Node) routerConfig() dispatch.Config {
	c := n.actorDependencies().routerConfig(n.self)
	c.Replica.Coordinator.SessionMillis = n.cfg.ConsumerSessionTimeout.Milliseconds()
	c.Replica.Coordinator.GatherMillis = n.cfg.initialRebalanceDelayMillis()
	c.Replica.RemoteStorage = n.remoteStorage
	c.MayFinalize = n.mayFinalize
	c.MessageLosses = func() uint64 { return countMessageLosses(n.peerTransport.Counters()) }
	c.PeerDelays = n.peerDelays
	c.Controller.SlowRoundTripMillis = uint32(n.cfg.slowRoundTrip().Milliseconds())
	c.TakeControlLoss = n.peerTransport.TakeControlLoss
	c.Partitions.ExpiryMillis = n.cfg.ProducerExpiry.Milliseconds()
	c.Cleaner.BytesPerSecond = int64(n.cfg.CompactionBytesPerSecond)
	c.Cleaner.ChangedBytesPerSecond = &n.reloadedCompactionRate
	c.Cleaner.KeyMapBytes = n.memoryBudget.compactionKeyMapBytes
	return c
}

func (n *Node) actorDependencies() Parts {
	run := n.cfg.Dispatcher
	partitions := n.cfg.Dispatcher
	disk := n.cfg.Dispatcher
	if run == nil {
		run = &n.actorGoroutines
		partitions = workers.NewPool(&n.actorGoroutines)
		disk = workers.YieldingDispatcher{GoroutineCache: &n.actorGoroutines}
	}

	return Parts{
		KV:                   n.kv,
		Sender:               transportSender{n.peerTransport},
		Snapshots:            transportSender{n.peerTransport},
		Space:                &n.diskSpace,
		MetadataLogRetention: n.cfg.metadataLogRetention,
		Clock:                n.clock,
		Dispatcher:           run,
		Partitions:           partitions,
		Disk:                 disk,
		Background:           n.backgroundReads.Go,
		OnFailure:            n.onStoreFailure,
		Raise:                n.raiseClusterVersion,
		Logger:               n.cfg.Logger,
		Tracing: actors.Tracing{Tracer: n.tracer, Carrier: transportSender{n.peerTransport},
			Seed: n.self.Cluster},
		Controller: actors.ControllerConfig{
			ReplaceAfterTicks:   n.durationToTicks(max(0, n.cfg.ReplaceAfter)),
			RebalanceAfterTicks: n.durationToTicks(n.cfg.RebalanceAfter),
			MinuteTicks:         n.durationToTicks(time.Minute),
			InKubernetes:        n.cfg.InKubernetes,
		},
		CacheBytes:     n.memoryBudget.partitionEntryCacheBytes,
		CacheBudget:    n.entryCache,
		RecentBudget:   n.recentRecords,
		CommitBytesMax: n.memoryBudget.memtableBytes / writeBatchesPerMemtable,
		RetentionTicks: n.cfg.retentionCheckTicks,
		ActorCounters:  &n.counters.actors,
		CoreCounters:   &n.counters.raftCore,
		RouterCounters: &n.counters.router,
	}
}

// uncommittedBytesMax lets Raft accept a large entry beside all the others that the broker admits.
const uncommittedBytesMax = 2 * raftcore.LargeEntryBytesMax
