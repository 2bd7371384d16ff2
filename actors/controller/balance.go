package controller

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/internal/remedy"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// leaderPlanner balances Raft leaders across nodes. It also collects health findings, which
// describe problems that the controller cannot fix.
type leaderPlanner struct {
	*sharedPlannerState

	healthFindings []actors.Finding
	// raftGroupsByLeaderNode lists the Raft groups that each node leads, sorted by Raft group ID.
	raftGroupsByLeaderNode map[raftcore.NodeID][]raftcore.GroupID
	// replicasBeingMovedAway holds the replicas that rebalancing will move off their nodes. It is
	// empty unless rebalancing has replica moves in progress.
	replicasBeingMovedAway map[raftGroupNodeKey]bool
	// leadersPerNodeMax caps leader balancing: a node that leads this many Raft groups is given no
	// more leaderships.
	leadersPerNodeMax int
}

type raftGroupNodeKey struct {
	group raftcore.GroupID
	node  raftcore.NodeID
}

// balanceLeaders moves leaderships from the busiest node to nodes that lead at least two fewer Raft
// groups.
//
//   - It runs only when the controller has been active for a minute, all live nodes have sent a
//     status report, and no replicas are moving. Replica moves that rebalancing started do not
//     block it, because they can take hours (see limitTransfersWhileRebalancing).
//   - It moves a Raft group's leader at most once a minute.
//   - It counts transfers requested in the last minute as done, so that stale reports cannot make
//     it move too many leaders.
//   - It gives no leaders to nodes that are draining, demoted, stopping, down, recently recovered
//     or out of disk space, or whose disk has stalled in the last minute.
//   - It moves leaders off nodes without a Kafka address, unless no node has one.
//   - It keeps the leader of a pinned partition on the first replica, whatever the leader counts.
func (l *leaderPlanner) balanceLeaders() {
	c := l.controller
	automaticMoves := len(c.rebalancing.runningMoves)
	if l.movesInProgressCount > automaticMoves || automaticMoves == 0 && len(l.metadataCommands) > 0 ||
		len(l.leaderTransfers) > 0 || c.nowTicks-c.termStartTick < c.cfg.MinuteTicks {
		return
	}

	leaders := map[raftcore.NodeID]int{}
	for _, n := range l.clusterMetadata.Nodes() {
		id := raftcore.NodeID(n.GetNodeId())
		if !c.isAlive(id) {
			continue
		}
		if c.recentNodeReport(id) == nil {
			return
		}
		if l.acceptsLeaders(id) {
			leaders[id] = 0
		}
	}

	excluded := l.excludeNodesWithoutKafka(leaders)
	l.raftGroupsByLeaderNode = map[raftcore.NodeID][]raftcore.GroupID{}
	l.leadersPerNodeMax = math.MaxInt
	for _, g := range slices.Sorted(maps.Keys(c.leaderReports)) {
		if report := c.leaderReport(g); report != nil {
			node := report.leaderNode
			l.raftGroupsByLeaderNode[node] = append(l.raftGroupsByLeaderNode[node], g)
			if report.leaderTransferTarget != 0 && c.nowTicks-c.lastLeaderChangeTick[g] < c.cfg.MinuteTicks {
				node = report.leaderTransferTarget
			}
			if _, counts := leaders[node]; counts {
				leaders[node]++
			}
		}
	}

	if automaticMoves > 0 {
		l.limitTransfersWhileRebalancing(len(leaders))
	}

	restored := l.restorePinnedLeaders(leaders)
	for range c.cfg.Plan.Balance - restored {
		if !l.moveLeaderToNodeWithKafka(excluded, leaders) && !l.rebalanceOneLeader(leaders) {
			return
		}
	}
}

