package dispatch

import (
	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/internal/controller"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// Raise asks for this node's store to be raised to a version, with which the cluster follows: see raise. It never blocks.
func (c *Core) Raise(v raftcore.Version) {
	c.system.Root.Send(c.router, &controller.AskRaise{Version: v})
}

// raise raises this node's store, on the node that leads the metadata group and will say so there. Whoever asks has seen that
// all nodes know the version; one that has started since may be of an earlier build, and is waited for.
func (r *Router) raise(ctx actor.Context, m *controller.AskRaise) {
	if m.Version <= r.cfg.Replica.Gate.Version() {
		return
	}
	for _, n := range r.meta.Nodes() {
		if start, heard := r.hearing.starts[raftcore.NodeID(n.GetNodeId())]; heard && start != n.GetStartNumber() {
			return
		}
	}
	w := &actors.Write{Batch: new(store.Batch), Sync: true}
	w.Batch.Require(m.Version)
	ctx.Send(r.writer, w)
}
