package actors

import (
	"cmp"
	"log/slog"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors/recent"
	"github.com/multiraftd/multiraftd/internal/capacity"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/compaction"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/tiering"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
)

// Log is the node's key-value store, which holds the Raft logs and state machines.
type Log = store.KV

// Sender sends messages to other nodes. It may drop messages, and never blocks.
type Sender interface {
	Send(to raftcore.NodeID, env *raftv1.Envelope)
	SendControl(to raftcore.NodeID, c *raftv1.Control)
}

// Machine is a Raft group's state machine. Apply validates each payload of a committed entry,
// updates the in-memory state, adds the writes to b, and returns one outcome per payload. Bounds
// returns the log start offset and the high watermark, or 0, 0 if the state machine has no records.
type Machine interface {
	Apply(at raftcore.Position, e *raftcore.Entry, b *store.Batch) []raftcore.Outcome
	Bounds() (logStart, highWatermark raftcore.Offset)
}

// Default durations, in ticks, that replicas and the Controller share.
const (
	ElectionTicksDefault  = 10
	TicksPerMinuteDefault = 600
)

// Default limits of a replica.
const (
	entryBytesMaxDefault = 8 << 20
	// cacheBytesDefault is the size of each Raft group's cache of recent entries. It equals the
	// size limit of one LogWriter batch. Older entries are read from the store.
	cacheBytesDefault = 16 << 20
)

// ExpirySettings holds cluster-wide defaults. A zero time means that the default is not set.
type ExpirySettings struct {
	ProducerMillis, TransactionalIDMillis int64
	// MayBeStale means that an operator may have raised the times, so nothing should expire by them.
	MayBeStale bool
}