// limitTransfersWhileRebalancing sets two limits on leader balancing while rebalancing is moving
// replicas. Both prevent leadership transfers that would later have to be undone:
//
//   - A replica that is about to be moved to another node must not become a leader.
//   - A node must not get more than the average number of leaders.
func (l *leaderPlanner) limitTransfersWhileRebalancing(eligibleNodes int) {
	c := l.controller
	l.leadersPerNodeMax = len(c.leaderReports) / max(1, eligibleNodes)
	l.replicasBeingMovedAway = map[raftGroupNodeKey]bool{}
	for _, m := range c.rebalancing.plannedMoves {
		l.replicasBeingMovedAway[raftGroupNodeKey{m.Group, m.From}] = true
	}

	for _, m := range c.rebalancing.runningMoves { // The order does not matter for a set.
		l.replicasBeingMovedAway[raftGroupNodeKey{m.Group, m.From}] = true
	}
}

// excludeNodesWithoutKafka deletes the nodes that lack a required Kafka listener from the leaders map
// and returns them. If that would leave no node, the function deletes nothing.
func (l *leaderPlanner) excludeNodesWithoutKafka(leaders map[raftcore.NodeID]int) (excluded []raftcore.NodeID) {
	for _, id := range metadata.NodesLackingKafkaListener(l.clusterMetadata.Nodes()) {
		if _, ok := leaders[id]; ok {
			excluded = append(excluded, id)
		}
	}

	if len(excluded) == len(leaders) {
		return nil
	}

	for _, id := range excluded {
		delete(leaders, id)
	}
	return excluded
}

// moveLeaderToNodeWithKafka moves one leadership to a node that Kafka clients can reach. excluded
// lists the nodes that lack a Kafka listener, and leaders holds the leader count of each possible
// destination. The destination with the fewest leaders is tried first. The result reports whether a
// transfer was requested.
func (l *leaderPlanner) moveLeaderToNodeWithKafka(excluded []raftcore.NodeID, leaders map[raftcore.NodeID]int) bool {
	nodes := sortByLeaderCount(leaders)
	for _, from := range excluded {
		for _, to := range slices.Backward(nodes) {
			if l.requestLeaderMove(from, to) {
				leaders[to]++
				return true
			}
		}
	}
	return false
}

// sortByLeaderCount returns the nodes in descending order of their leader counts.
func sortByLeaderCount(leaders map[raftcore.NodeID]int) []raftcore.NodeID {
	return slices.SortedFunc(maps.Keys(leaders), func(a, b raftcore.NodeID) int {
		return cmp.Or(cmp.Compare(leaders[b], leaders[a]), cmp.Compare(a, b))
	})
}

// requestLeaderMove requests one leadership transfer between two nodes. It picks a Raft group that
// the source node leads and that the destination node can take over. It returns false if there is
// no such Raft group.
func (l *leaderPlanner) requestLeaderMove(from, to raftcore.NodeID) bool {
	report, replica := l.findLeaderTransferCandidate(from, to)
	if report == nil {
		return false
	}
	l.moveLeader(report, replica, to)
	return true
}

// moveLeader requests a leadership transfer, and records it so that later plans count it as done.
func (l *leaderPlanner) moveLeader(report *groupLeaderReport, replica raftcore.ReplicaID, to raftcore.NodeID) {
	l.requestLeaderTransfer(report, replica)
	l.controller.lastLeaderChangeTick[raftcore.GroupID(report.GetGroupId())] = l.controller.nowTicks
	report.leaderTransferTarget = to
}

// rebalanceOneLeader requests one leadership transfer that improves the balance, and updates the
// per-node counts in leaders. It returns false if there is no such transfer.
func (l *leaderPlanner) rebalanceOneLeader(leaders map[raftcore.NodeID]int) bool {
	nodes := sortByLeaderCount(leaders)
	for _, from := range nodes {
		for _, to := range slices.Backward(nodes) {
			if leaders[from]-leaders[to] < 2 {
				break
			}
			if leaders[to] < l.leadersPerNodeMax && l.requestLeaderMove(from, to) {
				leaders[from]--
				leaders[to]++
				return true
			}
		}
	}
	return false
}

