package controller

import (
	"fmt"
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/leadership"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// planningRound holds the actions that the controller decides on in one round of planning. It
// computes them from the cluster metadata and the nodes' status reports.
type planningRound struct {
	sharedPlannerState
	metadataVoterPlanner
	replicaCountPlanner
	corruptReplicaPlanner
	leaderPlanner
	topicPurgePlanner
	rebalancePlanner

	// clusterVersionToFinalize is the new cluster version that this node should save on disk to
	// finalize an upgrade. It is 0 if no upgrade is due.
	clusterVersionToFinalize raftcore.Version
}

// sharedPlannerState holds the inputs and outputs that all planners share.
type sharedPlannerState struct {
	controller      *controller
	clusterMetadata *metadata.State
	racks           metadata.RackLayout
	// replicasPerNode holds how many replicas each node will have once all replica moves in
	// progress have completed.
	replicasPerNode map[raftcore.NodeID]int
	// topicReplicas holds the same for single topics, by topic ID. See replicasOfTopic.
	topicReplicas map[uint64]map[raftcore.NodeID]int
	moveSlots
	unmovableReplicasByNode map[raftcore.NodeID]*unmovableReplicas
	metadataCommands        []*metav1.Command
	leaderTransfers         []LeaderTransferRequest
	// spaceShortagesBySource holds the new replicas that fit nowhere, by the node whose replicas
	// they would replace, or by 0.
	spaceShortagesBySource map[raftcore.NodeID]spaceShortage
}

// initPlanners gives each planner that is embedded in p a pointer to
// p.sharedPlannerState, so that all planners read and update the same state.
func (p *planningRound) initPlanners() {
	b := &p.sharedPlannerState
	p.metadataVoterPlanner.sharedPlannerState = b
	p.replicaCountPlanner.sharedPlannerState = b
	p.corruptReplicaPlanner.sharedPlannerState = b
	p.leaderPlanner.sharedPlannerState = b
	p.topicPurgePlanner.sharedPlannerState = b
	p.rebalancePlanner.sharedPlannerState = b
}

// unmovableReplicas counts the replicas that must move off a node but have no eligible destination
// node.
type unmovableReplicas struct {
	evictionReason, examplePartition string
	replicaCount                     int
}

func newPlanningRound(c *controller) *planningRound {
	p := new(planningRound)
	p.initPlanners()
	p.controller = c
	p.clusterMetadata = c.latestClusterTick.ClusterMetadata
	p.replicasPerNode = map[raftcore.NodeID]int{}
	p.youngReplicasPerNode = map[raftcore.NodeID]int{}
	p.topicReplicas = map[uint64]map[raftcore.NodeID]int{}
	p.unmovableReplicasByNode = map[raftcore.NodeID]*unmovableReplicas{}
	p.spaceShortagesBySource = map[raftcore.NodeID]spaceShortage{}
	p.moveSlots = c.newMoveSlots()
	p.racks = metadata.NewRackLayout(p.clusterMetadata.Nodes())
	p.clusterMetadata.Groups(func(g metadata.Group) bool {
		voters := g.Current
		if g.Moving {
			if c.leaderReport(g.ID) != nil && !c.isMoveStalled(g) {
				p.moveSlots.take(c.copyingNodes(g, g.Open.Nodes()))
			}
			voters = g.Open.Voters
			if g.Open.Automatic() {
				p.runningMoves = append(p.runningMoves, c.runningRebalanceMove(g))
			}
		}

		for _, m := range voters {
			p.replicasPerNode[m.Node]++
			if c.leaderTimers.isYoung(g.ID) {
				p.youngReplicasPerNode[m.Node]++
			}
		}
		return true
	})
	return p
}

func (p *planningRound) runPlanners() {
	p.controller.pruneDeletedGroups()
	p.controller.refreshSpaceLedger()
	p.planClusterVersionUpgrade()
	p.planDemotions()
	p.planMetadataVoters()
	p.planCoordinatorCreation()
	p.clusterMetadata.Groups(func(g metadata.Group) bool {
		if g.Moving {
			p.planOngoingReplicaMove(g)
		} else {
			p.planNewReplicaMove(g)
		}
		return len(p.metadataCommands) < p.controller.cfg.Plan.Commands
	})

	p.planReplacedNodeRemovals()
	p.planAutomaticMoves()
	p.moveLeadersToRemoteStorage()
	p.sumTraffic()
	p.balanceLeaders()
	p.describeTraffic(p.rebalanceStatus)
	p.collectHealthFindings()
	p.planDeletedTopicPurges()
	p.planIdleStateExpiry()
	p.confirmReplicaDeletions()
}

// confirmReplicaDeletions records in the cluster metadata that nodes have deleted replicas which
// they no longer host. It proposes one command for each deletion that a node reports as done.
//
// These commands are planned last and have their own limit. Deleting many large topics therefore
// cannot block replica moves.
func (p *planningRound) confirmReplicaDeletions() {
	most := len(p.metadataCommands) + p.controller.cfg.Plan.Confirmations
	for _, n := range p.clusterMetadata.Nodes() {
		id := raftcore.NodeID(n.GetNodeId())
		for _, d := range p.controller.recentNodeReport(id).GetDeleted() {
			order := metadata.Removal{
				Group:   raftcore.GroupID(d.GetGroupId()),
				Replica: raftcore.ReplicaID(d.GetReplicaId()),
			}
			if len(p.metadataCommands) < most && p.clusterMetadata.Removes(id, order) {
				p.metadataCommands = append(p.metadataCommands, &metav1.Command{
					Command: &metav1.Command_ReplicaGone{ReplicaGone: &metav1.ReplicaGone{
						NodeId: n.GetNodeId(), GroupId: d.GetGroupId(), ReplicaId: d.GetReplicaId()}},
				})
			}
		}
	}
}

// setTargetReplicas adds a metadata command to the plan that moves a Raft group's replicas to the
// given nodes, and reserves the disk space of the new replicas. It returns the command.
func (s *sharedPlannerState) setTargetReplicas(
	g raftcore.GroupID, nodes []raftcore.NodeID, supersede bool,
) *metav1.SetTarget {
	if group, ok := s.clusterMetadata.Group(g); ok {
		s.controller.reserveSpace(group, nodes)
		s.recordTopicReplicas(group, nodes)
	}

	t := &metav1.SetTarget{GroupId: uint64(g), Supersede: supersede}
	for _, n := range nodes {
		t.Voters = append(t.Voters, uint64(n))
	}

	s.metadataCommands = append(s.metadataCommands, &metav1.Command{Command: &metav1.Command_SetTarget{SetTarget: t}})
	return t
}

// planOngoingReplicaMove checks on a Raft group whose replicas are being moved to a new set of
// nodes. It marks the move as complete once the Raft membership matches that set. If a replica in
// the set must itself be replaced, for example because its node has died, it chooses a different
// set.
func (p *planningRound) planOngoingReplicaMove(g metadata.Group) {
	report := p.controller.leaderReport(g.ID)
	if report != nil && report.GetTargetId() == g.Open.ID && hasTargetMembership(report, g.Open) {
		p.metadataCommands = append(p.metadataCommands, &metav1.Command{Command: &metav1.Command_GroupSettled{
			GroupSettled: &metav1.GroupSettled{GroupId: uint64(g.ID), TargetId: g.Open.ID}}})
		return
	}

	if p.replaceCorruptReplica(g, g.Open.Voters) || p.cancelStalledAutomaticMove(g) || p.abandonFullDestination(g) {
		return
	}
	if p.dropEvictedCoordinatorTargets(g) {
		return
	}
	if next, changed := p.replaceEvictedReplicas(g, g.Open.Voters); changed {
		p.setTargetReplicas(g.ID, next, true)
	}
}

// hasTargetMembership reports whether a Raft group's membership, as reported by its leader, has
// exactly the voters and learners in t.
func hasTargetMembership(report *groupLeaderReport, t metadata.Target) bool {
	cs := report.GetConfState()
	if len(cs.GetVotersOutgoing()) > 0 || len(cs.GetLearners()) != len(t.Learners) ||
		len(cs.GetVoters()) != len(t.Voters) {
		return false
	}
	return !slices.ContainsFunc(t.Voters, func(m metadata.Member) bool {
		return !slices.Contains(cs.GetVoters(), uint64(m.ID))
	})
}

// planNewReplicaMove plans changes for a Raft group that has no replica move in progress. It moves
// replicas off draining, dead or removed nodes, and applies the topic's replication factor. If the
// leader is on a draining node, it transfers the leadership first. A Raft group without a leader
// cannot be moved.
func (p *planningRound) planNewReplicaMove(g metadata.Group) {
	if p.moveSlots.isClusterBusy(0) || p.replaceCorruptReplica(g, g.Current) {
		return
	}

	unwanted := slices.ContainsFunc(g.Current, func(m metadata.Member) bool {
		return p.controller.evictionReason(g.ID, m) != ""
	})
	if !unwanted && g.Copies() == len(g.Current) {
		p.recordZoneRepairShortage(g)
		return
	}

	next, changed := p.replaceEvictedReplicas(g, g.Current)
	next, resized := p.resizeReplicaSet(g, next)

	// The move waits for a busy node. Choosing another destination would unbalance the cluster.
	copying := p.controller.copyingNodes(g, next)
	if p.moveSlots.isAnyNodeBusy(copying, 0) {
		p.revertReplicaCounts(g, next)
		return
	}

	if p.moveLeaderOffDrainingNode(g) || !changed && !resized || p.controller.leaderReport(g.ID) == nil {
		return
	}

	p.moveSlots.take(copying)
	p.setTargetReplicas(g.ID, next, false)
}

// revertReplicaCounts removes from replicasPerNode a move of g to next that does not start.
func (p *planningRound) revertReplicaCounts(g metadata.Group, next []raftcore.NodeID) {
	for _, m := range g.Current {
		p.replicasPerNode[m.Node]++
	}
	for _, n := range next {
		p.replicasPerNode[n]--
	}
}

// moveLeaderOffDrainingNode requests a leadership transfer if the leader of g is on a draining
// node. It returns true if the caller should wait for that transfer before it moves g's replicas.
func (p *planningRound) moveLeaderOffDrainingNode(g metadata.Group) bool {
	c := p.controller
	report := p.controller.leaderReport(g.ID)
	if report == nil || !p.isDraining(report.leaderNode) {
		delete(c.leaderDrainStartTick, g.ID)
		return false
	}

	if !slices.ContainsFunc(g.Current, func(m metadata.Member) bool {
		return m.Node != report.leaderNode && c.isAlive(m.Node)
	}) {
		return false
	}

	first, ok := c.leaderDrainStartTick[g.ID]
	if !ok {
		first = c.nowTicks
		c.leaderDrainStartTick[g.ID] = first
	}
	if c.nowTicks-first >= drainWaitElectionTimeouts*c.cfg.ElectionTicks {
		return false
	}
	if last, ok := c.lastLeaderChangeTick[g.ID]; !ok || c.nowTicks-last >= c.cfg.ElectionTicks || first == c.nowTicks {
		p.requestLeaderTransfer(report, 0, leadership.ReasonDrain)
	}
	return true
}

func (s *sharedPlannerState) isDraining(n raftcore.NodeID) bool {
	node, ok := s.clusterMetadata.Node(n)
	return ok && node.GetState() == metav1.NodeState_NODE_STATE_DRAINING
}

func (s *sharedPlannerState) requestLeaderTransfer(
	report *groupLeaderReport, to raftcore.ReplicaID, why leadership.Reason,
) {
	if len(s.leaderTransfers) < s.controller.cfg.Plan.Transfers {
		s.leaderTransfers = append(s.leaderTransfers, LeaderTransferRequest{
			LeaderNode:    report.leaderNode,
			Group:         raftcore.GroupID(report.GetGroupId()),
			Term:          report.GetTerm(),
			TargetReplica: to,
			Reason:        why,
		})
	}
}

// replaceEvictedReplicas picks a new node for each replica that must leave its current node, and
// returns the Raft group's new list of nodes. If no node is eligible, the replica stays where it is
// and is recorded as unmovable.
//
// The caller must use the list only if changed is true. changed is false if no replica got a new
// node. It is also false if the list still has a node that was removed from the cluster, because
// such a list is invalid.
func (p *planningRound) replaceEvictedReplicas(
	g metadata.Group, members []metadata.Member,
) (next []raftcore.NodeID, changed bool) {
	taken := map[raftcore.NodeID]bool{}
	racks := map[string]int{}
	for _, m := range members {
		taken[m.Node] = true
		if p.controller.evictionReason(g.ID, m) == "" {
			racks[p.rackOf(m.Node)]++
		}
	}

	impossible := false
	for _, m := range members {
		reason := p.controller.evictionReason(g.ID, m)
		if reason == "" {
			next = append(next, m.Node)
			continue
		}

		n, waitsForSpace := p.pickNodeForReplica(g, m.Node, taken, racks)
		if n == 0 {
			_, member := p.clusterMetadata.Node(m.Node)
			impossible = impossible || !member

			// No node can take the replica. That is a problem only if the Raft group needs the
			// replica to reach its replication factor.
			if len(members) <= g.Copies() && !waitsForSpace {
				p.recordUnmovableReplica(g, m.Node, reason)
			}

			next = append(next, m.Node)
			continue
		}

		taken[n] = true
		changed = true
		racks[p.rackOf(n)]++
		p.replicasPerNode[n]++
		p.replicasPerNode[m.Node]--
		next = append(next, n)
	}

	return next, changed && !impossible
}

func (s *sharedPlannerState) rackOf(n raftcore.NodeID) string {
	node, _ := s.clusterMetadata.Node(n)
	return node.GetRack()
}

// hasPendingReplicaDeletion reports whether node n has yet to delete a replica that was removed
// from Raft group g.
func (s *sharedPlannerState) hasPendingReplicaDeletion(n raftcore.NodeID, g raftcore.GroupID) bool {
	return slices.ContainsFunc(s.clusterMetadata.Removals(n), func(r metadata.Removal) bool { return r.Group == g })
}

func (p *planningRound) recordUnmovableReplica(g metadata.Group, n raftcore.NodeID, reason string) {
	s := p.unmovableReplicasByNode[n]
	if s == nil {
		s = &unmovableReplicas{
			evictionReason: reason,
			examplePartition: fmt.Sprintf("topic %s partition %d (Raft group %d)",
				g.Topic.GetName(), g.Partition, g.ID),
		}
		p.unmovableReplicasByNode[n] = s
	}
	s.replicaCount++
}
