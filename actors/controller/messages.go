package controller

import (
	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/leadership"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// ClusterTick is one clock tick for the Controller, with the node's current view of the cluster.
type ClusterTick struct {
	ClusterMetadata       *metadata.State
	MetadataReplicaStatus *actors.Status // status of the local metadata replica; nil if there is none yet
	MetadataReplicaPID    *actor.PID     // the local metadata replica
	// TicksSinceLastMessage holds the ticks since the last message from each other node. A node
	// counts as dead once its value reaches DeadAfterTicks.
	TicksSinceLastMessage map[raftcore.NodeID]int
	DeadAfterTicks        int
	// StoppingNodes lists the nodes that are about to stop and are transferring their leaderships.
	StoppingNodes []raftcore.NodeID
	// DemotedNodes lists the nodes that are demoted or cannot confirm their ACLs. They transfer their
	// leaderships themselves.
	DemotedNodes []raftcore.NodeID
	// PossiblyDownNodes lists the nodes that may be down or have only just recovered. A node is
	// listed even if it was unreachable for much less than DeadAfterTicks.
	PossiblyDownNodes []raftcore.NodeID
	// StoredClusterVersion is the cluster version (the on-disk and protocol format) that this node
	// has saved on disk.
	StoredClusterVersion raftcore.Version
	// MajorityClockTime is the wall-clock time on which a majority of nodes agree. The controller
	// needs it only to expire metadata, so it is unset unless State.HasExpiringState is true.
	MajorityClockTime actors.Time
}

// SetupRequest asks the Controller to set up a new cluster without waiting for its next tick.
type SetupRequest struct{ View *ClusterTick }

// NodeReportReceived carries a node's periodic status report.
type NodeReportReceived struct {
	From   raftcore.NodeID
	Report *raftv1.NodeReport
}

// LeaderTransferRequest asks the leader of a Raft group to transfer its leadership to
// TargetReplica. LeaderNode and Term identify that leader. If TargetReplica is 0, the leader
// chooses the best voter.
type LeaderTransferRequest struct {
	LeaderNode    raftcore.NodeID
	Group         raftcore.GroupID
	Term          uint64
	TargetReplica raftcore.ReplicaID
	Reason        leadership.Reason
}

// UpgradeClusterVersionRequest asks the Router actor to save a newer cluster version (the version
// of the storage and replication formats) on this node's disk. All nodes support that version.
type UpgradeClusterVersionRequest struct{ Version raftcore.Version }
