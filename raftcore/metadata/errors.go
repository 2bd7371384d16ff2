package metadata

import (
	"errors"
	"fmt"

	"github.com/multiraftd/multiraftd/internal/usertext"
	"github.com/multiraftd/multiraftd/raftcore"
)

// These errors are the reasons for which Apply refuses a command. If an outcome's Verdict is
// raftcore.Refused, its Value is an error that wraps exactly one of them.
var (
	// ErrInvalid means that a field is invalid regardless of the state. See InvalidError.
	ErrInvalid = errors.New("metadata: invalid argument")
	// ErrTopicExists means that another request has created a topic with this name.
	ErrTopicExists = errors.New("metadata: topic already exists")
	// ErrNotEnoughNodes means that the replication factor exceeds the number of available nodes.
	// See NotEnoughNodesError.
	ErrNotEnoughNodes = errors.New("metadata: not enough nodes")
	// ErrClusterLimitReached means that the command would exceed a cluster-wide limit. See
	// LimitError.
	ErrClusterLimitReached = errors.New("metadata: a cluster-wide limit was reached")
	// ErrDataDirChanged means that a node registered with a different data directory ID (store ID)
	// than before. A node whose disk was wiped needs a new node ID.
	ErrDataDirChanged = errors.New("metadata: node is using a different data directory than it registered with")
	// ErrUnknownNode means that no cluster member has this node ID.
	ErrUnknownNode = errors.New("metadata: unknown node")
	// ErrNodeRemoved means that the node ID or data directory ID belongs to a removed node, which
	// cannot rejoin.
	ErrNodeRemoved = errors.New("metadata: node was removed")
	// ErrNodeDraining means that the node is draining and accepts no new replicas.
	ErrNodeDraining = errors.New("metadata: node is draining")
	// ErrNodeInUse means that the node hosts replicas or is a voter in the metadata Raft group. See
	// NodeInUseError.
	ErrNodeInUse = errors.New("metadata: cannot remove a node that is still in use")
	// ErrMetadataVotersUnknown means that the voters of the metadata Raft group are not recorded
	// yet.
	ErrMetadataVotersUnknown = errors.New(
		"metadata: the cluster has not yet recorded which nodes vote in the metadata Raft group; try again shortly")
	// ErrUnknownRaftGroup means that no partition has this Raft group ID.
	ErrUnknownRaftGroup = errors.New("metadata: unknown Raft group")
	// ErrUnknownTopic means that no topic has this ID.
	ErrUnknownTopic = errors.New("metadata: unknown topic")
	// ErrUnknownDeletedTopic means that the topic ID does not belong to a deleted topic that can
	// still be undeleted.
	ErrUnknownDeletedTopic = errors.New("metadata: cannot undelete the topic: no recoverable deleted topic has this ID")
	// ErrMoveInProgress means that another replica move is in progress for the Raft group. See
	// MoveInProgressError.
	ErrMoveInProgress = errors.New("metadata: another replica move is in progress for this Raft group")
	// ErrAutomaticMoveDisabled means that the controller may not move the partition, because it is
	// pinned or rebalancing is off.
	ErrAutomaticMoveDisabled = errors.New("metadata: the partition is pinned or rebalancing is off")
	// ErrReplicaRemovalPending means that the node must first delete its older replica of the Raft
	// group.
	ErrReplicaRemovalPending = errors.New(
		"metadata: cannot place a replica on a node that is still deleting its previous replica of the same Raft group")
	// ErrDataDirOutdated means that a node is running from an old copy of its disk. Each node
	// counts its process starts on disk, and this node reported a lower count than the cluster has
	// recorded.
	ErrDataDirOutdated = errors.New("metadata: node was started from an outdated copy of its data directory")
	// ErrDataDirCopied means that a node's disk was restored from a copy or cloned. A node
	// generates a random boot ID on each start, and reports its recent boot IDs when it registers.
	// This error is returned if they do not match the boot ID that the cluster recorded.
	ErrDataDirCopied = errors.New("metadata: node was started from a copy of its data directory")
	// ErrUnknownUser means that no user has this name.
	ErrUnknownUser = errors.New("metadata: unknown user")
	// ErrUsersOrACLsChanged means that users or ACLs have changed since the command was built.
	ErrUsersOrACLsChanged = errors.New("metadata: users or ACLs were modified concurrently")
	// ErrUnknownShareGroup means that no share group has this name.
	ErrUnknownShareGroup = errors.New("metadata: unknown queue")
	// ErrShareGroupExists means that a different share group has this name.
	ErrShareGroupExists = errors.New("metadata: queue already exists with other topics or settings")
	// ErrBuildTooOld means that the node's build does not support the cluster version.
	ErrBuildTooOld = errors.New("metadata: a later build is needed")
)

