package raftcore

import (
	"cmp"
	"errors"
	"fmt"
	"maps"

	"go.etcd.io/raft/v3"
)

// Default limits of one Raft group. Config can override them. Limits that apply to a whole node are
// enforced by package router.
const (
	entryBytesMax       = 8 << 20  // size of one proposed entry
	appendBytesMax      = 1 << 20  // bytes per append message; a larger entry is sent alone
	appendsInFlightMax  = 256      // unacknowledged append messages per peer
	inFlightBytesMax    = 32 << 20 // bytes of unacknowledged entries per peer
	uncommittedBytesMax = 32 << 20 // bytes of uncommitted entries; further proposals are dropped
	applyingBytesMax    = 16 << 20 // bytes of entries returned in Effects.StorageApply but not yet applied
	electionTicksMin    = 10       // shortest election timeout; one tick is one heartbeat interval
)

// An entry with more than OrdinaryEntryBytesMax is large. It holds one record batch, and has
// queues and memory budgets of its own, so that others do not wait for it.
const (
	OrdinaryEntryBytesMax = 9 << 20
	LargeEntryBytesMax    = 65 << 20
)

// Limits and special values that are used to validate Raft messages from peers (see validate.go).
const (
	termIncreaseMax = 1 << 32 // how far a message's term may exceed the local term
	// indexMax is the highest log index accepted from a peer. It prevents arithmetic overflow.
	indexMax = 1 << 62
	// termMax is the highest term accepted from a peer. Without it, a peer could raise the term
	// repeatedly until it reached the largest uint64, where a campaign panics.
	termMax              = 1 << 62
	entriesPerMessageMax = 1 << 16 // entries per message
	// readIndexContextBytes is the size of a heartbeat's Context field. etcd/raft puts a counter
	// there to match heartbeat responses to ReadIndex requests.
	readIndexContextBytes = 8
	// votersMax limits each of the two voter sets (incoming and outgoing) in a snapshot's
	// membership.
	votersMax = 64
	// replicasMax limits the voters and learners in a snapshot's membership. It must exceed the
	// limit of 1000 nodes (metadata.NodesMax), because every node is a member of the metadata Raft
	// group.
	replicasMax             = 2048
	campaignTransferContext = "CampaignTransfer"
	noReplica               = ReplicaID(raft.None)
	localAppendThreadID     = ReplicaID(raft.LocalAppendThread)
	localApplyThreadID      = ReplicaID(raft.LocalApplyThread)
)

// Config configures one replica. A limit of zero selects its default.
type Config struct {
	// Group and SelfID identify the replica. Both are required.
	Group  GroupID
	SelfID ReplicaID
	// Storage is the replica's Raft log, and is required. The caller must add each
	// Effects.StorageAppend to it before the next call on the Core, even if the write is not synced
	// yet.
	Storage raft.Storage
	// AppliedIndex is the last log index applied to the state machine. The Core delivers only later
	// entries for applying.
	AppliedIndex Index
	// ElectionTicks is the election timeout in ticks; the actual timeout is randomized to up to
	// twice this value. It must be at least 10. A leader sends a heartbeat on every tick.
	ElectionTicks int
	// Members maps each replica of the Raft group, including learners, to its node. It may be empty
	// only for a new replica that has applied nothing and is waiting for a snapshot.
	Members map[ReplicaID]NodeID
	// MembershipTargetID identifies the desired membership (TargetMembership.ID) that the Raft
	// group has most recently acted on. Pass the last persisted result of Core.MembershipTargetID.
	MembershipTargetID uint64
	// IsReplicaInMetadata reports whether the cluster metadata lists r as a replica of this Raft
	// group on node n. It is called only for requests from replicas that are not in Members, such
	// as a leader that joined while this replica was down. If IsReplicaInMetadata is nil, those
	// requests are rejected.
	IsReplicaInMetadata func(r ReplicaID, n NodeID) bool
	// IsSnapshotReceived reports whether the data of the snapshot at position p has been received
	// and is ready to be installed. The Core rejects the snapshot message if IsSnapshotReceived is
	// nil or returns false (invariant 14 in docs/internals/invariants.md).
	IsSnapshotReceived func(p Position) bool
	// Counters collects message validation metrics. It is optional, and any number of Cores may
	// share it.
	Counters *Counters
	// EntryBytesMax limits the size of a proposed or received entry. The default is 8 MiB.
	EntryBytesMax int
	Limits
}

// Limits holds the flow control limits of one replica. Zero selects the default. All replicas of a
// Raft group must use the same AppendBytesMax, because a replica rejects messages larger than it
// would send itself.
type Limits struct {
	// AppendBytesMax limits the entries in one append message; a larger entry is sent alone. The
	// default is 1 MiB.
	AppendBytesMax uint64
	// AppendsInFlightMax and InFlightBytesMax limit the unacknowledged appends to one peer. The
	// defaults are 256 messages and 32 MiB. InFlightBytesMax must be at least AppendBytesMax.
	// Higher values suit high-latency links, but more must be resent when a connection breaks.
	AppendsInFlightMax int
	InFlightBytesMax   uint64
	// UncommittedBytesMax limits the entries that are proposed but not committed. The default is 32
	// MiB. Higher values absorb longer disk stalls.
	UncommittedBytesMax uint64
	// ApplyingBytesMax limits the entries that are emitted in Effects.StorageApply but not yet
	// acknowledged as applied. The default is 16 MiB.
	ApplyingBytesMax uint64
}

