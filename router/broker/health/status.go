package health

import (
	"cmp"
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// Status summarizes the nodes and Raft groups. The caller must fill in the response's ClusterId and
// Recovery fields.
func (c *ClusterView) Status() *multiraftv1.ClusterStatusResponse {
	resp := &multiraftv1.ClusterStatusResponse{
		MetadataLeader:         uint64(c.raftGroups[0].leader),
		Groups:                 uint32(len(c.raftGroups)),
		Version:                uint32(c.meta.VersionInUse(c.localClusterVersion)),
		AuthenticationRequired: c.meta.Access().AuthenticationRequired(),
	}
	for _, n := range c.nodes {
		resp.RemoteStorage = cmp.Or(resp.RemoteStorage, n.GetRemoteStorage())
	}

	placed := c.replicaCountByNode()
	for _, n := range c.nodes {
		resp.Nodes = append(resp.Nodes, c.nodeInfo(n, placed))
	}

	for _, g := range c.raftGroups {
		if g.leader == 0 {
			resp.Leaderless = append(resp.Leaderless, uint64(g.id))
		}
		if len(g.nodesWithoutRunningReplica) > 0 {
			resp.UnderReplicated = append(resp.UnderReplicated, uint64(g.id))
		}
	}

	return resp
}

// replicaCountByNode returns how many replicas each node should have, including its replica of the
// metadata Raft group.
func (c *ClusterView) replicaCountByNode() map[raftcore.NodeID]int {
	placed := map[raftcore.NodeID]int{}
	for _, n := range c.nodes {
		placed[raftcore.NodeID(n.GetNodeId())]++
	}

	for _, g := range c.raftGroups {
		for _, m := range g.placement.Current {
			placed[m.Node]++
		}
	}
	return placed
}

// nodeInfo describes a node. For a node that did not respond, the replica count comes from the
// placement in the metadata.
func (c *ClusterView) nodeInfo(n *metav1.Node, replicaCounts map[raftcore.NodeID]int) *multiraftv1.NodeInfo {
	resp, alive := c.statusByNode[raftcore.NodeID(n.GetNodeId())]
	info := &multiraftv1.NodeInfo{
		NodeId:     n.GetNodeId(),
		ClientAddr: n.GetClientAddr(),
		PeerAddr:   n.GetPeerAddr(),
		Rack:       n.GetRack(),
		Alive:      alive,
		Replicas:   uint32(len(resp.GetReplicas())),
		Draining:   n.GetState() == metav1.NodeState_NODE_STATE_DRAINING,
		Demoted:    slices.Contains(c.meta.DemotedNodes(), raftcore.NodeID(n.GetNodeId())),
		Version:    max(n.GetSupportedVersion(), uint32(raftcore.Version2)),
	}

	if !alive {
		info.Replicas = uint32(replicaCounts[raftcore.NodeID(n.GetNodeId())])
	}

	for _, g := range c.raftGroups {
		if uint64(g.leader) == n.GetNodeId() {
			info.Leaders++
		}
	}
	return info
}