// findLeaderTransferCandidate finds a Raft group whose leadership can move from one node to
// another. The source node must lead the Raft group, and the destination node must have a caught-up
// voter. The function returns the leader's status report and that voter. If possible, it picks a
// Raft group whose preferred leader (the first replica) is on the destination node.
func (l *leaderPlanner) findLeaderTransferCandidate(
	from, to raftcore.NodeID,
) (found *groupLeaderReport, replica raftcore.ReplicaID) {
	for _, id := range l.raftGroupsByLeaderNode[from] {
		successor, isPreferred := l.successorOn(id, to)
		if isPreferred {
			return l.controller.leaderReport(id), successor
		}
		if found == nil && successor != 0 {
			found = l.controller.leaderReport(id)
			replica = successor
		}
	}
	return found, replica
}

// successorOn returns the replica on the given node if it can take over the leadership of a Raft
// group now, and otherwise 0. It also reports whether that replica is the preferred leader.
func (l *leaderPlanner) successorOn(id raftcore.GroupID, to raftcore.NodeID) (raftcore.ReplicaID, bool) {
	c := l.controller
	report := c.leaderReport(id)
	last, moved := c.lastLeaderChangeTick[id]
	if id == raftcore.MetadataGroup || moved && c.nowTicks-last < c.cfg.MinuteTicks ||
		len(report.GetConfState().GetVotersOutgoing()) > 0 {
		return 0, false
	}

	g, ok := l.clusterMetadata.Group(id)
	if !ok || g.Moving || l.replicasBeingMovedAway[raftGroupNodeKey{id, to}] {
		return 0, false
	}

	i := slices.IndexFunc(g.Current, func(m metadata.Member) bool { return m.Node == to })
	if i < 0 || !l.canLead(g, g.Current[i], report) {
		return 0, false
	}
	return g.Current[i].ID, i == 0
}

// canLead reports whether m is an intact, caught-up voter that can serve as many records of g as the leader.
func (l *leaderPlanner) canLead(g metadata.Group, m metadata.Member, report *groupLeaderReport) bool {
	_, corrupt := l.controller.corruptReplicas[replicaKey{g.ID, m.ID}]
	_, failed := l.controller.failedReplicas[replicaKey{g.ID, m.ID}]
	return !corrupt && !failed && slices.Contains(report.GetConfState().GetVoters(), uint64(m.ID)) &&
		!slices.Contains(report.GetLagging(), uint64(m.ID)) &&
		(!l.lacksRemoteStorage(m.Node, g) || l.lacksRemoteStorage(report.leaderNode, g))
}

// acceptsLeaders reports whether a node may be given leaders. See balanceLeaders.
func (l *leaderPlanner) acceptsLeaders(n raftcore.NodeID) bool {
	c := l.controller
	rep := c.recentNodeReport(n)
	return rep != nil && c.isAlive(n) && !l.isDraining(n) && !rep.GetDiskFull() &&
		c.nowTicks >= c.nodeReports[n].stallExpiryTick && !slices.Contains(c.latestClusterTick.StoppingNodes, n) &&
		!slices.Contains(c.latestClusterTick.PossiblyDownNodes, n) &&
		!slices.Contains(c.latestClusterTick.DemotedNodes, n)
}

// collectHealthFindings adds warnings to the cluster health report for replicas that cannot be
// moved and for lagging followers.
func (l *leaderPlanner) collectHealthFindings() {
	l.reportSpaceShortages()
	for _, n := range slices.Sorted(maps.Keys(l.unmovableReplicasByNode)) {
		s := l.unmovableReplicasByNode[n]
		f := actors.Finding{
			Node: n,
			What: fmt.Sprintf("%d replicas cannot be moved off node %d, including a replica of %s",
				s.replicaCount, n, s.examplePartition),
			Why: fmt.Sprintf("replicas must move off node %d (%s), but no other node can take them. "+
				"Every other node is down, draining, stalled, or already in the same Raft group", n, s.evictionReason),
			Try: "add a node: " + l.addNodeAdvice(n, ""),
		}

		if l.isDraining(n) {
			f.Try = fmt.Sprintf("%s. To cancel the drain instead: mrctl node drain %d --cancel", f.Try, n)
		}
		l.addHealthFinding(f)
	}

	for _, g := range slices.Sorted(maps.Keys(l.controller.leaderReports)) {
		l.reportLaggingFollowers(l.controller.leaderReport(g))
	}
}

