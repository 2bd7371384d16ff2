package controller

import (
	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// Messages to the Controller.

// Watch is one clock tick for the Controller, with the node's current view of the cluster.
type Watch struct {
	Meta     *metadata.State
	Metadata *actors.Status // status of the local metadata replica; nil if there is none yet
	Replica  *actor.PID     // the local metadata replica
	// Silence holds the ticks since the last message from each other node. A node counts as dead
	// from SilenceMax on.
	Silence    map[raftcore.NodeID]int
	SilenceMax int
	// Leaving lists the nodes that are about to stop and are transferring their leaderships.
	Leaving []raftcore.NodeID
	// Absent lists the nodes that may be down or have only just come back. It reacts to much
	// shorter outages than SilenceMax.
	Absent []raftcore.NodeID
	// Version is the cluster version of the node's store.
	Version raftcore.Version
	// Time is the time according to a majority of nodes. It is set only while there are deleted
	// topics that can be undeleted.
	Time actors.Time
}

// Reported carries a node's periodic status report.
type Reported struct {
	From   raftcore.NodeID
	Report *raftv1.NodeReport
}

// Messages from the Controller to the Router.

// AskTransfer asks Node, the leader of Group in Term, to transfer leadership to replica To. If To
// is 0, the leader chooses the best voter.
type AskTransfer struct {
	Node  raftcore.NodeID
	Group raftcore.GroupID
	Term  uint64
	To    raftcore.ReplicaID
}

// AskRaise asks the Router to raise the node's store to a cluster version that all nodes support.
type AskRaise struct{ Version raftcore.Version }
