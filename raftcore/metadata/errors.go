package metadata

import (
	"errors"
	"fmt"

	"github.com/multiraftd/multiraftd/raftcore"
)

// Why a command is refused; Outcome.Value of a Refused one wraps exactly one of these.
var (
	// ErrInvalid: a field is not acceptable whatever the state is. See InvalidError.
	ErrInvalid = errors.New("metadata: invalid argument")
	// ErrTopicExists: another request has created a topic with this name.
	ErrTopicExists = errors.New("metadata: topic already exists")
	// ErrNotEnoughNodes: fewer nodes than replicas wanted. See NotEnoughNodesError.
	ErrNotEnoughNodes = errors.New("metadata: not enough nodes")
	// ErrLimit: the cluster would have more of something than the machine keeps. See LimitError.
	ErrLimit = errors.New("metadata: a cluster-wide limit was reached")
	// ErrStoreChanged: a node came with another store than it had; a wiped node needs a new id.
	ErrStoreChanged = errors.New("metadata: node is using a different data directory than it registered with")
	// ErrUnknownNode: no node of that id is a member.
	ErrUnknownNode = errors.New("metadata: unknown node")
	// ErrNodeRemoved: the node, or its store, was a member and has been removed; it never comes back as it was.
	ErrNodeRemoved = errors.New("metadata: node was removed")
	// ErrNodeDraining: a draining node takes no new replicas.
	ErrNodeDraining = errors.New("metadata: node is draining")
	// ErrNodeInUse: the node has replicas or votes in the metadata group. See NodeInUseError.
	ErrNodeInUse = errors.New("metadata: cannot remove a node that is still in use")
	// ErrVotersUnknown: the voters of the metadata group are not recorded yet.
	ErrVotersUnknown = errors.New("metadata: the cluster has not yet recorded which nodes vote in the metadata Raft group; try again shortly")
	// ErrUnknownGroup: no partition has that group.
	ErrUnknownGroup = errors.New("metadata: unknown Raft group")
	// ErrUnknownTopic: no topic of that id was ever created.
	ErrUnknownTopic = errors.New("metadata: unknown topic")
	// ErrNotDeleted: no deleted topic of that id can be taken back.
	ErrNotDeleted = errors.New("metadata: cannot undelete the topic: no recoverable deleted topic has this ID")
	// ErrTargetOpen: the group is on the way to another target. See TargetOpenError.
	ErrTargetOpen = errors.New("metadata: another replica move is in progress for this Raft group")
	// ErrRemovalPending: the node still has to delete an older replica of the group.
	ErrRemovalPending = errors.New("metadata: cannot place a replica on a node that is still deleting its previous replica of the same Raft group")
	// ErrStaleStart: a node came with a smaller start number than is recorded; an old copy of its disk.
	ErrStaleStart = errors.New("metadata: node was started from an outdated copy of its data directory")
	// ErrStoreCopied: a node came with a start that does not follow the one recorded; an old copy of its disk, or two.
	ErrStoreCopied = errors.New("metadata: node was started from a copy of its data directory")
	// ErrUnknownUser: no user has that name.
	ErrUnknownUser = errors.New("metadata: unknown user")
	// ErrAccessChanged: users or rules have changed since the command was made.
	ErrAccessChanged = errors.New("metadata: users or ACLs were modified concurrently")
	// ErrOldBuild: a node came with a build that does not know what the cluster uses.
	ErrOldBuild = errors.New("metadata: a later build is needed")
)

// ErrCorrupt is returned by Open: what is stored contradicts itself.
var ErrCorrupt = errors.New("metadata: stored state is corrupt")

// InvalidError is an ErrInvalid that names the field, as it is called in the API.
type InvalidError struct{ Field, Reason string }

func (e *InvalidError) Error() string {
	return fmt.Sprintf("%v: %s: %s", ErrInvalid, e.Field, e.Reason)
}

// Unwrap returns ErrInvalid.
func (e *InvalidError) Unwrap() error { return ErrInvalid }

// NotEnoughNodesError is an ErrNotEnoughNodes.
type NotEnoughNodesError struct{ Have, Want int }

func (e *NotEnoughNodesError) Error() string {
	return fmt.Sprintf("%v: replication factor is %d, but the number of available nodes is %d", ErrNotEnoughNodes, e.Want, e.Have)
}

// Unwrap returns ErrNotEnoughNodes.
func (e *NotEnoughNodesError) Unwrap() error { return ErrNotEnoughNodes }

// NodeInUseError is an ErrNodeInUse.
type NodeInUseError struct {
	Node     raftcore.NodeID
	Replicas int  // of partitions
	Votes    bool // in the metadata group
	// Deleted is a deleted topic that could not be taken back without the node; empty = there is none.
	Deleted string
}

func (e *NodeInUseError) Error() string {
	what := fmt.Sprintf("still hosts %d partition replicas", e.Replicas)
	if e.Votes {
		what += " and is a voter in the metadata Raft group"
	}
	if e.Deleted != "" {
		what += fmt.Sprintf("; the node is needed to undelete topic %[1]s. To remove the node, first delete that topic permanently: mrctl topic delete %[1]s --now", e.Deleted)
	}
	return fmt.Sprintf("%v: node %d %s", ErrNodeInUse, e.Node, what)
}

// Unwrap returns ErrNodeInUse.
func (e *NodeInUseError) Unwrap() error { return ErrNodeInUse }

// TargetOpenError is an ErrTargetOpen.
type TargetOpenError struct {
	Group  raftcore.GroupID
	Target Target
}

func (e *TargetOpenError) Error() string {
	return fmt.Sprintf("%v: Raft group %d is moving to nodes %v", ErrTargetOpen, e.Group, e.Target.Nodes())
}

// Unwrap returns ErrTargetOpen.
func (e *TargetOpenError) Unwrap() error { return ErrTargetOpen }

// LimitError is an ErrLimit.
type LimitError struct {
	What string
	Max  int
}

func (e *LimitError) Error() string {
	return fmt.Sprintf("%v: the cluster can have at most %d %s", ErrLimit, e.Max, e.What)
}

// Unwrap returns ErrLimit.
func (e *LimitError) Unwrap() error { return ErrLimit }

func invalid(field, format string, args ...any) error {
	return &InvalidError{field, fmt.Sprintf(format, args...)}
}

func corrupt(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrCorrupt, fmt.Sprintf(format, args...))
}

// corruptRecord reports a stored record that failed validation with err or, if err is nil, does not
// agree with its key or with the other records.
func corruptRecord(kind string, id uint64, key []uint64, err error) error {
	if err == nil {
		return corrupt("the record of %s %d conflicts with its database key %d or with another record", kind, id, key)
	}
	return corrupt("the record of %s %d, stored under database key %d, is invalid: %v", kind, id, key, err)
}