// ReplicaConfig holds the identity, dependencies and limits of a Replica.
type ReplicaConfig struct {
	Group raftcore.GroupID
	Node  raftcore.NodeID
	Start uint64 // counts the node's restarts; part of each proposal's unique ID
	// FirstProposal is the sequence number of the replica's first proposal. A sequence number must
	// not be reused while the node runs. If a replica's actor is spawned again, FirstProposal must
	// therefore exceed every number that the earlier actor used.
	FirstProposal uint64
	// Incarnation is unique for each replica actor that the process spawns. It lets the actor
	// ignore write completions meant for an earlier actor.
	Incarnation uint64

	Log         Log
	OpenMachine func(v store.View, prefix []byte) (Machine, error)
	Writer      *actor.PID // the LogWriter actor
	Sender      Sender
	// Background runs a job that may wait for the disk on another goroutine. It must not block. If it
	// is nil, the caller runs the job itself.
	Background func(job func())
	// Snapshots sends snapshots to other nodes. If it is nil, none can be sent.
	Snapshots SnapshotSender
	Clock     Clock
	// Time returns the wall-clock time derived from the clocks of the given voters. If Time is nil,
	// this node's clock is used, which suits state machines that ignore timestamps.
	Time func(voters []raftcore.NodeID) Time
	// Tracing records spans. The zero value disables tracing.
	Tracing Tracing
	// Vouch reports whether the cluster metadata lists the given replica on the given node.
	// Messages from a listed replica are accepted even if the local Raft configuration does not
	// include that replica. If Vouch is nil, only messages from members are accepted.
	Vouch func(raftcore.ReplicaID, raftcore.NodeID) bool
	// Gone reports whether a node has sent nothing for an election timeout. A leader may quiesce
	// (stop ticking) even if members on such a node lag. The caller must send the replica a
	// NodeReachable message when the node returns. If Gone is nil, a leader quiesces only once all
	// members have caught up.
	Gone func(raftcore.NodeID) bool
	// Leaving reports whether a node is about to stop and should not get leadership. It may be nil.
	Leaving func(raftcore.NodeID) bool
	// Silent reports whether a node has sent nothing recently or refuses connections. Leadership is
	// never transferred to such a node, because the partition would be unavailable until the
	// transfer timed out. It may be nil.
	Silent func(raftcore.NodeID) bool
	// Returned reports whether a node has only recently become reachable again, or is demoted. Such a
	// node is the last choice for a leadership transfer. Returned may be nil.
	Returned func(raftcore.NodeID) bool
	// BestSuccessors returns those of the given voters that the pin or the leader preference favors. It
	// may modify its argument, and may be nil.
	BestSuccessors func(raftcore.GroupID, []raftcore.NodeID) []raftcore.NodeID
	// OnApplied, if set, runs on the replica's goroutine at startup and after entries are applied.
	OnApplied func(Machine)
	// Campaign makes the replica campaign immediately instead of after an election timeout. It is
	// set on the preferred leader of a new Raft group.
	Campaign bool
	// Retention is the partition's retention policy, until a SetRetention message replaces it.
	Retention partition.Retention
	// Tiering is the partition's tiering policy, until a SetRetention message replaces it.
	Tiering tiering.Policy
	// RemoteStorage is the node's remote storage, or nil if it has none.
	RemoteStorage *tiering.Storage
	// IsDiskFilling reports whether Space.NeedsEarlyUpload is true for a peer's disk. It may be nil.
	IsDiskFilling func(raftcore.NodeID) bool
	// DiskRoom returns the least Space.CompactionRoom among the members of a leader's partition. It may be nil.
	DiskRoom func(leader *PublishedStatus) int64
	// Compaction is the partition's compaction policy, until a SetRetention message replaces it.
	// Compact passes a compaction job to the cleaner, the actor that compacts the node's
	// partitions. If Compact is nil, nothing is compacted.
	Compaction compaction.Policy
	Compact    func(*CompactionJob)
	// AskSettings starts a check that Retention and Compaction match the cluster metadata. Its
	// argument is a request ID. If a policy has changed, the replica receives a SetRetention
	// message. It then receives a RetentionSettingsConfirmed message with the same ID. If
	// AskSettings is nil, the policies are assumed to be up to date.
	AskSettings func(requestID uint64)
	// HasShareSubscription reports whether this node's metadata has a share group's subscription.
	// If it is nil, delivery state is never deleted.
	HasShareSubscription func(id uint64) bool
	// Coordinator limits the state of a consumer group coordinator.
	//
	// TopicDeleted reports whether a topic was deleted, so that its committed offsets can be
	// dropped. If TopicDeleted is nil, no consumer group state expires.
	//
	// TopicMissedTo returns the time at which a deleted topic became readable again after it was
	// undeleted. Consumers could not read the topic while it was deleted, so that period does not
	// count toward the expiry of their offsets.
	Coordinator   coordinator.Limits
	TopicDeleted  func(topic uint64) bool
	TopicMissedTo func(topic uint64) int64
	// OffsetRetentionMillis returns how long a consumer group without members keeps its committed
	// offsets. If it is nil, the time is coordinator.OffsetRetentionMillis.
	OffsetRetentionMillis func() int64
	// Expiry returns the cluster's settings for idle state. If it is nil, none is set.
	Expiry func() ExpirySettings
	// Capacity is shared by the node's replicas. If it is nil, the replica's memory is unlimited.
	Capacity *capacity.Node
	// Topics returns the topics that consumer group members may read. If Topics is nil, there are
	// no topics.
	Topics func() coordinator.Topics
	// TransactionCluster sends messages to the other Raft groups that take part in a transaction.
	// If it is nil, transactional requests fail.
	TransactionCluster transaction.Cluster
	Transactions       transaction.Limits
	// Space reports the free disk space. If it is nil, there is always enough.
	Space *Space
	// Backlog reports how long the node's log writes wait for the disk. If it is nil, the wait is
	// assumed to be 0.
	Backlog *Backlog
	// VersionGate holds the highest cluster version that the replica may use in proposals. If VersionGate is nil,
	// the replica uses raftcore.OldestRunningVersion.
	VersionGate *VersionGate

	ElectionTicks int // election timeout; default 10
	EntryBytesMax int // maximum payload bytes merged into one entry; default 8 MiB
	// PayloadBytesMax limits a payload that is alone in its entry. The default is EntryBytesMax.
	PayloadBytesMax int
	CacheBytes      int // size of the cache of recent entries; default 16 MiB
	// CacheBudget limits the combined size of all replicas' caches of recent entries. If it is nil,
	// there is no combined limit.
	CacheBudget *store.CacheBudget
	// RecentBudget limits the applied entries that all replicas keep for consumers. If it is nil, they
	// keep none.
	RecentBudget *recent.Budget
	ChunkBytes   int // size of outgoing snapshot chunks; default 256 KiB
	// GoesQuiet enables quiescence: an idle Raft group stops its heartbeats and election timers.
	GoesQuiet bool
	// TurnMessagesMax limits the number of mailbox messages handled in one iteration of the
	// replica's event loop. It also limits the payloads merged into one entry. The default is 1024.
	// All replicas of a Raft group need the same value, because it affects the maximum entry size.
	TurnMessagesMax int
	// ShortEntriesBytesMax is the size of the largest append that a follower accepts while its disk
	// is nearly full. Entries with only share group commands are exempt. The default is 4 KiB.
	ShortEntriesBytesMax int
	// Raft limits the data in flight between members.
	Raft raftcore.Limits
	// CatchUp is the budget that the node's replicas share for reading entries that are not cached. If
	// it is nil, the replica has its own.
	CatchUp *CatchUpBudget
	// Searches limits the index searches of all replicas on the node. It may be nil.
	Searches *SearchQueue
	// LogRetention limits how many applied entries stay in the Raft log. If LogRetention is zero, the log is
	// truncated only when the state machine deletes records.
	LogRetention   LogRetention
	RetentionTicks int // interval between retention checks; default 100
	MinuteTicks    int // ticks per minute; default 600

	Status   *PublishedStatus // where the replica publishes its Status
	Ticks    *TickCount
	Counters *Counters
	Core     *raftcore.Counters // metrics of the Raft core
	Logger   *slog.Logger
}

func (c ReplicaConfig) withDefaults() ReplicaConfig {
	if c.ElectionTicks == 0 {
		c.ElectionTicks = ElectionTicksDefault
	}
	if c.EntryBytesMax == 0 {
		c.EntryBytesMax = entryBytesMaxDefault
	}
	c.PayloadBytesMax = max(c.PayloadBytesMax, c.EntryBytesMax)
	if c.CacheBytes == 0 {
		c.CacheBytes = cacheBytesDefault
	}
	if c.ChunkBytes == 0 {
		c.ChunkBytes = snapshotChunkBytesDefault
	}
	if c.RetentionTicks == 0 {
		c.RetentionTicks = retentionCheckTicksDefault
	}
	if c.CatchUp == nil {
		c.CatchUp = new(CatchUpBudget)
	}

	if c.Expiry == nil {
		c.Expiry = func() ExpirySettings { return ExpirySettings{} }
	}
	if c.Capacity == nil {
		c.Capacity = new(capacity.Node)
	}

	c.TurnMessagesMax = cmp.Or(c.TurnMessagesMax, messagesPerIterationMax)
	c.ShortEntriesBytesMax = cmp.Or(c.ShortEntriesBytesMax, lowDiskAppendBytesMax)
	c.MinuteTicks = cmp.Or(c.MinuteTicks, TicksPerMinuteDefault)
	return c
}
