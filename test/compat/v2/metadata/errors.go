package metadata

import (
	"errors"
	"fmt"

	"github.com/multiraftd/multiraftd/raftcore"
)

// Reasons for rejecting a command. When Apply returns the result raftcore.Refused, the outcome's
// Value wraps exactly one of these errors.
var (
	// ErrInvalid means that a field is invalid regardless of the state. See InvalidError.
	ErrInvalid = errors.New("metadata: invalid argument")
	// ErrTopicExists means that another request has created a topic with this name.
	ErrTopicExists = errors.New("metadata: topic exists")
	// ErrNotEnoughNodes means that the replication factor exceeds the number of available nodes.
	// See NotEnoughNodesError.
	ErrNotEnoughNodes = errors.New("metadata: not enough nodes")
	// ErrLimit means that the command would exceed a cluster-wide limit. See LimitError.
	ErrLimit = errors.New("metadata: limit reached")
	// ErrStoreChanged means that a node registered with a different store ID (data directory) than
	// before. A node whose disk was wiped needs a new node ID.
	ErrStoreChanged = errors.New("metadata: node has another store")
	// ErrUnknownNode means that no cluster member has this node ID.
	ErrUnknownNode = errors.New("metadata: unknown node")
	// ErrNodeRemoved means that the node ID or store ID belongs to a removed node, which cannot
	// rejoin.
	ErrNodeRemoved = errors.New("metadata: node was removed")
	// ErrNodeDraining means that the node is draining and accepts no new replicas.
	ErrNodeDraining = errors.New("metadata: node is draining")
	// ErrNodeInUse means that the node hosts replicas or is a voter in the metadata group. See
	// NodeInUseError.
	ErrNodeInUse = errors.New("metadata: node is in use")
	// ErrVotersUnknown means that the voters of the metadata group are not recorded yet.
	ErrVotersUnknown = errors.New("metadata: voters of the metadata group are not recorded yet")
	// ErrUnknownGroup means that no partition has this Raft group ID.
	ErrUnknownGroup = errors.New("metadata: unknown group")
	// ErrUnknownTopic means that no topic has this ID.
	ErrUnknownTopic = errors.New("metadata: unknown topic")
	// ErrMoveInProgress means that the Raft group is already moving to another replica set. See
	// MoveInProgressError.
	ErrMoveInProgress = errors.New("metadata: group is on the way to another target")
	// ErrRemovalPending means that the node must first delete an older replica of the Raft group.
	ErrRemovalPending = errors.New("metadata: node still deletes an older replica of the group")
	// ErrStaleStart means that a node registered with a lower restart count than the metadata has
	// for it. The node must be running from an old copy of its disk.
	ErrStaleStart = errors.New("metadata: start number went back")
	// ErrStoreCopied means that a node's disk was cloned or restored from a copy. The node's
	// history of boot IDs (one per process start) lacks the one that the metadata has for it.
	ErrStoreCopied = errors.New("metadata: a copy of the node's store")
)

// ErrCorrupt is returned by Open if the stored state is inconsistent.
var ErrCorrupt = errors.New("metadata: stored state is corrupt")

// InvalidError is an ErrInvalid for one field. Field is the name that the field has in the API.
type InvalidError struct{ Field, Reason string }

func (e *InvalidError) Error() string {
	return fmt.Sprintf("%v: %s: %s", ErrInvalid, e.Field, e.Reason)
}

// Unwrap returns ErrInvalid.
func (e *InvalidError) Unwrap() error { return ErrInvalid }

// NotEnoughNodesError is an ErrNotEnoughNodes with the available and required node counts.
type NotEnoughNodesError struct{ Have, Want int }

func (e *NotEnoughNodesError) Error() string {
	return fmt.Sprintf("%v: %d replicas wanted, %d nodes registered", ErrNotEnoughNodes, e.Want, e.Have)
}

// Unwrap returns ErrNotEnoughNodes.
func (e *NotEnoughNodesError) Unwrap() error { return ErrNotEnoughNodes }

// NodeInUseError is an ErrNodeInUse that explains why the node cannot be removed.
type NodeInUseError struct {
	Node            raftcore.NodeID
	ReplicaCount    int  // number of partition replicas on the node
	IsMetadataVoter bool // whether the node is a voter in the metadata group
}

func (e *NodeInUseError) Error() string {
	what := fmt.Sprintf("it has %d replicas", e.ReplicaCount)
	if e.IsMetadataVoter {
		what += " and votes in the metadata group"
	}
	return fmt.Sprintf("%v: node %d: %s", ErrNodeInUse, e.Node, what)
}

// Unwrap returns ErrNodeInUse.
func (e *NodeInUseError) Unwrap() error { return ErrNodeInUse }

// MoveInProgressError is an ErrMoveInProgress with the target replica set of the current move.
type MoveInProgressError struct {
	Group  raftcore.GroupID
	Target TargetMembership
}

func (e *MoveInProgressError) Error() string {
	return fmt.Sprintf("%v: group %d moves to nodes %v", ErrMoveInProgress, e.Group, e.Target.Nodes())
}

// Unwrap returns ErrMoveInProgress.
func (e *MoveInProgressError) Unwrap() error { return ErrMoveInProgress }

// LimitError is an ErrLimit that names the limit and its value.
type LimitError struct {
	Resource string
	Max      int
}

func (e *LimitError) Error() string {
	return fmt.Sprintf("%v: at most %d %s", ErrLimit, e.Max, e.Resource)
}

// Unwrap returns ErrLimit.
func (e *LimitError) Unwrap() error { return ErrLimit }

func invalidFieldError(field, format string, args ...any) error {
	return &InvalidError{field, fmt.Sprintf(format, args...)}
}

func corruptError(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrCorrupt, fmt.Sprintf(format, args...))
}