func (l *leaderPlanner) addHealthFinding(f actors.Finding) {
	if len(l.healthFindings) < healthFindingsMax {
		l.healthFindings = append(l.healthFindings, f)
	}
}

// addNodeAdvice returns how to add a node that takes the replicas of node n. rack may be empty.
func (l *leaderPlanner) addNodeAdvice(n raftcore.NodeID, rack string) string {
	return remedy.Platform{
		InKubernetes:     l.controller.cfg.InKubernetes,
		RemoteStorage:    l.clusterMetadata.RemoteStorage().GetLocation(),
		NeedsCredentials: l.clusterMetadata.Access().Authorization(),
		KafkaListeners:   metadata.RequiredKafkaListenerNames(l.clusterMetadata.Nodes()),
	}.AddNode(l.otherLiveNodeAddr(n), rack)
}

// otherLiveNodeAddr returns the client address of a live node other than n, for use in a health
// warning. If there is no such node, it returns placeholder text.
func (l *leaderPlanner) otherLiveNodeAddr(n raftcore.NodeID) string {
	for _, node := range l.clusterMetadata.Nodes() {
		if id := raftcore.NodeID(node.GetNodeId()); id != n && l.controller.isAlive(id) {
			return node.GetClientAddr()
		}
	}
	return "CLIENT_ADDR"
}

// reportLaggingFollowers adds a health warning for each follower that has lagged for
// lagWarningElectionTimeouts. It skips failed replicas and replicas on nodes that are down. It also
// skips a learner that rebalancing has added, because copying the data to it may take hours.
func (l *leaderPlanner) reportLaggingFollowers(report *groupLeaderReport) {
	if report == nil {
		return
	}

	l.reportRefusedSnapshots(report)
	l.reportSlowCopies(report)

	id := raftcore.GroupID(report.GetGroupId())
	for _, r := range report.GetLagging() {
		if report.snapshotRefusal(raftcore.ReplicaID(r)) != nil || report.copyHistoryOf(r).cannotKeepUp() {
			continue
		}

		g, _ := l.clusterMetadata.Group(id)
		if g.Open.Automatic() && slices.Contains(report.GetConfState().GetLearners(), r) {
			continue
		}

		n := l.controller.nodeOfReplica(replicaKey{id, raftcore.ReplicaID(r)})
		if id == raftcore.MetadataGroup {
			n = raftcore.NodeID(r)
		}
		if _, failed := l.controller.failedReplicas[replicaKey{id, raftcore.ReplicaID(r)}]; failed {
			continue
		}

		_, member := l.clusterMetadata.Node(n)
		if !member || !l.controller.isAlive(n) ||
			l.controller.nowTicks-report.laggingSinceTick[r] <
				lagWarningElectionTimeouts*l.controller.cfg.ElectionTicks {
			continue
		}

		// Package health recognizes this finding by its What text, to merge the findings by node.
		why := "the replica has lagged behind its leader (node %d) for more than %d election timeouts"
		l.addHealthFinding(actors.Finding{
			What: fmt.Sprintf("the replica of Raft group %d on node %d lags behind the leader", id, n),
			Why:  fmt.Sprintf(why, report.leaderNode, lagWarningElectionTimeouts),
			Try: fmt.Sprintf("check the lag: mrctl group describe %d. If the lag is not shrinking, check the disk "+
				"and load of node %d; the replica catches up automatically once the node is fast enough", id, n),
		})
	}
}
