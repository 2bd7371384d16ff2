package controller

import (
	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// ---- to the Controller ----

// Watch is one tick of the node's clock for the Controller, with what the node knows.
type Watch struct {
	Meta     *metadata.State
	Metadata *actors.Status // of this node's replica of the metadata group; nil = there is none yet
	Replica  *actor.PID     // that replica
	// Silence is how many ticks ago each other node was last heard; from SilenceMax on it counts as dead.
	Silence    map[raftcore.NodeID]int
	SilenceMax int
	// Leaving are nodes that are about to stop, and hand over what they lead.
	Leaving []raftcore.NodeID
	// Absent are nodes that may be down, or have only just come back. Other than Silence, it is about moments.
	Absent []raftcore.NodeID
	// Version is what the node's store has been raised to.
	Version raftcore.Version
	// Time is how late it is by the clocks of most nodes; told while there are deleted topics that can be taken back.
	Time actors.Time
}

// Reported is what a node says about itself.
type Reported struct {
	From   raftcore.NodeID
	Report *raftv1.NodeReport
}

// ---- from the Controller to the Router ----

// AskTransfer asks the node that leads a group in a term to hand over to a replica; 0 = the best.
type AskTransfer struct {
	Node  raftcore.NodeID
	Group raftcore.GroupID
	Term  uint64
	To    raftcore.ReplicaID
}

// AskRaise asks for the node's store to be raised to a version that all nodes know.
type AskRaise struct{ Version raftcore.Version }
