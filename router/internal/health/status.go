package health

import (
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// Status summarizes the nodes and Raft groups. The caller sets the cluster ID and recovery number.
func (c *ClusterView) Status() *multiraftv1.ClusterStatusResponse {
	resp := &multiraftv1.ClusterStatusResponse{MetadataLeader: uint64(c.groups[0].leader), Groups: uint32(len(c.groups)), Version: uint32(c.meta.Version())}
	placed := c.placed()
	for _, n := range c.nodes {
		resp.Nodes = append(resp.Nodes, c.node(n, placed))
	}
	for _, g := range c.groups {
		if g.leader == 0 {
			resp.Leaderless = append(resp.Leaderless, uint64(g.id))
		}
		if len(g.missing) > 0 {
			resp.UnderReplicated = append(resp.UnderReplicated, uint64(g.id))
		}
	}
	return resp
}

// placed counts the replicas that nodes should have, the metadata group's included.
func (c *ClusterView) placed() map[raftcore.NodeID]int {
	placed := map[raftcore.NodeID]int{}
	for _, n := range c.nodes {
		placed[raftcore.NodeID(n.GetNodeId())]++
	}
	for _, g := range c.groups {
		for _, m := range g.placed.Current {
			placed[m.Node]++
		}
	}
	return placed
}

// node describes a node. One that does not answer has what was placed there.
func (c *ClusterView) node(n *metav1.Node, placed map[raftcore.NodeID]int) *multiraftv1.NodeInfo {
	answer, alive := c.answers[raftcore.NodeID(n.GetNodeId())]
	info := &multiraftv1.NodeInfo{NodeId: n.GetNodeId(), ClientAddr: n.GetClientAddr(), PeerAddr: n.GetPeerAddr(), Rack: n.GetRack(),
		Alive: alive, Replicas: uint32(len(answer.GetReplicas())), Draining: n.GetState() == metav1.NodeState_NODE_STATE_DRAINING,
		Version: max(n.GetRules(), uint32(raftcore.Version2))}
	if !alive {
		info.Replicas = uint32(placed[raftcore.NodeID(n.GetNodeId())])
	}
	for _, g := range c.groups {
		if uint64(g.leader) == n.GetNodeId() {
			info.Leaders++
		}
	}
	return info
}
