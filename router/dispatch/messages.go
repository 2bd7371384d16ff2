package dispatch

import (
	"errors"
	"sync/atomic"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// ErrNotHosted means that the group has no replica on this node.
var ErrNotHosted = errors.New("the Raft group has no replica on this node")

// Frame is a frame from a peer whose connection passed the handshake. If Done is not nil, it is
// called once, when no part of the frame is left in a mailbox. A stopped Router does not call it;
// the dead letter handler does.
type Frame struct {
	From  raftcore.NodeID
	Frame *raftv1.Frame
	Done  func()

	spans []receiveSpan
}

// framePartCounter counts the unprocessed parts of a frame that was split by group.
type framePartCounter struct {
	remaining atomic.Int32
	done      func()
}

func (p *framePartCounter) finish() {
	if p.remaining.Add(-1) == 0 {
		p.done()
	}
}

// AppendsDropped notifies the Router that Raft appends of these groups to a node were dropped.
type AppendsDropped struct {
	Node   raftcore.NodeID
	Groups []uint64
}

// NodeGone notifies the Router that a peer's process has exited.
type NodeGone struct{ Node raftcore.NodeID }

// Dispatch carries a batch of messages for replicas, in the order in which they arrived on one
// client stream.
type Dispatch struct{ Items []Routed }

// Routed is a message for the replica of a group: *actors.Propose, ReadEnd, WaitReadable,
// CancelWait or Unary. If the group has no local replica, the request fails with ErrNotHosted.
type Routed struct {
	Group raftcore.GroupID
	Msg   any
}

// MetadataApplied notifies the Router that the local metadata replica has applied entries.
type MetadataApplied struct{ State *metadata.State }

// publishTable is a message from the Router to itself. It publishes the routing table after
// replicas were added or removed.
type publishTable struct{}

// announceShutdown notifies the Router that this node is about to stop.
type announceShutdown struct{}

// replicaCreated notifies the Router that the initial state of a new replica is durable.
type replicaCreated struct {
	group               raftcore.GroupID
	replica             raftcore.ReplicaID
	campaign            bool
	joinedExistingGroup bool // added to an existing Raft group
}
