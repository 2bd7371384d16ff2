package controller

import (
	"fmt"
	"maps"
	"slices"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/internal/healthkind"
	"github.com/multiraftd/multiraftd/internal/remedy"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// collectHealthFindings adds warnings to the cluster health report for replicas that cannot be
// moved, for lagging followers and for hot partitions.
func (l *leaderPlanner) collectHealthFindings() {
	l.reportSpaceShortages()
	for _, n := range slices.Sorted(maps.Keys(l.unmovableReplicasByNode)) {
		s := l.unmovableReplicasByNode[n]
		f := actors.Finding{
			Kind: healthkind.ReplicasUnmovable,
			Node: n,
			What: fmt.Sprintf("%d replicas cannot be moved off node %d, including a replica of %s",
				s.replicaCount, n, s.examplePartition),
			Why: fmt.Sprintf("replicas must move off node %d (%s), but no other node can take them. "+
				"Every other node is down, draining, stalled, at its memory's limit, or already in the same Raft group",
				n, s.evictionReason),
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
	l.reportHotPartitions()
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

		// A node of release 0.6.0 parses the summary to merge the findings by node, so keep its wording.
		why := "the replica has lagged behind its leader (node %d) for more than %d election timeouts"
		l.addHealthFinding(actors.Finding{
			Kind:  healthkind.ReplicaLagging,
			Node:  n,
			Group: id,
			What:  fmt.Sprintf("the replica of Raft group %d on node %d lags behind the leader", id, n),
			Why:   fmt.Sprintf(why, report.leaderNode, lagWarningElectionTimeouts),
			Try: fmt.Sprintf("check the lag: mrctl group describe %d. If the lag is not shrinking, check the disk "+
				"and load of node %d; the replica catches up automatically once the node is fast enough", id, n),
		})
	}
}
