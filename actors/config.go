package actors

import (
	"cmp"
	"log/slog"

	"github.com/asynkron/protoactor-go/actor"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// Log is the disk as the actors see it.
type Log = store.KV

// Sender takes messages for other nodes. It promises nothing: it may drop, and never blocks.
type Sender interface {
	Send(to raftcore.NodeID, env *raftv1.Envelope)
	SendControl(to raftcore.NodeID, c *raftv1.Control)
}

// Machine is a group's state machine. Apply judges every payload of a committed entry, moves the state in
// memory at once, adds what must be stored to b, and returns one outcome per payload. Bounds are the log
// start and the high watermark; 0, 0 where there are no records.
type Machine interface {
	Apply(at raftcore.Position, e *raftcore.Entry, b *store.Batch) []raftcore.Outcome
	Bounds() (logStart, highWatermark raftcore.Offset)
}

// Default durations, in ticks, that replicas and the Controller share.
const (
	ElectionTicksDefault = 10
	MinuteTicksDefault   = 600
)

// Default limits of a replica.
const (
	entryBytesMaxDefault = 8 << 20
	cacheBytesDefault    = 16 << 20 // per group, as much as one commit; what a follower needs beyond it comes from the store
)

// ReplicaConfig says what a Replica is and what it works with.
type ReplicaConfig struct {
	Group raftcore.GroupID
	Node  raftcore.NodeID
	Start uint64 // the node's start number: with the replica id the origin of its proposals
	// FirstProposal is the number of the replica's first proposal. Within a start of its node none comes twice, so one that is started again
	// there begins above all that it has made.
	FirstProposal uint64
	Incarnation   uint64 // distinct for every spawn in a process: late storage responses are told by it

	Log         Log
	OpenMachine func(v store.View, prefix []byte) (Machine, error)
	Writer      *actor.PID
	Sender      Sender
	// Snapshots takes snapshots for other nodes; nil = none can be sent.
	Snapshots SnapshotSender
	Clock     Clock
	// Time tells a leader how late it is by the clocks of these nodes, which are the voters of its group. nil = the node's
	// own clock counts, as it does where the machine makes nothing of an entry's time.
	Time func(voters []raftcore.NodeID) Time
	// Tracing observes; its zero value does not.
	Tracing Tracing
	// Vouch says whether a replica of this group may speak for that node though the group's own membership
	// does not tell (rule 16). nil = the membership alone.
	Vouch func(raftcore.ReplicaID, raftcore.NodeID) bool
	// Gone says that nothing was heard of a node for an election timeout; a NodeBack follows when something is. nil =
	// nobody knows: a leader waits for every member before it goes quiet.
	Gone func(raftcore.NodeID) bool
	// Leaving says that a node is about to stop: leadership is better handed to another one. nil = none is.
	Leaving func(raftcore.NodeID) bool
	// Silent says that nothing has come from a node lately, or that its port refuses: no leadership is handed to it, since the
	// partition would stand still until that has taken too long. nil = none is.
	Silent func(raftcore.NodeID) bool
	// Returned says that a node has only just come back: leadership is better handed to another one. nil = none has.
	Returned func(raftcore.NodeID) bool
	// OnApplied runs in the replica's turn after entries were applied, and once at the start. nil = nothing.
	OnApplied func(Machine)
	// Campaign makes the replica campaign at once instead of waiting for an election timeout; set on the
	// preferred leader of a new group.
	Campaign bool
	// Retention of a partition's records, until a Retain says otherwise.
	Retention partition.Retention
	// AskSettings asks whether Retention is the latest. Settings with the same number answers it, after the Retain that it
	// may take. nil = it always is.
	AskSettings func(question uint64)
	// Coordinator bounds what a coordinator of consumer groups keeps. TopicDeleted says that there was a topic of that id: what
	// groups have committed for it goes. nil = nothing expires. TopicMissedTo says until when nobody could read a topic, since it was
	// deleted and had not been taken back: for that time no group is blamed.
	Coordinator   coordinator.Limits
	TopicDeleted  func(topic uint64) bool
	TopicMissedTo func(topic uint64) int64
	// Topics tells a coordinator what members of consumer groups may read; nil = nothing.
	Topics func() coordinator.Topics
	// Space of the disk; nil = always enough.
	Space *Space
	// Backlog tells how far the node is behind; nil = it never is.
	Backlog *Backlog
	// Gate says which version the replica may propose; nil = Version2.
	Gate *Gate

	ElectionTicks int // 0 = 10
	EntryBytesMax int // most bytes of payloads merged into one entry; 0 = 8 MiB
	CacheBytes    int // of recent entries kept in memory; 0 = 16 MiB
	// Recent bounds what the replicas of a node keep of them together; nil = nothing does.
	Recent     *store.Recent
	ChunkBytes int // of a snapshot that is sent; 0 = 256 KiB
	// GoesQuiet lets the group take no ticks while nothing is under way in it.
	GoesQuiet bool
	// TurnMessagesMax bounds how many messages are handled before a flush, and payloads in one entry; 0 = 1024. All
	// replicas of a group need the same: it is part of how large an entry may be.
	TurnMessagesMax int
	// ShortEntriesBytesMax bounds the entries of one append that is taken while the disk is nearly full; 0 = 4 KiB.
	ShortEntriesBytesMax int
	// Raft bounds what is under way between the members.
	Raft raftcore.Limits
	// Keep makes the replica truncate its log by itself, as far as what is applied is more than this. Zero: only
	// the machine truncates it.
	Keep           Keep
	RetentionTicks int // between two looks at what a leader's records are kept for; 0 = 100
	MinuteTicks    int // 0 = 600

	Board    *Board
	Ticks    *TickCount
	Counters *Counters
	Core     *raftcore.Counters
	Logger   *slog.Logger
}

func (c ReplicaConfig) withDefaults() ReplicaConfig {
	if c.ElectionTicks == 0 {
		c.ElectionTicks = ElectionTicksDefault
	}
	if c.EntryBytesMax == 0 {
		c.EntryBytesMax = entryBytesMaxDefault
	}
	if c.CacheBytes == 0 {
		c.CacheBytes = cacheBytesDefault
	}
	if c.ChunkBytes == 0 {
		c.ChunkBytes = snapshotChunkBytes
	}
	if c.RetentionTicks == 0 {
		c.RetentionTicks = retentionTicksDefault
	}
	c.TurnMessagesMax = cmp.Or(c.TurnMessagesMax, turnMessagesMax)
	c.ShortEntriesBytesMax = cmp.Or(c.ShortEntriesBytesMax, shortEntriesBytesMax)
	c.MinuteTicks = cmp.Or(c.MinuteTicks, MinuteTicksDefault)
	return c
}
