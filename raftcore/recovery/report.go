package recovery

import (
	"fmt"

	"github.com/multiraftd/multiraftd/raftcore"
)

// Report summarizes one surviving node's store as input for BuildPlan.
type Report struct {
	FormatVersion  int             `json:"format"`
	ClusterID      string          `json:"cluster"`
	Node           raftcore.NodeID `json:"node"`
	StoreID        string          `json:"store"`
	NodeStartCount uint64          `json:"start"` // number of times the node has started
	RecoveryNumber RecoveryNumber  `json:"recovery,omitempty"`
	Replicas       []Replica       `json:"replicas"` // sorted by Raft group ID
	// CorruptReplicas lists the node's corrupt replicas, which must never run again.
	CorruptReplicas []Replica `json:"damaged,omitempty"`
	// Metadata is this node's copy of the cluster metadata, or nil if it never had one.
	Metadata *Metadata `json:"metadata,omitempty"`
	// ConsumerOffsets lists the committed consumer offsets that the recovery may have to reset,
	// because they may be beyond the end of their partition's surviving log. It omits an offset if
	// this node's replica of the partition has committed records up to that offset.
	ConsumerOffsets []CommittedOffset `json:"positions,omitempty"`
	// BuildVersion is the highest cluster version that the report's writer supports.
	BuildVersion raftcore.Version   `json:"build_version,omitempty"`
	Transactions *TransactionReport `json:"transactions,omitempty"`
	// HasLostTail is true if the store's most recent fsynced writes are missing.
	HasLostTail bool `json:"lost_tail,omitempty"`
	// UndoneCount is the number of later recoveries that the node has run with, and that were undone.
	UndoneCount uint64        `json:"undone,omitempty"`
	Deleted     DeletedTopics `json:"deleted,omitzero"`
}

// DeletedTopics describes the topics that can still be undeleted.
type DeletedTopics struct {
	Partitions      []Partition       `json:"partitions,omitempty"`
	ConsumerOffsets []CommittedOffset `json:"consumer_offsets,omitempty"`
}

// SetLostWrites sets HasLostTail and UndoneCount, which BuildReport cannot read from the store.
func (r *Report) SetLostWrites(hasLostTail bool, undoneCount uint64) {
	r.HasLostTail, r.UndoneCount = hasLostTail, undoneCount
	if r.hasLostWrites() {
		r.FormatVersion = lostWritesFormatVersion
	}
}

func (r *Report) hasLostWrites() bool { return r.HasLostTail || r.UndoneCount > 0 }

// hashedFields returns the part of r that determines the recovery number. It must not change, because
// the nodes of one recovery can run two releases.
func (r Report) hashedFields() Report {
	r.BuildVersion, r.Transactions, r.Deleted, r.UndoneCount = 0, nil, DeletedTopics{}, 0
	return r
}

const (
	reportFormatVersion = 1
	// lostWritesFormatVersion makes earlier releases refuse a report from which they would build another plan.
	lostWritesFormatVersion = 2
)

// Replica describes one surviving replica of a Raft group.
type Replica struct {
	Group     raftcore.GroupID   `json:"group"`
	ReplicaID raftcore.ReplicaID `json:"replica"`
	Term      uint64             `json:"term"`      // current term
	LastIndex raftcore.Index     `json:"last"`      // index of the last log entry
	LastTerm  uint64             `json:"last_term"` // term of the last log entry
	// VoterSets lists every set of voters that may be in effect. There are several during a
	// membership change.
	VoterSets [][]raftcore.ReplicaID `json:"voters"`
	// Records below CommittedEndOffset are known to be committed.
	CommittedEndOffset raftcore.Offset `json:"sure"`
	EndOffset          raftcore.Offset `json:"end"` // offset after the last record in the log
	// These two fields are set only for a replica of a coordinator. TransactionalIDCount is the
	// number of transactional IDs that it stores. TransactionParticipants lists, in ascending
	// order, the Raft groups that take part in its open transactions.
	TransactionalIDCount    int                `json:"transactional_ids,omitempty"`
	TransactionParticipants []raftcore.GroupID `json:"transaction_participants,omitempty"`
}

