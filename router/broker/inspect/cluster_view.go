package inspect

import (
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/broker/health"
	"github.com/multiraftd/multiraftd/router/broker/request"
)

// This file decides whether a node can be stopped, is drained or can be removed. Its functions
// neither block nor query other nodes, so the simulator runs them too.

// NewClusterViewInput returns the part of a cluster view that the local node knows. The caller adds
// the nodes' status responses and the time.
func NewClusterViewInput(b request.Backend) health.ClusterViewInput {
	t := b.Table()
	in := health.ClusterViewInput{
		LocalNode:      b.Node(),
		Meta:           t.Meta,
		ClusterVersion: b.Version(),
		Nodes:          []raftcore.NodeID{b.Node()},
		ReplicaNodes:   func(g raftcore.GroupID) []raftcore.NodeID { return request.ReplicaNodes(t, g) },
	}

	for _, n := range t.Meta.Nodes() {
		id := raftcore.NodeID(n.GetNodeId())
		if id != in.LocalNode {
			in.Nodes = append(in.Nodes, id)
		}
		if b.Liveness().Leaving(id) {
			in.StoppingNodes = append(in.StoppingNodes, id)
		}
	}

	return in
}

// NewClusterView returns the view on which the health report and the CanStop response are based.
func NewClusterView(in health.ClusterViewInput) *health.ClusterView { return health.NewClusterView(in) }
