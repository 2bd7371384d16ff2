package health

import (
	"fmt"
	"slices"
	"sync"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// Needs lists the groups that do not go on without a node.
func (c *ClusterView) Needs(n raftcore.NodeID) []*multiraftv1.HealthReason {
	var needs List
	room := sync.OnceValue(func() bool { return c.canLeave(n) })
	for _, g := range c.groups {
		if !slices.Contains(g.members, n) || g.learner(n) {
			continue
		}
		switch left, needed := g.without(n); {
		case g.leader == 0:
			needs.Add(g.what+" has no leader", "the Raft group has no leader, so mrctl cannot check whether stopping the node is safe",
				"find out why there is no leader: mrctl cluster health")
		case g.joint:
			needs.Add(g.what+" has a membership change in progress",
				"until the membership change completes, the Raft group needs a majority of both its old and its new voters", "wait a moment and check again")
		case len(left) < needed:
			needs.Add(fmt.Sprintf("%s would lose its quorum without node %d", g.what, n),
				fmt.Sprintf("only nodes %v would remain running and caught up, but a quorum requires %d of %d voters", left, needed, len(g.voters)),
				c.stopTry(&g, n, room))
		}
	}
	return needs.all()
}

// stopTry is what lets a node stop. Others that are away come first: a drain then moves copies, and votes, that need not move.
// It is advised only where all that the node has can go somewhere.
func (c *ClusterView) stopTry(g *groupState, n raftcore.NodeID, room func() bool) string {
	others := func(nodes []raftcore.NodeID) []raftcore.NodeID {
		return slices.DeleteFunc(slices.Clone(nodes), func(m raftcore.NodeID) bool { return m == n || !slices.Contains(g.voters, m) })
	}
	if away := others(g.missing); len(away) > 0 {
		return fmt.Sprintf("bring nodes %v back up first. For instructions, run mrctl cluster health", away)
	}
	if behind := others(g.lagging); len(behind) > 0 {
		return fmt.Sprintf("wait for nodes %v to catch up and for the cluster to be healthy. To check, run mrctl cluster health", behind)
	}
	if room() {
		return fmt.Sprintf("move the node's replicas to other nodes: mrctl node drain %d", n)
	}
	return fmt.Sprintf("add a node, because no existing node can take over this node's replicas: multiraftd start --data-dir NEW_DIR --client-addr HOST:PORT --peer-addr HOST:PORT --http-addr HOST:PORT --join %s. Then run mrctl node drain %d", c.someAddr(n), n)
}

// canLeave says whether there is a node for each replica of n, and for its vote in the metadata group.
func (c *ClusterView) canLeave(n raftcore.NodeID) bool {
	for _, g := range c.groups {
		held := g.members
		if g.id == raftcore.MetadataGroup { // all nodes are members
			held = g.voters
		}
		if slices.Contains(held, n) && len(c.free(held)) == 0 {
			return false
		}
	}
	return true
}

func (g *groupState) learner(n raftcore.NodeID) bool {
	return len(g.voters) > 0 && !slices.Contains(g.voters, n)
}

// without returns the voters that would be left to go on, and how many are needed.
func (g *groupState) without(n raftcore.NodeID) (left []raftcore.NodeID, needed int) {
	for _, v := range g.voters {
		if v != n && !slices.Contains(g.missing, v) && !slices.Contains(g.lagging, v) {
			left = append(left, v)
		}
	}
	return left, len(g.voters)/2 + 1
}
