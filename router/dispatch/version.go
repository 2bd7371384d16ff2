package dispatch

import (
	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/actors/controller"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// Raise requests that this node's store be upgraded to cluster version v. The other nodes follow
// once the metadata records the version. It never blocks.
func (c *Core) Raise(v raftcore.Version) {
	c.system.Root.Send(c.routerPID, &controller.UpgradeClusterVersionRequest{Version: v})
}

// raiseClusterVersion raises the cluster version of the local store. It runs on the metadata
// leader, which then records the version in the metadata.
//
// The caller has checked that all nodes support the version. However, a node may have restarted
// with an older build since that check. raiseClusterVersion therefore does nothing while a
// restarted node has not registered again.
func (r *Router) raiseClusterVersion(ctx actor.Context, m *controller.UpgradeClusterVersionRequest) {
	if m.Version <= r.cfg.Replica.VersionGate.Version() {
		return
	}

	for _, n := range r.meta.Nodes() {
		start, heard := r.liveness.peerRestartCounts[raftcore.NodeID(n.GetNodeId())]
		if heard && start != n.GetStartNumber() {
			return
		}
	}

	w := &actors.WriteRequest{Batch: new(store.Batch), Sync: true}
	w.Batch.Require(m.Version)
	ctx.Send(r.logWriter, w)
}