// ErrCorrupt is returned by Open if the stored state is inconsistent.
var ErrCorrupt = errors.New("metadata: stored state is corrupt")

// InvalidError wraps ErrInvalid and identifies the invalid field by its name in the API.
type InvalidError struct{ Field, Reason string }

func (e *InvalidError) Error() string {
	return fmt.Sprintf("%v: %s: %s", ErrInvalid, e.Field, e.Reason)
}

// Unwrap returns ErrInvalid.
func (e *InvalidError) Unwrap() error { return ErrInvalid }

// NotEnoughNodesError wraps ErrNotEnoughNodes and adds the available and required node counts.
type NotEnoughNodesError struct{ AvailableNodes, RequiredNodes int }

func (e *NotEnoughNodesError) Error() string {
	return fmt.Sprintf("%v: replication factor is %d, but the number of available nodes is %d",
		ErrNotEnoughNodes, e.RequiredNodes, e.AvailableNodes)
}

// Unwrap returns ErrNotEnoughNodes.
func (e *NotEnoughNodesError) Unwrap() error { return ErrNotEnoughNodes }

// NodeInUseError wraps ErrNodeInUse and explains why the node cannot be removed.
type NodeInUseError struct {
	Node             raftcore.NodeID
	ReplicaCount     int  // number of partition replicas on the node
	CoordinatorCount int  // number of coordinator replicas on the node
	IsMetadataVoter  bool // whether the node is a voter in the metadata Raft group
	// DeletedTopic names a deleted topic that needs the node: removing the node would make it
	// impossible to undelete that topic. It is empty if there is no such topic.
	DeletedTopic string
}

func (e *NodeInUseError) Error() string {
	what := fmt.Sprintf("still hosts %d partition replicas", e.ReplicaCount)
	if e.CoordinatorCount > 0 {
		what += fmt.Sprintf(" and %d coordinator replicas", e.CoordinatorCount)
	}
	if e.IsMetadataVoter {
		what += " and is a voter in the metadata Raft group"
	}

	if e.DeletedTopic != "" {
		what += fmt.Sprintf(
			"; the node is needed to undelete topic %s. To remove the node, first delete that "+
				"topic permanently: %s", e.DeletedTopic,
			usertext.Command("mrctl topic delete %s --now", e.DeletedTopic))
	}
	return fmt.Sprintf("%v: node %d %s", ErrNodeInUse, e.Node, what)
}

// Unwrap returns ErrNodeInUse.
func (e *NodeInUseError) Unwrap() error { return ErrNodeInUse }

// MoveInProgressError wraps ErrMoveInProgress and adds the replica set that the Raft group is
// moving to.
type MoveInProgressError struct {
	Group  raftcore.GroupID
	Target Target
}

func (e *MoveInProgressError) Error() string {
	return fmt.Sprintf("%v: Raft group %d is moving to nodes %v", ErrMoveInProgress, e.Group, e.Target.Nodes())
}

// Unwrap returns ErrMoveInProgress.
func (e *MoveInProgressError) Unwrap() error { return ErrMoveInProgress }

// LimitError wraps ErrClusterLimitReached and adds the limited resource and its maximum count.
type LimitError struct {
	Resource string
	Max      int
}

func (e *LimitError) Error() string {
	return fmt.Sprintf("%v: the cluster can have at most %d %s", ErrClusterLimitReached, e.Max, e.Resource)
}

// Unwrap returns ErrClusterLimitReached.
func (e *LimitError) Unwrap() error { return ErrClusterLimitReached }

func invalidFieldErrorf(field, format string, args ...any) error {
	return &InvalidError{field, fmt.Sprintf(format, args...)}
}

func corruptErrorf(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrCorrupt, fmt.Sprintf(format, args...))
}

// corruptRecordError returns an ErrCorrupt for a stored record. err is the record's validation
// error. A nil err means that the record conflicts with its key or with another record.
func corruptRecordError(kind string, id uint64, key []uint64, err error) error {
	if err == nil {
		return corruptErrorf("the record of %s %d conflicts with its database key %d or with another record",
			kind, id, key)
	}
	return corruptErrorf("the record of %s %d, stored under database key %d, is invalid: %v", kind, id, key, err)
}
