package health

import (
	"fmt"
	"slices"

	"github.com/multiraftd/multiraftd/internal/healthkind"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// replacement describes a node that is down, and whose peer address another node has taken over.
type replacement struct {
	successor raftcore.NodeID
	use       metadata.NodeUse
	// isFinished is true if no running Raft group has a voter on the replaced node.
	isFinished bool
}

// findReplacedNodes fills in c.replacements. A node whose replacement has finished is still a
// learner of the metadata Raft group, but that no longer counts as a missing replica.
func (c *ClusterView) findReplacedNodes() {
	isUp := func(n raftcore.NodeID) bool { return c.statusByNode[n] != nil || c.nodeInContactWith(n) != 0 }
	meta := &c.raftGroups[0]

	c.replacements = map[raftcore.NodeID]replacement{}
	for _, node := range c.nodes {
		n := raftcore.NodeID(node.GetNodeId())
		successor := c.meta.Successor(n, isUp)
		if successor == nil {
			continue
		}

		r := replacement{successor: raftcore.NodeID(successor.GetNodeId()), use: c.meta.UseOfNode(n)}
		r.isFinished = r.use == metadata.NodeUse{DeletedTopic: r.use.DeletedTopic} && !meta.mayVote(n)
		c.replacements[n] = r

		if r.isFinished {
			meta.nodesWithoutRunningReplica = slices.DeleteFunc(meta.nodesWithoutRunningReplica,
				func(other raftcore.NodeID) bool { return other == n })
		}
	}
}

// unfinishedReplacementProblem returns the finding about a replaced node that still has replicas.
func (c *ClusterView) unfinishedReplacementProblem(old *metav1.Node, r replacement) *multiraftv1.HealthReason {
	n := raftcore.NodeID(old.GetNodeId())
	try := fmt.Sprintf("wait while the replicas of node %d are rebuilt, and do not stop another node. "+
		"The cluster then removes node %d. If the rebuild does not advance, see the other problems", n, n)

	if slices.ContainsFunc(c.raftGroups, func(g raftGroupState) bool { return c.lacksQuorumWithout(&g, n) }) {
		try = fmt.Sprintf("some Raft groups cannot be rebuilt, because a majority of their replicas is on nodes that "+
			"are down. If the data of node %d still exists, start the node with it. Otherwise delete the topics that "+
			"have no leader, or give up their replicas: mrctl node remove %d --force", n, n)
	}

	return &multiraftv1.HealthReason{
		Kind:   healthkind.ReplacementUnfinished,
		NodeId: uint64(n),
		What:   fmt.Sprintf("node %d is not alive, and node %d has replaced it", n, r.successor),
		Why: fmt.Sprintf("node %d has taken over the peer address %s, but the replicas of node %d are not all "+
			"rebuilt yet", r.successor, old.GetPeerAddr(), n),
		Try: try,
	}
}

// lacksQuorumWithout reports whether g has a voter on node n, and most of its voters are down.
func (c *ClusterView) lacksQuorumWithout(g *raftGroupState, n raftcore.NodeID) bool {
	return slices.Contains(g.votersInMetadata(), n) &&
		!g.placement.CanRebuildWithout(func(id raftcore.NodeID) bool { return c.statusByNode[id] == nil })
}

// finishedReplacementNotes returns a note for each replaced node that only waits to be removed.
func (c *ClusterView) finishedReplacementNotes() []*multiraftv1.HealthReason {
	var notes FindingList
	for _, node := range c.nodes {
		n := raftcore.NodeID(node.GetNodeId())
		r := c.replacements[n]
		if !r.isFinished {
			continue
		}

		try := fmt.Sprintf("wait until the cluster removes the node, or remove it now: mrctl node remove %d", n)
		if r.use.DeletedTopic != "" {
			try = fmt.Sprintf("the cluster removes the node once the deleted topic %s is purged, "+
				"which cannot be undeleted without the node's data", r.use.DeletedTopic)
		}

		notes.Add(ofNode(healthkind.ReplacedNodeNotRemoved, n),
			fmt.Sprintf("node %d has replaced node %d, which is not removed yet", r.successor, n),
			fmt.Sprintf("node %d has taken over the peer address %s, and all replicas of node %d are rebuilt",
				r.successor, node.GetPeerAddr(), n), try)
	}
	return notes.findingsWithOverflowSummary()
}

// replacementAdvice returns the advice for a Raft group that lacks its replicas on the given nodes.
// It returns "" unless all of those nodes were replaced.
func (c *ClusterView) replacementAdvice(down []raftcore.NodeID) string {
	if len(down) == 0 || slices.ContainsFunc(down, func(n raftcore.NodeID) bool { return !c.isReplaced(n) }) {
		return ""
	}
	return fmt.Sprintf("node %d has replaced node %d. Wait until the replicas of node %d are rebuilt",
		c.replacements[down[0]].successor, down[0], down[0])
}

func (c *ClusterView) isReplaced(n raftcore.NodeID) bool { return c.replacements[n].successor != 0 }
