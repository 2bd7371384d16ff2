package controller

import (
	"cmp"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// replicaCountPlanner adds or removes replicas until each partition has its topic's replication
// factor.
type replicaCountPlanner struct {
	*sharedPlannerState
}

// resizeReplicaSet adds or removes nodes until the list matches the Raft group's replication
// factor, and reports whether the list changed. The list stays short if there are too few eligible
// nodes; the cluster health check reports that.
func (c *replicaCountPlanner) resizeReplicaSet(
	g metadata.Group, nodes []raftcore.NodeID,
) (next []raftcore.NodeID, changed bool) {
	want := g.Copies()
	if len(nodes) > want {
		return c.shrinkReplicaSet(g, nodes, want)
	}

	taken := map[raftcore.NodeID]bool{}
	racks := map[string]int{}
	for _, m := range g.Current {
		taken[m.Node] = true
	}

	for _, n := range nodes {
		taken[n] = true
		racks[c.rackOf(n)]++
	}

	next = nodes
	for len(next) < want {
		n, _ := c.pickNodeForReplica(g, 0, taken, racks)
		if n == 0 {
			break
		}
		taken[n] = true
		racks[c.rackOf(n)]++
		c.replicasPerNode[n]++
		next = append(next, n)
	}

	return next, len(next) > len(nodes)
}

// shrinkReplicaSet reduces nodes to the wanted number of replicas. It removes, in this order,
// replicas on unavailable nodes, lagging replicas, replicas that share a rack, and replicas on the
// most loaded nodes. It removes nothing unless all remaining replicas are healthy, because they
// must hold complete copies of the data.
func (c *replicaCountPlanner) shrinkReplicaSet(
	g metadata.Group, nodes []raftcore.NodeID, want int,
) (next []raftcore.NodeID, changed bool) {
	report := c.controller.leaderReport(g.ID)
	if report == nil {
		return nodes, false
	}

	next = slices.Clone(nodes)
	for len(next) > want {
		worst := slices.MaxFunc(next, func(a, b raftcore.NodeID) int {
			return cmp.Or(cmp.Compare(c.removalPriority(g, report, a), c.removalPriority(g, report, b)),
				cmp.Compare(c.countNodesInSameRack(next, a), c.countNodesInSameRack(next, b)),
				cmp.Compare(c.replicasPerNode[a], c.replicasPerNode[b]),
				cmp.Compare(slices.Index(next, a), slices.Index(next, b)))
		})
		next = slices.DeleteFunc(next, func(n raftcore.NodeID) bool { return n == worst })
	}

	if slices.ContainsFunc(next, func(n raftcore.NodeID) bool {
		return c.removalPriority(g, report, n) > removalPriorityHealthy
	}) {
		return nodes, false
	}

	for _, n := range nodes {
		if !slices.Contains(next, n) {
			c.replicasPerNode[n]--
		}
	}
	return next, true
}

// When a Raft group has too many replicas, the controller removes the replica with the highest of
// these priorities first.
const (
	removalPriorityLeader = iota
	removalPriorityHealthy
	removalPriorityLagging
	removalPriorityUnavailable
)

func (c *replicaCountPlanner) removalPriority(g metadata.Group, report *groupLeaderReport, n raftcore.NodeID) int {
	i := slices.IndexFunc(g.Current, func(m metadata.Member) bool { return m.Node == n })
	if i < 0 || !c.controller.isAlive(n) || c.controller.evictionReason(g.ID, g.Current[i]) != "" {
		return removalPriorityUnavailable
	}

	_, failed := c.controller.failedReplicas[replicaKey{g.ID, g.Current[i].ID}]
	switch {
	case failed || slices.Contains(report.GetLagging(), uint64(g.Current[i].ID)):
		return removalPriorityLagging
	case n == report.leaderNode:
		return removalPriorityLeader
	}

	return removalPriorityHealthy
}

// countNodesInSameRack counts the nodes that are in n's rack.
func (s *sharedPlannerState) countNodesInSameRack(nodes []raftcore.NodeID, n raftcore.NodeID) (shared int) {
	for _, other := range nodes {
		if s.rackOf(other) == s.rackOf(n) {
			shared++
		}
	}
	return shared
}
