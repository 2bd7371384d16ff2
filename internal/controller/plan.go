package controller

import (
	"cmp"
	"fmt"
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// planningRound holds the actions of one planning round of the controller. They are computed from
// the cluster metadata and the nodes' status reports.
type planningRound struct {
	sharedPlannerState
	metadataVoterPlanner
	replicaCountPlanner
	corruptReplicaPlanner
	leaderPlanner
	topicPurgePlanner
	rebalancePlanner

	versionToFinalize raftcore.Version // cluster version to upgrade this node's store to, or 0
}

// sharedPlannerState holds the inputs and outputs that all planners share.
type sharedPlannerState struct {
	controller      *controller
	clusterMetadata *metadata.State
	racks           metadata.RackLayout
	// Replicas per node after all moves in progress complete.
	replicasPerNode map[raftcore.NodeID]int
	// movesInProgress counts the Raft groups whose replicas are moving. Leaderless groups transfer
	// no data and are not counted.
	movesInProgress  int
	unmovableByNode  map[raftcore.NodeID]*unmovableReplicas
	metadataCommands []*metav1.Command
	leaderTransfers  []LeaderTransferRequest
}

// shareStateWithPlanners gives each planner the shared sharedPlannerState.
func (p *planningRound) shareStateWithPlanners() {
	b := &p.sharedPlannerState
	p.metadataVoterPlanner.sharedPlannerState = b
	p.replicaCountPlanner.sharedPlannerState = b
	p.corruptReplicaPlanner.sharedPlannerState = b
	p.leaderPlanner.sharedPlannerState = b
	p.topicPurgePlanner.sharedPlannerState = b
	p.rebalancePlanner.sharedPlannerState = b
}

// unmovableReplicas counts the replicas that must leave a node, but that no other node can take.
type unmovableReplicas struct {
	evictionReason, examplePartition string
	replicaCount                     int
}

func newPlanningRound(c *controller) *planningRound {
	p := new(planningRound)
	p.shareStateWithPlanners()
	p.controller, p.clusterMetadata, p.replicasPerNode, p.unmovableByNode = c, c.latestClusterTick.ClusterMetadata, map[raftcore.NodeID]int{}, map[raftcore.NodeID]*unmovableReplicas{}
	p.racks = metadata.NewRackLayout(p.clusterMetadata.Nodes())
	p.clusterMetadata.Groups(func(g metadata.Group) bool {
		voters := g.Current
		if g.Moving {
			if c.leaderReport(g.ID) != nil {
				p.movesInProgress++
			}
			voters = g.Open.Voters
			if g.Open.Automatic() {
				p.runningMoves = append(p.runningMoves, c.describeAutomaticMove(g))
			}
		}
		for _, m := range voters {
			p.replicasPerNode[m.Node]++
		}
		return true
	})
	return p
}

func (p *planningRound) runPlanners() {
	p.controller.pruneDeletedGroups()
	p.planClusterVersionUpgrade()
	p.planMetadataVoters()
	p.planCoordinatorCreation()
	p.clusterMetadata.Groups(func(g metadata.Group) bool {
		if g.Moving {
			p.planMovingGroup(g)
		} else {
			p.planNonMovingGroup(g)
		}
		return len(p.metadataCommands) < p.controller.cfg.Plan.Commands
	})
	p.planAutomaticMoves()
	p.balanceLeaders()
	p.collectHealthFindings()
	p.planDeletedTopicPurges()
	p.confirmReplicaDeletions()
}

// confirmReplicaDeletions proposes to clear each pending replica deletion that its node reports as
// done. It runs last and has its own limit, so that deleting many large topics cannot block replica
// moves.
func (p *planningRound) confirmReplicaDeletions() {
	most := len(p.metadataCommands) + p.controller.cfg.Plan.Confirmations
	for _, n := range p.clusterMetadata.Nodes() {
		id := raftcore.NodeID(n.GetNodeId())
		for _, d := range p.controller.recentNodeReport(id).GetDeleted() {
			order := metadata.Removal{Group: raftcore.GroupID(d.GetGroupId()), Replica: raftcore.ReplicaID(d.GetReplicaId())}
			if len(p.metadataCommands) < most && p.clusterMetadata.Removes(id, order) {
				p.metadataCommands = append(p.metadataCommands, &metav1.Command{Command: &metav1.Command_ReplicaGone{ReplicaGone: &metav1.ReplicaGone{
					NodeId: n.GetNodeId(), GroupId: d.GetGroupId(), ReplicaId: d.GetReplicaId()}}})
			}
		}
	}
}

// setTargetReplicas adds the command that moves a Raft group to the given nodes, and returns it.
func (s *sharedPlannerState) setTargetReplicas(g raftcore.GroupID, nodes []raftcore.NodeID, supersede bool) *metav1.SetTarget {
	t := &metav1.SetTarget{GroupId: uint64(g), Supersede: supersede}
	for _, n := range nodes {
		t.Voters = append(t.Voters, uint64(n))
	}
	s.metadataCommands = append(s.metadataCommands, &metav1.Command{Command: &metav1.Command_SetTarget{SetTarget: t}})
	return t
}

// planMovingGroup handles a Raft group that is moving to a target replica set. It completes the
// move once the group has that membership. It sets a new target if one of the target's replicas
// must be replaced.
func (p *planningRound) planMovingGroup(g metadata.Group) {
	if report := p.controller.leaderReport(g.ID); report != nil && report.GetTargetId() == g.Open.ID && hasTargetMembership(report, g.Open) {
		p.metadataCommands = append(p.metadataCommands, &metav1.Command{Command: &metav1.Command_GroupSettled{
			GroupSettled: &metav1.GroupSettled{GroupId: uint64(g.ID), TargetId: g.Open.ID}}})
		return
	}
	if p.replaceCorruptReplica(g, g.Open.Voters) || p.cancelStalledAutomaticMove(g) {
		return
	}
	if next, changed := p.replaceEvictedReplicas(g, g.Open.Voters); changed {
		p.setTargetReplicas(g.ID, next, true)
	}
}

// hasTargetMembership reports whether the membership that the leader reported is exactly the target
// replica set t.
func hasTargetMembership(report *groupLeaderReport, t metadata.Target) bool {
	cs := report.GetConfState()
	if len(cs.GetVotersOutgoing()) > 0 || len(cs.GetLearners()) != len(t.Learners) || len(cs.GetVoters()) != len(t.Voters) {
		return false
	}
	return !slices.ContainsFunc(t.Voters, func(m metadata.Member) bool { return !slices.Contains(cs.GetVoters(), uint64(m.ID)) })
}

// planNonMovingGroup handles a Raft group with no replica move in progress. It moves first the
// leadership and then the replicas off draining, dead or removed nodes. It also applies the topic's
// replication factor. A group without a leader cannot move.
func (p *planningRound) planNonMovingGroup(g metadata.Group) {
	if p.movesInProgress >= p.controller.cfg.Plan.TargetsOpen {
		return
	}
	if p.replaceCorruptReplica(g, g.Current) {
		p.movesInProgress++
		return
	}
	unwanted := slices.ContainsFunc(g.Current, func(m metadata.Member) bool { return p.controller.evictionReason(g.ID, m) != "" })
	if !unwanted && g.Copies() == len(g.Current) {
		return
	}
	next, changed := p.replaceEvictedReplicas(g, g.Current)
	next, resized := p.resizeReplicaSet(g, next)
	if p.waitForLeaderToLeaveDrainingNode(g) || !changed && !resized || p.controller.leaderReport(g.ID) == nil {
		return
	}
	p.movesInProgress++
	p.setTargetReplicas(g.ID, next, false)
}

// waitForLeaderToLeaveDrainingNode asks a leader on a draining node to transfer leadership, and
// reports whether the replica move should wait for that.
func (p *planningRound) waitForLeaderToLeaveDrainingNode(g metadata.Group) bool {
	c, report := p.controller, p.controller.leaderReport(g.ID)
	if report == nil || !p.isDraining(report.leaderNode) {
		delete(c.drainTransferStartTick, g.ID)
		return false
	}
	if !slices.ContainsFunc(g.Current, func(m metadata.Member) bool { return m.Node != report.leaderNode && c.isAlive(m.Node) }) {
		return false
	}
	first, ok := c.drainTransferStartTick[g.ID]
	if !ok {
		first = c.nowTicks
		c.drainTransferStartTick[g.ID] = first
	}
	if c.nowTicks-first >= drainTransferElectionTimeouts*c.cfg.ElectionTicks {
		return false
	}
	if last, ok := c.lastLeaderChangeTick[g.ID]; !ok || c.nowTicks-last >= c.cfg.ElectionTicks || first == c.nowTicks {
		p.requestLeaderTransfer(report, 0)
	}
	return true
}

func (s *sharedPlannerState) isDraining(n raftcore.NodeID) bool {
	node, ok := s.clusterMetadata.Node(n)
	return ok && node.GetState() == metav1.NodeState_NODE_STATE_DRAINING
}

func (s *sharedPlannerState) requestLeaderTransfer(report *groupLeaderReport, to raftcore.ReplicaID) {
	if len(s.leaderTransfers) < s.controller.cfg.Plan.Transfers {
		s.leaderTransfers = append(s.leaderTransfers, LeaderTransferRequest{LeaderNode: report.leaderNode, Group: raftcore.GroupID(report.GetGroupId()), Term: report.GetTerm(), TargetReplica: to})
	}
}

// replaceEvictedReplicas returns a Raft group's new list of nodes, with a new node for each member
// that must leave its current one. If no node is eligible, the member stays and is recorded as
// stuck.
//
// changed is false if a stuck member's node has been removed from the cluster, because a new
// replica set cannot include a removed node.
func (p *planningRound) replaceEvictedReplicas(g metadata.Group, members []metadata.Member) (next []raftcore.NodeID, changed bool) {
	taken, racks := map[raftcore.NodeID]bool{}, map[string]int{}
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
		n := p.pickNodeForReplica(g, taken, racks)
		if n == 0 {
			_, member := p.clusterMetadata.Node(m.Node)
			impossible = impossible || !member
			// A replica beyond the replication factor needs no replacement.
			if len(members) <= g.Copies() {
				p.recordUnmovableReplica(g, m.Node, reason)
			}
			next = append(next, m.Node)
			continue
		}
		taken[n], changed = true, true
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

// pickNodeForReplica returns the node for a new replica of g, or 0 if none is eligible. It prefers
// the rack with the fewest of g's replicas, then the node with the fewest replicas, then the lowest
// node ID.
func (s *sharedPlannerState) pickNodeForReplica(g metadata.Group, taken map[raftcore.NodeID]bool, racks map[string]int) raftcore.NodeID {
	var best raftcore.NodeID
	for _, n := range s.clusterMetadata.Nodes() {
		id := raftcore.NodeID(n.GetNodeId())
		if taken[id] || !s.acceptsReplicas(n) || s.hasPendingReplicaDeletion(id, g.ID) {
			continue
		}
		if best == 0 || cmp.Or(cmp.Compare(racks[n.GetRack()], racks[s.rackOf(best)]), cmp.Compare(s.replicasPerNode[id], s.replicasPerNode[best])) < 0 {
			best = id
		}
	}
	return best
}

// acceptsReplicas reports whether a node is alive, has a recent report, is not draining, and has a
// disk that is neither stalled nor full.
func (s *sharedPlannerState) acceptsReplicas(n *metav1.Node) bool {
	id := raftcore.NodeID(n.GetNodeId())
	rep := s.controller.recentNodeReport(id)
	return rep != nil && s.controller.isAlive(id) && n.GetState() != metav1.NodeState_NODE_STATE_DRAINING && !rep.GetDiskStalled() && !rep.GetDiskFull()
}

// hasPendingReplicaDeletion reports whether a node still has to delete an older replica of the
// group.
func (s *sharedPlannerState) hasPendingReplicaDeletion(n raftcore.NodeID, g raftcore.GroupID) bool {
	return slices.ContainsFunc(s.clusterMetadata.Removals(n), func(r metadata.Removal) bool { return r.Group == g })
}

func (p *planningRound) recordUnmovableReplica(g metadata.Group, n raftcore.NodeID, reason string) {
	s := p.unmovableByNode[n]
	if s == nil {
		s = &unmovableReplicas{evictionReason: reason, examplePartition: fmt.Sprintf("topic %s partition %d (Raft group %d)", g.Topic.GetName(), g.Partition, g.ID)}
		p.unmovableByNode[n] = s
	}
	s.replicaCount++
}
