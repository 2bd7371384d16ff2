package dispatch

import (
	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors/controller"
	"github.com/multiraftd/multiraftd/raftcore"
)

// SpaceResponse is the result of [Core.ReserveSpace].
type SpaceResponse = controller.SpaceResponse

// ReserveSpace asks the local Controller to reserve disk space for a move of Raft group g to the
// given nodes. It never blocks. The channel receives nothing if the node stops first.
func (c *Core) ReserveSpace(g raftcore.GroupID, nodes []raftcore.NodeID) <-chan SpaceResponse {
	reply := make(chan SpaceResponse, 1)
	c.system.Root.Send(c.routerPID, &controller.SpaceRequest{Group: g, Nodes: nodes, Reply: reply})

	return reply
}

// NodesLowOnSpace returns the nodes that new partitions should avoid, with the fullest first. It is
// empty unless this node leads the metadata Raft group.
func (c *Core) NodesLowOnSpace() []raftcore.NodeID {
	if nodes := c.cfg.Tables.Findings.NodesLowOnSpace.Load(); nodes != nil {
		return *nodes
	}
	return nil
}

func (r *statusReporter) forwardSpaceRequest(ctx actor.Context, m *controller.SpaceRequest) {
	if r.controller == nil {
		m.Reply <- SpaceResponse{Provisional: true}
		return
	}

	ctx.Send(r.controller, m)
}
