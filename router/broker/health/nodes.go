package health

import (
	"fmt"
	"maps"
	"slices"

	"github.com/multiraftd/multiraftd/internal/healthkind"
	"github.com/multiraftd/multiraftd/internal/usertext"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// metadataVoters returns the voters of the metadata Raft group according to its leader, or
// according to this node's replica if there is no leader.
func (c *ClusterView) metadataVoters() []raftcore.NodeID {
	if len(c.raftGroups[0].voters) > 0 {
		return c.raftGroups[0].voters
	}

	for _, st := range c.statusByNode[c.localNode].GetReplicas() {
		if st.GetGroupId() == uint64(raftcore.MetadataGroup) {
			return toNodeIDs(st.GetVoters())
		}
	}
	return nil
}

// respondingNodes returns the subset of nodes that responded to the status query.
func (c *ClusterView) respondingNodes(nodes []raftcore.NodeID) []raftcore.NodeID {
	return slices.DeleteFunc(slices.Clone(nodes), func(n raftcore.NodeID) bool { return c.statusByNode[n] == nil })
}

// isCutOffFromMajority reports whether this node cannot reach a majority of the metadata Raft
// group's voters. The cause may be a network partition rather than failed voters.
func (c *ClusterView) isCutOffFromMajority() bool {
	voters := c.metadataVoters()
	return len(c.respondingNodes(voters)) < raftcore.QuorumSize(len(voters)) && len(voters) > 0
}

// lostMajorityAdvice is added to a Raft group's advice when a majority of its nodes does not
// respond. The text is conditional, because the health check cannot determine whether the nodes are
// permanently lost.
func (c *ClusterView) lostMajorityAdvice() string {
	advice := "If the disks of a majority are permanently lost, " + c.platform.Recover()
	if c.platform.InKubernetes {
		return advice
	}
	return advice + " on a surviving node to preview a disaster recovery"
}

// leaderlessAdvice returns what the operator should do about a Raft group that has no leader.
func (c *ClusterView) leaderlessAdvice(g *raftGroupState) string {
	advice := "start the nodes that are not alive. If all nodes are running, wait for the leader election"
	if down := c.unresponsiveNodes(g.assignedNodes); c.replacementAdvice(down) != "" {
		advice = fmt.Sprintf("if a majority of the replicas is running, wait for the leader election. "+
			"Otherwise the Raft group needs the data of the replaced nodes %v", down)
	}

	// Suggest disaster recovery only if no majority of the replicas responded. If this node is
	// itself cut off from the majority, the report's first finding already suggests it.
	if len(c.respondingNodes(g.assignedNodes)) > len(g.assignedNodes)/2 || c.isCutOffFromMajority() {
		return advice
	}
	return advice + ". " + c.lostMajorityAdvice()
}

func (c *ClusterView) cutOffFromMajorityProblems() []*multiraftv1.HealthReason {
	if !c.isCutOffFromMajority() {
		return nil
	}

	var alone FindingList
	others := "--addr ADDR"
	for _, n := range c.nodes {
		if c.statusByNode[raftcore.NodeID(n.GetNodeId())] == nil {
			others = "--addr " + usertext.Word(n.GetClientAddr())
			break
		}
	}

	// The Go client of release 0.6.0 recognizes this finding by its summary, so keep the wording.
	alone.Add(ofNode(healthkind.NodeInMinority, c.localNode),
		fmt.Sprintf("node %d cannot reach a majority of the nodes", c.localNode),
		fmt.Sprintf("node %d can reach only nodes %v out of the metadata Raft group's voters %v. "+
			"This node also produced the health report, so the report may be wrong about the other nodes",
			c.localNode, c.respondingNodes(c.metadataVoters()), c.metadataVoters()),
		fmt.Sprintf("query another node: mrctl %s cluster health. "+
			"If that node responds, check the network of node %d. If no other node responds, "+
			"start the nodes that are down. %s", others, c.localNode, c.lostMajorityAdvice()))
	return alone.findingsWithOverflowSummary()
}

// unresponsiveNodeProblems returns a health problem for each node that did not respond to the
// status query. One possible cause is that the node has lost its data and refuses to start.
//
// The advice suggests replacing the node only if both of these hold:
//
//   - No other node receives messages from it.
//   - The local node can reach a majority.
func (c *ClusterView) unresponsiveNodeProblems() []*multiraftv1.HealthReason {
	var nodes FindingList
	for _, n := range c.nodes {
		id := raftcore.NodeID(n.GetNodeId())
		if c.statusByNode[id] == nil && !c.replacements[id].isFinished {
			problem := c.unresponsiveNodeProblem(n)
			c.addAffectedGroups(problem, id)
			nodes.add(problem)
		}
	}

	return nodes.findingsWithOverflowSummary()
}

func (c *ClusterView) unresponsiveNodeProblem(n *metav1.Node) *multiraftv1.HealthReason {
	id := raftcore.NodeID(n.GetNodeId())
	if c.isReplaced(id) {
		return c.unfinishedReplacementProblem(n, c.replacements[id])
	}

	if by := c.nodeInContactWith(id); by != 0 {
		return &multiraftv1.HealthReason{
			Kind:   healthkind.NodeUnresponsive,
			NodeId: uint64(id),
			What:   fmt.Sprintf("node %d does not respond on its client address", id),
			Why: fmt.Sprintf("node %d still sends peer traffic to node %d, so it is running. "+
				"However, it does not respond to requests on its client address %s", id, by, n.GetClientAddr()),
			Try: "the node may be starting or stopping, so wait a moment and check again. " +
				"If the problem persists, check the node's log and the network path to its client address",
		}
	}

	try := c.platform.RestartNode(n.GetPeerAddr()) + ". If its data directory is lost, replace the node: " +
		c.cliCommandsToReplaceNode(id)
	if c.isCutOffFromMajority() {
		try = "start the node if it is not running"
	}

	return &multiraftv1.HealthReason{
		Kind:   healthkind.NodeDown,
		NodeId: uint64(id),
		What:   fmt.Sprintf("node %d is not alive", id),
		Why: fmt.Sprintf("no reachable node has recently received a message from node %d (client address %s)",
			id, n.GetClientAddr()),
		Try: try,
	}
}

// nodeInContactWith returns a responding node that receives messages from node n, or 0.
func (c *ClusterView) nodeInContactWith(n raftcore.NodeID) raftcore.NodeID {
	for _, by := range slices.Backward(slices.Sorted(maps.Keys(c.statusByNode))) {
		if slices.Contains(c.statusByNode[by].GetHears(), uint64(n)) {
			return by
		}
	}
	return 0
}

// lacksSpaceForMetadata reports whether a new node has a full disk and no cluster metadata. Such a
// node does not know its peers, so it sends them no heartbeats. diskProblems reports the cause.
func lacksSpaceForMetadata(status *multiraftv1.NodeStatusResponse) bool {
	return status.GetMetadataApplied() == 0 && isNearlyFull(status.GetDiskSpace())
}

func (c *ClusterView) peerAddr(n raftcore.NodeID) string {
	node, _ := c.meta.Node(n)
	return node.GetPeerAddr()
}