func (l Limits) withDefaults() Limits {
	return Limits{
		AppendBytesMax:      cmp.Or(l.AppendBytesMax, appendBytesMax),
		AppendsInFlightMax:  cmp.Or(l.AppendsInFlightMax, appendsInFlightMax),
		InFlightBytesMax:    cmp.Or(l.InFlightBytesMax, inFlightBytesMax),
		UncommittedBytesMax: cmp.Or(l.UncommittedBytesMax, uncommittedBytesMax),
		ApplyingBytesMax:    cmp.Or(l.ApplyingBytesMax, applyingBytesMax),
	}
}

// messageBytesMax returns the limit on the total size of the entries in one peer message. A message
// holds either several entries within AppendBytesMax, or a single entry within EntryBytesMax.
func (c *Config) messageBytesMax() int { return max(c.EntryBytesMax, int(c.AppendBytesMax)) }

// Validate checks c and returns all problems, each wrapping ErrInvalidConfig.
func (c *Config) Validate() error {
	var faults []error
	fault := func(bad bool, what string) {
		if bad {
			faults = append(faults, fmt.Errorf("%w: %s", ErrInvalidConfig, what))
		}
	}

	fault(c.Group == 0, "the Raft group ID is not set")
	fault(isReservedID(c.SelfID), "the replica id is not set or is a reserved value")
	fault(c.Storage == nil, "the Raft log storage is not set")
	fault(c.ElectionTicks < electionTicksMin, "the election timeout must be at least 10 heartbeat intervals")
	fault(len(c.Members) == 0 && c.AppliedIndex != 0,
		"the replica has applied entries, but the list of Raft group members is empty")
	fault(c.EntryBytesMax < 0, "the maximum entry size must not be negative")

	l := c.Limits.withDefaults()
	fault(l.InFlightBytesMax < l.AppendBytesMax, "the limit on unacknowledged bytes (InFlightBytesMax) must be at "+
		"least the size limit of one append message (AppendBytesMax)")
	return errors.Join(faults...)
}

func (c *Config) withDefaults() Config {
	out := *c
	out.Members = maps.Clone(c.Members)
	out.EntryBytesMax = cmp.Or(c.EntryBytesMax, entryBytesMax)
	out.Limits = c.Limits.withDefaults()
	if c.Counters == nil {
		out.Counters = new(Counters)
	}
	return out
}

func (c *Config) raftConfig() *raft.Config {
	return &raft.Config{
		ID:                        uint64(c.SelfID),
		ElectionTick:              c.ElectionTicks,
		HeartbeatTick:             1,
		Storage:                   c.Storage,
		Applied:                   uint64(c.AppliedIndex),
		AsyncStorageWrites:        true,
		MaxSizePerMsg:             c.AppendBytesMax,
		MaxCommittedSizePerReady:  c.ApplyingBytesMax,
		MaxUncommittedEntriesSize: c.UncommittedBytesMax,
		MaxInflightMsgs:           c.AppendsInFlightMax,
		MaxInflightBytes:          c.InFlightBytesMax,
		CheckQuorum:               true,
		PreVote:                   true,
		ReadOnlyOption:            raft.ReadOnlySafe,
		Logger:                    discardLogger{},
		DisableProposalForwarding: true,
		StepDownOnRemoval:         true,
	}
}

// isReservedID reports whether r is zero or the ID of one of etcd/raft's local storage threads.
func isReservedID(r ReplicaID) bool {
	return r == noReplica || r == localAppendThreadID || r == localApplyThreadID
}

// discardLogger drops etcd/raft's log output. Its Fatal and Panic methods still panic, and the code
// that runs the Core must recover from that.
type discardLogger struct{}

func (discardLogger) Debug(...any)            {}
func (discardLogger) Debugf(string, ...any)   {}
func (discardLogger) Info(...any)             {}
func (discardLogger) Infof(string, ...any)    {}
func (discardLogger) Warning(...any)          {}
func (discardLogger) Warningf(string, ...any) {}
func (discardLogger) Error(...any)            {}
func (discardLogger) Errorf(string, ...any)   {}
func (discardLogger) Fatal(v ...any)          { panic(fmt.Sprint(v...)) }

func (discardLogger) Fatalf(f string, v ...any) {
	panic(fmt.Sprintf(f, v...))
}

func (discardLogger) Panic(v ...any) { panic(fmt.Sprint(v...)) }

func (discardLogger) Panicf(f string, v ...any) {
	panic(fmt.Sprintf(f, v...))
}
