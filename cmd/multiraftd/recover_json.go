package main

import (
	"encoding/json"
	"io"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/recovery"
)

// recoveryJSON is the output of "multiraftd recover -o json".
type recoveryJSON struct {
	Cluster             string                   `json:"cluster"`
	Node                raftcore.NodeID          `json:"node"`
	Applied             bool                     `json:"applied"`
	Recovery            string                   `json:"recovery,omitempty"`
	SafetyCopy          string                   `json:"safety_copy,omitempty"`
	LostNodes           []raftcore.NodeID        `json:"lost_nodes"`
	NodesWithoutReport  []raftcore.NodeID        `json:"nodes_without_report"`
	Groups              []recoveredGroupJSON     `json:"groups"`
	OffsetResets        []offsetResetJSON        `json:"offset_resets"`
	AbortedTransactions []abortedTransactionJSON `json:"aborted_transactions"`
}

type recoveredGroupJSON struct {
	Group          raftcore.GroupID `json:"group"`
	Description    string           `json:"description"`
	Node           raftcore.NodeID  `json:"node"`
	LostQuorum     bool             `json:"lost_quorum"`
	RecreatedEmpty bool             `json:"recreated_empty"`
	CorruptOnNode  raftcore.NodeID  `json:"corrupt_on_node,omitempty"`

	*recoveredPartitionJSON // nil for the metadata and for coordinators
}

type recoveredPartitionJSON struct {
	partitionJSON
	IntactBelow raftcore.Offset `json:"intact_below"`
	NextOffset  raftcore.Offset `json:"next_offset"`
	// KnownEnd is an offset that the log is known to have reached before the loss.
	KnownEnd raftcore.Offset `json:"known_end_offset"`
}

type partitionJSON struct {
	Topic     string `json:"topic"`
	Partition uint32 `json:"partition"`
}

type consumerOffsetJSON struct {
	ConsumerGroup string `json:"consumer_group"`
	partitionJSON
	Offset int64 `json:"offset"`
}

type offsetResetJSON struct {
	consumerOffsetJSON
	NewOffset raftcore.Offset `json:"new_offset"`
	Pending   bool            `json:"pending"`
}

type abortedTransactionJSON struct {
	TransactionalID  string                 `json:"transactional_id"`
	Sequence         uint64                 `json:"sequence"`
	MayHaveCommitted bool                   `json:"may_have_committed"`
	Partitions       []abortedPartitionJSON `json:"partitions"`
	PendingOffsets   []consumerOffsetJSON   `json:"pending_offsets"`
}

type abortedPartitionJSON struct {
	partitionJSON
	Deleted     bool   `json:"deleted,omitempty"`
	FirstOffset *int64 `json:"first_offset"`
}

func (r *disasterRecovery) printJSON(w io.Writer) error {
	plan := r.recoveryPlan
	nodeID := func(n recovery.Node) raftcore.NodeID { return n.ID }

	result := recoveryJSON{
		Cluster:             plan.ClusterID,
		Node:                r.localRecoveryReport.Node,
		Applied:             r.applyChanges,
		SafetyCopy:          r.dataDirBackupPath,
		LostNodes:           toJSONList(plan.DeclaredLostNodes, nodeID),
		NodesWithoutReport:  toJSONList(plan.NodesWithoutReport, nodeID),
		Groups:              toJSONList(plan.GroupRecoveries, newRecoveredGroupJSON),
		OffsetResets:        toJSONList(plan.ConsumerOffsetResets, newOffsetResetJSON),
		AbortedTransactions: toJSONList(plan.AbortedTransactions, newAbortedTransactionJSON),
	}

	if r.applyChanges {
		result.Recovery = plan.RecoveryNumber.String()
	}

	return json.NewEncoder(w).Encode(result)
}

// toJSONList converts each element. The result is never nil, so it is never encoded as null.
func toJSONList[From, To any](all []From, convert func(From) To) []To {
	list := make([]To, len(all))
	for i, one := range all {
		list[i] = convert(one)
	}
	return list
}

func newRecoveredGroupJSON(g recovery.GroupRecovery) recoveredGroupJSON {
	result := recoveredGroupJSON{
		Group:          g.Group,
		Description:    g.String(),
		Node:           g.SoleVoterNode,
		LostQuorum:     !g.MajoritySurvived,
		RecreatedEmpty: g.RecreateEmpty,
		CorruptOnNode:  g.CorruptReplicaNode,
	}

	if g.TopicID != 0 {
		result.recoveredPartitionJSON = &recoveredPartitionJSON{
			partitionJSON: partitionJSON{g.TopicName, g.PartitionIndex},
			IntactBelow:   g.IntactEndOffset(),
			NextOffset:    g.EndOffsetAfterRecovery,
			KnownEnd:      max(g.EndOffsetBeforeLoss, g.EndOffsetAfterRecovery),
		}
	}

	return result
}

func newOffsetResetJSON(o recovery.OffsetReset) offsetResetJSON {
	partition := partitionJSON{o.Partition.TopicName, o.Partition.PartitionIndex}
	return offsetResetJSON{
		consumerOffsetJSON: consumerOffsetJSON{o.ConsumerGroup, partition, int64(o.Offset)},
		NewOffset:          o.NewOffset,
		Pending:            o.PendingTxnProducer != nil,
	}
}

func newAbortedTransactionJSON(t recovery.AbortedTransaction) abortedTransactionJSON {
	return abortedTransactionJSON{
		TransactionalID:  t.TransactionalID,
		Sequence:         t.Sequence,
		MayHaveCommitted: t.MayHaveCommitted,
		Partitions: toJSONList(t.Partitions, func(p recovery.AbortedPartition) abortedPartitionJSON {
			return abortedPartitionJSON{partitionJSON{p.TopicName, p.PartitionIndex}, p.IsDeleted, p.FirstOffset}
		}),
		PendingOffsets: toJSONList(t.DiscardedOffsets, func(o recovery.DiscardedOffset) consumerOffsetJSON {
			return consumerOffsetJSON{o.ConsumerGroup, partitionJSON{o.TopicName, o.PartitionIndex}, o.Offset}
		}),
	}
}
