package controller

import (
	"slices"

	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/leadership"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// A partition counts as busy for this long after its size has changed, or a client has read from its leader.
const busyMinutes = 5

// leaderPlanner describes the cluster to package leadership, and requests the transfers of its plan.
// It also collects health findings, which describe problems that the controller cannot fix.
type leaderPlanner struct {
	*sharedPlannerState

	healthFindings []actors.Finding
	traffic        clusterTraffic
	// proposedTransfers lists the transfers for traffic that may not start yet.
	proposedTransfers []leadership.Transfer
	// replicasBeingMovedAway holds the replicas that rebalancing will move off their nodes. It is
	// empty unless rebalancing has replica moves in progress.
	replicasBeingMovedAway map[raftGroupNodeKey]bool
}

type raftGroupNodeKey struct {
	group raftcore.GroupID
	node  raftcore.NodeID
}

// balanceLeaders requests the transfers that leadership.Plan chooses.
//
//   - It runs only when the controller has been active for a minute, all live nodes have sent a
//     status report, and no replicas are moving. Replica moves that rebalancing started do not
//     block it, because they can take hours.
//   - It moves a Raft group's leader at most once a minute.
//   - It counts transfers requested in the last minute as done, so that stale reports cannot make
//     it move too many leaders.
func (l *leaderPlanner) balanceLeaders() {
	c := l.controller
	nodes, allHaveReported := l.nodesForLeadership()
	automaticMoves := len(c.rebalancing.runningMoves)
	isPaused := !allHaveReported || l.movesInProgressCount > automaticMoves ||
		automaticMoves == 0 && len(l.metadataCommands) > 0 || len(l.leaderTransfers) > 0 ||
		c.nowTicks-c.termStartTick < c.cfg.MinuteTicks

	timers := &c.leaderTimers
	timers.observe(c.nowTicks, nodes, l.clusterMetadata.NextGroupID(),
		l.movesInProgressCount > 0 && c.rebalancing.followsNodeChange)
	if isPaused {
		return
	}

	if automaticMoves > 0 {
		l.findReplicasBeingMovedAway()
	}

	result := leadership.Plan(leadership.Cluster{
		Nodes:            nodes,
		Topics:           l.topicsForLeadership(),
		CountsInTotals:   timers.countsInTotals,
		TotalsHaveWaited: timers.haveTotalsWaited(),
		SkipsTolerance:   timers.skipsTolerance(),
		IsMovingReplicas: automaticMoves > 0,
		TransfersMax:     c.cfg.Plan.Balance,

		IsTrafficKnown:    l.traffic.isKnown,
		MayBalanceTraffic: timers.hasTrafficWaited() && l.clusterMetadata.RebalancingEnabled(),
	})
	timers.recordImbalances(result)
	l.proposedTransfers = result.Proposed

	for _, t := range result.Transfers {
		g, _ := l.clusterMetadata.Group(t.Group)
		i := slices.IndexFunc(g.Current, func(m metadata.Member) bool { return m.Node == t.To })
		l.moveLeader(c.leaderReport(t.Group), g.Current[i], t.Reason)
	}
}

func (l *leaderPlanner) nodesForLeadership() (nodes leadership.Nodes, allHaveReported bool) {
	c := l.controller
	withoutKafka := metadata.NodesLackingKafkaListener(l.clusterMetadata.Nodes())
	if !slices.ContainsFunc(l.clusterMetadata.Nodes(), func(n *metav1.Node) bool {
		id := raftcore.NodeID(n.GetNodeId())
		return l.acceptsLeaders(id) && !slices.Contains(withoutKafka, id)
	}) {
		withoutKafka = nil
	}

	allHaveReported = true
	for _, n := range l.clusterMetadata.Nodes() {
		node := leadership.Node{ID: raftcore.NodeID(n.GetNodeId()), Rack: n.GetRack()}
		switch {
		case slices.Contains(c.latestClusterTick.DemotedNodes, node.ID):
			node.Condition = leadership.Demoted
		case !l.acceptsLeaders(node.ID):
			node.Condition = leadership.Unready
		case slices.Contains(withoutKafka, node.ID):
			node.Condition = leadership.NoKafkaListener
		}

		nodes = append(nodes, node)
		allHaveReported = allHaveReported && (!c.isAlive(node.ID) || c.recentNodeReport(node.ID) != nil)
	}
	return nodes, allHaveReported
}

func (l *leaderPlanner) findReplicasBeingMovedAway() {
	c := l.controller
	l.replicasBeingMovedAway = map[raftGroupNodeKey]bool{}
	for _, m := range c.rebalancing.plannedMoves {
		l.replicasBeingMovedAway[raftGroupNodeKey{m.Group, m.From}] = true
	}

	for _, m := range c.rebalancing.runningMoves { // The order does not matter for a set.
		l.replicasBeingMovedAway[raftGroupNodeKey{m.Group, m.From}] = true
	}
}

// topicsForLeadership omits the Raft groups that have no leader.
func (l *leaderPlanner) topicsForLeadership() []leadership.Topic {
	c, meta := l.controller, l.clusterMetadata
	topics := make([]leadership.Topic, 0, meta.TopicCount()+1)
	// The topics share these two arrays, which saves an allocation for each partition.
	groups := make([]leadership.Group, 0, len(c.leaderReports))
	successors := make([]raftcore.NodeID, 0, 2*len(c.leaderReports))

	for t := range meta.TopicsAndCoordinators {
		firstGroup, awaitsLeaders := len(groups), false
		for i := range t.GetPartitions() {
			g := meta.GroupOf(t, i)
			report := c.leaderReport(g.ID)
			if report == nil {
				awaitsLeaders = awaitsLeaders || c.leaderTimers.isYoung(g.ID)
				continue
			}

			leader, firstSuccessor := report.leaderNode, len(successors)
			if last, hasMoved := c.lastLeaderChangeTick[g.ID]; !hasMoved || c.nowTicks-last >= c.cfg.MinuteTicks {
				successors = l.appendSuccessors(successors, g, report)
			} else if report.leaderTransferTarget != 0 {
				leader = report.leaderTransferTarget
			}

			groups = append(groups, leadership.Group{
				ID: g.ID, Leader: leader, Successors: successors[firstSuccessor:],
				FirstReplica: g.Current[0].Node, IsPinned: g.Pinned, Activity: c.activityOf(report),
				BytesPerSecond: report.traffic.bytesPerSecond,
			})
		}

		topics = append(topics, leadership.Topic{
			ID: t.GetTopicId(), Preference: meta.LeaderPreference(t), Groups: groups[firstGroup:],
			HasWaited: c.leaderTimers.hasTopicWaited(t.GetTopicId()), AwaitsLeaders: awaitsLeaders,
		})
	}
	return topics
}

func (c *controller) activityOf(report *groupLeaderReport) leadership.Activity {
	switch {
	case report.GetHasLockedJobs():
		return leadership.HasLockedJobs
	case c.nowTicks < report.busyUntilTick:
		return leadership.Busy
	}
	return leadership.Idle
}

// appendSuccessors appends the nodes whose replicas could take over the leadership of g now.
func (l *leaderPlanner) appendSuccessors(
	nodes []raftcore.NodeID, g metadata.Group, report *groupLeaderReport,
) []raftcore.NodeID {
	if g.Moving || len(report.GetConfState().GetVotersOutgoing()) > 0 {
		return nodes
	}

	for _, m := range g.Current {
		if m.Node != report.leaderNode && !l.replicasBeingMovedAway[raftGroupNodeKey{g.ID, m.Node}] &&
			l.canLead(g, m, report) {
			nodes = append(nodes, m.Node)
		}
	}
	return nodes
}

// moveLeader requests a leadership transfer, and records it so that later plans count it as done.
func (l *leaderPlanner) moveLeader(report *groupLeaderReport, to metadata.Member, why leadership.Reason) {
	l.requestLeaderTransfer(report, to.ID, why)
	l.controller.lastLeaderChangeTick[raftcore.GroupID(report.GetGroupId())] = l.controller.nowTicks
	report.leaderTransferTarget = to.Node
}

// canLead reports whether m is an intact, caught-up voter that can serve as many records of g as the leader.
func (l *leaderPlanner) canLead(g metadata.Group, m metadata.Member, report *groupLeaderReport) bool {
	_, corrupt := l.controller.corruptReplicas[replicaKey{g.ID, m.ID}]
	_, failed := l.controller.failedReplicas[replicaKey{g.ID, m.ID}]
	return !corrupt && !failed && slices.Contains(report.GetConfState().GetVoters(), uint64(m.ID)) &&
		!slices.Contains(report.GetLagging(), uint64(m.ID)) &&
		(!l.lacksRemoteStorage(m.Node, g) || l.lacksRemoteStorage(report.leaderNode, g))
}

// acceptsLeaders reports whether a node may be given leaders. It may not while it is draining, demoted,
// stopping, down, recently recovered or out of disk space, or if its disk has stalled in the last minute.
func (l *leaderPlanner) acceptsLeaders(n raftcore.NodeID) bool {
	c := l.controller
	rep := c.recentNodeReport(n)
	return rep != nil && c.isAlive(n) && !l.isDraining(n) && !rep.GetDiskFull() &&
		c.nowTicks >= c.nodeReports[n].stallExpiryTick && !slices.Contains(c.latestClusterTick.StoppingNodes, n) &&
		!slices.Contains(c.latestClusterTick.PossiblyDownNodes, n) &&
		!slices.Contains(c.latestClusterTick.DemotedNodes, n)
}