// hasNewerLogThan reports whether the log of r is more up to date than the log of o.
func (r *Replica) hasNewerLogThan(o *Replica) bool {
	return r.LastTerm > o.LastTerm || r.LastTerm == o.LastTerm && r.LastIndex > o.LastIndex
}

// Metadata lists the nodes and partitions of a cluster.
type Metadata struct {
	Nodes []Node `json:"nodes"`
	// Partitions is sorted by Raft group ID and includes the consumer group coordinators.
	Partitions []Partition `json:"partitions"`
}

// Node is a cluster member and its last known addresses.
type Node struct {
	ID         raftcore.NodeID `json:"id"`
	PeerAddr   string          `json:"peer"`
	ClientAddr string          `json:"client"`
}

// Partition identifies the Raft group of a topic partition or a consumer group coordinator.
type Partition struct {
	Group          raftcore.GroupID `json:"group"`
	TopicID        uint64           `json:"topic,omitempty"` // 0 for a consumer group coordinator
	TopicName      string           `json:"name"`
	PartitionIndex uint32           `json:"number"`
	// FirstOffset is the offset at which the partition began when it was created.
	FirstOffset raftcore.Offset `json:"begin,omitempty"`
	// AssignedReplicas lists the replicas that the metadata assigns to the Raft group, except those
	// that are about to be deleted or replaced.
	AssignedReplicas []raftcore.ReplicaID `json:"placed"`
	NextReplicaID    raftcore.ReplicaID   `json:"next_replica"`
	// IsFollowing is true if the partition belongs to a mirror that has not been promoted.
	IsFollowing bool `json:"following,omitempty"`
	// IsDeleted is true if the topic is deleted, and can still be undeleted.
	IsDeleted bool `json:"deleted,omitempty"`
}

// String returns a human-readable name for the Raft group.
func (p *Partition) String() string {
	switch {
	case p.Group == raftcore.MetadataGroup:
		return "the metadata"
	case p.TopicID == 0:
		return fmt.Sprintf("consumer group coordinator %d", p.PartitionIndex)
	case p.IsDeleted:
		return fmt.Sprintf("deleted topic %s partition %d", p.TopicName, p.PartitionIndex)
	}
	return fmt.Sprintf("topic %s partition %d", p.TopicName, p.PartitionIndex)
}

// CommittedOffset is a consumer group's committed offset in one partition.
type CommittedOffset struct {
	CoordinatorRaftGroup raftcore.GroupID `json:"coordinator"`
	ConsumerGroup        string           `json:"consumers"`
	PartitionRaftGroup   raftcore.GroupID `json:"group"` // the partition's Raft group
	Offset               raftcore.Offset  `json:"offset"`
	// OffsetMetadata is the metadata string that the client committed with the offset.
	OffsetMetadata string `json:"note,omitempty"`
	// PendingTxnProducer is nil unless the offset is pending in an open transaction. It then
	// identifies that transaction's producer.
	PendingTxnProducer *Producer `json:"pending_for,omitempty"`
	// IsCopied is true if a mirror copied the offset. A reset must keep the flag, because a copier
	// never replaces a local commit.
	IsCopied bool `json:"copied,omitempty"`
}

// Producer identifies a transactional producer.
type Producer struct {
	ID    int64 `json:"id"`
	Epoch int32 `json:"epoch"`
}

// RecoveryNumber identifies a disaster recovery. The high 32 bits count the cluster's recoveries.
// The low 32 bits are a hash of the inputs to BuildPlan. Zero means that there was no recovery.
type RecoveryNumber uint64

const recoveryNumberHashBits = 32

// RecoveryCount returns the number of recoveries up to and including this one.
func (n RecoveryNumber) RecoveryCount() uint64 { return uint64(n) >> recoveryNumberHashBits }

// String formats n as the recovery count and the hash, such as "2-0badcafe". Operators compare this
// text between nodes.
func (n RecoveryNumber) String() string { return fmt.Sprintf("%d-%08x", n.RecoveryCount(), uint32(n)) }
