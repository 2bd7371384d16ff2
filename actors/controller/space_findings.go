package controller

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/internal/healthkind"
	"github.com/multiraftd/multiraftd/internal/units"
	"github.com/multiraftd/multiraftd/internal/usertext"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// spaceShortage describes the new replicas that fit on no eligible node.
type spaceShortage struct {
	replicaCount int
	totalBytes   uint64
	// largest is the Raft group with the largest of the replicas, and closestNode is the node that
	// lacks the fewest bytes for it.
	largest     metadata.Group
	closestNode raftcore.NodeID
}

// recordSpaceShortage records that a new replica of g fits on none of the candidates. from is the
// node whose replica it would replace, or 0.
func (s *sharedPlannerState) recordSpaceShortage(g metadata.Group, from raftcore.NodeID, candidates []raftcore.NodeID) {
	c := s.controller

	// A Raft group without a majority waits for its nodes, and its size is only a guess.
	if !g.CanRebuildWithout(func(n raftcore.NodeID) bool { return !c.isAlive(n) }) {
		return
	}

	bytes := c.replicaSize(g).Bytes

	shortage := s.spaceShortagesBySource[from]
	if shortage.replicaCount == 0 || bytes > c.replicaSize(shortage.largest).Bytes {
		shortage.largest = g
		shortage.closestNode = slices.MinFunc(candidates, func(a, b raftcore.NodeID) int {
			return cmp.Compare(c.shortfall(g, a), c.shortfall(g, b))
		})
	}

	shortage.replicaCount++
	shortage.totalBytes += bytes
	s.spaceShortagesBySource[from] = shortage
}

// recordZoneRepairShortage records a shortage if g depends on one rack, and only a lack of disk
// space keeps rebalancing from repairing that.
func (s *sharedPlannerState) recordZoneRepairShortage(g metadata.Group) {
	if g.Pinned || len(s.racks.Racks()) < 2 || !s.clusterMetadata.RebalancingEnabled() {
		return
	}

	nodes := g.DesiredNodes()
	if !s.racks.CanImproveRackTolerance(nodes) {
		return
	}

	rack, _ := s.racks.RackWithMostVoters(nodes)
	from := nodes[slices.IndexFunc(nodes, func(n raftcore.NodeID) bool { return s.rackOf(n) == rack })]
	candidates := s.candidateNodes(g, func(n raftcore.NodeID) bool {
		return !slices.Contains(nodes, n) && s.racks.RackSpreadGain(nodes, from, n) > 0
	})

	hasRoom := func(n raftcore.NodeID) bool { return s.controller.lastingShortfall(g, n) == 0 }
	if len(candidates) > 0 && !slices.ContainsFunc(candidates, hasRoom) {
		s.recordSpaceShortage(g, 0, candidates)
	}
}

// reportSpaceShortages adds one health finding for each node whose replicas wait for disk space,
// and one for all other replicas that wait.
func (l *leaderPlanner) reportSpaceShortages() {
	c := l.controller
	format := units.FormatSizeRoundedUp

	for _, from := range slices.Sorted(maps.Keys(l.spaceShortagesBySource)) {
		shortage := l.spaceShortagesBySource[from]
		g := shortage.largest
		to := shortage.closestNode

		purpose := "for a replication factor, a move or zone repair"
		if from != 0 {
			purpose = fmt.Sprintf("to replace replicas on node %d", from)
		}

		l.addHealthFinding(actors.Finding{
			Kind: healthkind.ReplicasLackSpace,
			Node: from,
			What: fmt.Sprintf("new replicas are waiting for disk space: %d (%s in total), needed %s",
				shortage.replicaCount, format(shortage.totalBytes), purpose),
			Why: fmt.Sprintf("copying them would leave too little space for writes. The largest, "+
				"topic %s partition %d, takes %s. It fits on node %d once that node has %s more free space",
				g.Topic.GetName(), g.Partition, format(c.replicaSize(g).Bytes), to, format(c.shortfall(g, to))),
			Try:      l.spaceShortageAdvice(g, from, to),
			FullNode: to,
		})
	}
}

func (l *leaderPlanner) spaceShortageAdvice(g metadata.Group, from, to raftcore.NodeID) string {
	advice := fmt.Sprintf("enlarge the disk of node %d, or add a node: %s", to, l.addNodeAdvice(from, l.rackOf(to)))

	if !g.Coordinates() && metadata.CleanupPolicyOf(g.Topic.GetConfig()).Delete {
		advice += ". To delete the topic's oldest records instead: " +
			usertext.Command("mrctl topic alter %s --retention-bytes SIZE", g.Topic.GetName())
	}

	_, member := l.clusterMetadata.Node(from)
	switch {
	case l.isDraining(from):
		advice += fmt.Sprintf(". To cancel the drain: mrctl node drain %d --cancel", from)
	case member && !l.controller.isAlive(from) && l.controller.successorOf(from) == nil:
		advice = fmt.Sprintf("start node %d again. Otherwise, %s", from, advice)
	}

	return advice
}
