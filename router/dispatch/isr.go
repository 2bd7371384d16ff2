package dispatch

import (
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// announcedVotersMax limits the out-of-sync nodes that are cached for one Raft group. During a
// move, a partition has both its old and its new voters.
const announcedVotersMax = 2 * metadata.ReplicasMax

// NodesOutsideISR returns the nodes whose replicas of Raft group g are not in sync, as its leader
// has last announced them. The caller must not modify the result.
func (c *Core) NodesOutsideISR(g raftcore.GroupID) []raftcore.NodeID {
	leader := c.Leader(g)
	if h, ok := c.Table().Replica(g); ok && leader.Node == c.Node() {
		if st := h.Status.Load(); st != nil {
			return st.NodesOutsideISR()
		}
	}

	cache := &c.cfg.Tables.Leaders
	cache.mu.RLock()
	defer cache.mu.RUnlock()

	if announced := cache.byGroup[g]; announced.Leader == leader {
		return announced.outsideISR
	}
	return nil
}

func announcedNodesOutsideISR(c *raftv1.Control) (nodes []raftcore.NodeID) {
	ids := c.GetOutOfSyncNodes()
	for _, id := range ids[:min(len(ids), announcedVotersMax)] {
		nodes = append(nodes, raftcore.NodeID(id))
	}
	return nodes
}
