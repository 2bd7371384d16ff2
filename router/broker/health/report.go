package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/internal/healthkind"
	"github.com/multiraftd/multiraftd/internal/remedy"
	"github.com/multiraftd/multiraftd/internal/usertext"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// HealthReport returns the cluster's health report. authorizationEnabled is true if ACLs are
// enforced.
func (c *ClusterView) HealthReport(authorizationEnabled bool) *multiraftv1.ClusterHealthResponse {
	var reasons []*multiraftv1.HealthReason
	notes := slices.Concat(c.upgradeProgressNotes(), c.finishedReplacementNotes())

	for _, check := range []func() (reasons, notes []*multiraftv1.HealthReason){
		c.metadataVoterFindings,
		c.kafkaAddressFindings,
		c.tieringFindings,
		newRackFailureCheck(c).findings,
	} {
		moreReasons, moreNotes := check()
		reasons = append(reasons, moreReasons...)
		notes = append(notes, moreNotes...)
	}

	if authorizationEnabled {
		reasons = append(reasons, c.missingNodeCertProblems()...)
		notes = slices.Concat(notes, anonymousAccessNotes(c.meta.Access()), c.superUserNotes())
	}

	reasons = append(reasons, c.unenforcedACLProblems(authorizationEnabled)...)
	reasons = append(reasons, c.mergeNodeFindings((*multiraftv1.NodeStatusResponse).GetQueueProblems)...)
	notes = append(notes, c.mergeNodeFindings((*multiraftv1.NodeStatusResponse).GetAccessNotes)...)
	topics := slices.Collect(c.meta.Topics())
	notes = append(notes, futureLogTimeNotes(topics, c.raftGroups, c.nowMillis)...)
	notes = append(notes, unmatchableACLNotes(c.meta.Access().Rules())...)
	notes = slices.Concat(notes, c.plaintextListenerNotes(), blockedAutoCreationNotes(c.meta.AutoCreateBlocks()),
		uncompactedTopicNotes(topics), unfinishedRestoreNotes(topics),
		longTransactionNotes(c.raftGroups, c.nowMillis), MergeConsumerLagNotes(c.nodes, c.statusByNode), c.queueNotes(),
		c.offsetsTopicNotes(),
		c.sealingNotes(), c.faultToleranceNotes(), largeBatchNotes(c.meta, c.isDevelopment), c.kafkaAuthNotes(),
		c.lowReplicationNotes(), c.demotionNotes(),
		c.leaderPreferenceNotes(), c.mergeNodeFindings((*multiraftv1.NodeStatusResponse).GetControllerNotes),
		c.limitNotes(), c.failedLoginNotes(), c.identityProviderNotes(), c.invalidRecordNotes())

	resp := &multiraftv1.ClusterHealthResponse{Reasons: slices.Concat(c.replicaProblems(), reasons), Notes: notes}
	resp.Healthy = len(resp.GetReasons()) == 0
	if !resp.GetHealthy() {
		resp.Problems = slices.Concat(c.ByCause().replicaProblems(), reasons)
	}
	return resp
}

// replicaProblems returns the first part of the report, which has all findings that can be merged.
func (c *ClusterView) replicaProblems() []*multiraftv1.HealthReason {
	return slices.Concat(c.availabilityProblems(), c.closedKafkaListenerProblems(), c.underReplicationFindings())
}

// availabilityProblems returns the problems with nodes, disks and replicas that make the cluster
// unhealthy. Root causes, such as a dead node, come before their effects, such as a leaderless
// partition.
func (c *ClusterView) availabilityProblems() []*multiraftv1.HealthReason {
	if len(c.nodes) == 0 {
		// No node is registered yet, so the cluster is still bootstrapping. Report only that.
		return []*multiraftv1.HealthReason{{
			Kind: healthkind.Bootstrapping,
			What: "the cluster is still bootstrapping: no node is registered yet",
			Why: fmt.Sprintf("nodes can register only after the metadata Raft group has elected a leader. "+
				"The election requires a majority of the bootstrap nodes %v", c.raftGroups[0].assignedNodes),
			Try: "wait a moment. If the problem persists, start the bootstrap nodes that are down " +
				"and check their logs",
		}}
	}

	var unregistered, diverged FindingList
	failed, lost := c.newGroupFindingList(), c.newGroupFindingList()
	leaderless, missing := c.newGroupFindingList(), c.newGroupFindingList()

	for _, n := range c.raftGroups[0].assignedNodes {
		if c.nodeRecord(n) == nil {
			unregistered.Add(ofNode(healthkind.NodeUnregistered, n),
				fmt.Sprintf("node %d is not registered", n),
				"the node is a member of the metadata Raft group but has not registered its addresses yet",
				"if the node is starting or was just removed from the cluster, wait a moment for this problem to "+
					"clear. Otherwise, start the node")
		}
	}

	for _, g := range c.raftGroups {
		for _, st := range g.failedReplicas {
			failed.about(&g, fmt.Sprintf("have a failed replica on node %d", st.GetNodeId()), st.GetFailure()).Add(
				ofReplica(healthkind.ReplicaFailed, g.id, st.GetNodeId()),
				fmt.Sprintf("the replica of %s on node %d has failed", g.displayName, st.GetNodeId()),
				st.GetFailure(), c.failedReplicaAdvice(&g, raftcore.NodeID(st.GetNodeId())))
		}

		if g.quorumLost { // lost quorum explains the Raft group's other problems, so skip them
			lost.about(&g, "have permanently lost their quorum", sortedNodes(g.decommissionedNodes)).Add(
				ofGroup(healthkind.QuorumLost, g.id),
				g.displayName+" has permanently lost its quorum",
				fmt.Sprintf(
					"nodes %v were removed and cannot rejoin, and the Raft group's remaining voters "+
						"are not a majority", g.decommissionedNodes),
				g.lostQuorumAdvice(c.platform))
			continue
		}

		if g.leader == 0 {
			leaderless.about(&g, "have no leader", c.unresponsiveNodes(g.assignedNodes)).Add(
				ofGroup(healthkind.NoLeader, g.id),
				g.displayName+" has no leader",
				fmt.Sprintf("none of the reachable replicas is the leader. A leader election requires a majority of "+
					"nodes %v. Currently, %s", g.assignedNodes, c.describeUnresponsiveNodes(g.assignedNodes)),
				c.leaderlessAdvice(&g))
		}

		for _, n := range g.divergedNodes {
			diverged.Add(ofReplica(healthkind.ReplicaDiverged, g.id, n),
				fmt.Sprintf("the replica of %s on node %d has diverged from the leader", g.displayName, n),
				"the replica and the leader applied the same log entries but have different state, "+
					"so one of them is wrong", c.divergedReplicaAdvice(&g, n))
		}

		// In a merged report, the finding about a node that is down counts its Raft groups.
		absent := g.nodesWithoutRunningReplica
		if len(absent) > 0 && !(c.mergesByCause && slices.ContainsFunc(absent, c.isDown)) {
			missing.about(&g, "are under-replicated", c.missingReplicaAdvice(&g)).Add(
				ofGroup(healthkind.UnderReplicated, g.id),
				g.displayName+" is under-replicated",
				fmt.Sprintf("the Raft group should have replicas on nodes %v, but no replica is running on nodes %v",
					g.assignedNodes, g.nodesWithoutRunningReplica),
				c.missingReplicaAdvice(&g))
		}
	}

	return slices.Concat(c.cutOffFromMajorityProblems(), c.unresponsiveNodeProblems(), c.nodeConnectivityProblems(),
		unregistered.findingsWithOverflowSummary(), c.diskProblems(), diverged.findingsWithOverflowSummary(),
		c.corruptionProblems(), failed.findingsWithOverflowSummary(), lost.findingsWithOverflowSummary(),
		leaderless.findingsWithOverflowSummary(), missing.findingsWithOverflowSummary(), c.voterSnapshotProblems(),
		c.placementControllerProblems())
}

// lostQuorumAdvice returns how to recover or export a partition that has permanently lost its
// quorum. The advice includes a command that exports the records. That command names an end offset,
// because only a leader could look up the end of the log.
func (g *raftGroupState) lostQuorumAdvice(platform remedy.Platform) string {
	recoverAdvice := platform.Recover() + ", which restores the partition from its most up-to-date replica. " +
		"If no replica is left, the partition restarts empty"
	if g.placement.Coordinates() {
		return recoverAdvice
	}

	left := "export the records that you need from the topic's other partitions; " +
		"this partition has no records left to export"
	if start, end := g.replicaWithLongestLog.GetLogStart(), g.replicaWithLongestLog.GetHighWatermark(); end > start {
		left = fmt.Sprintf(
			"export the partition's remaining records: %s. Also export what you need from the topic's other partitions",
			usertext.Command("mrctl consume %s --partition %s --to %s", g.topic, g.partition, end))
	}

	return recoverAdvice + ". If you cannot stop the cluster, " + left + ". " +
		fmt.Sprintf("After the export, delete the topic: %s. Restore the topic from a backup if you have one",
			usertext.Command("mrctl topic delete %s", g.topic))
}

// cliCommandsToReplaceNode returns the steps that replace node n with a new node.
func (c *ClusterView) cliCommandsToReplaceNode(n raftcore.NodeID) string {
	return c.platform.ReplaceNode(uint64(n), c.nodeRecord(n).GetPeerAddr(), c.addrForJoinCommand(n))
}

// addNodeAdvice returns how to add a node to the cluster.
func (c *ClusterView) addNodeAdvice() string { return c.platform.AddNode(c.addrForJoinCommand(0), "") }

// addrForJoinCommand returns an address for the advice on joining a new node to the cluster. It is
// the client address of a responding node other than the excluded one, or "CLIENT_ADDR" if there is
// none.
func (c *ClusterView) addrForJoinCommand(exclude raftcore.NodeID) string {
	for _, n := range c.nodes {
		if id := raftcore.NodeID(n.GetNodeId()); id != exclude && c.statusByNode[id] != nil {
			return n.GetClientAddr()
		}
	}
	return "CLIENT_ADDR"
}

// unresponsiveNodes returns the given nodes that did not respond, in ascending order.
func (c *ClusterView) unresponsiveNodes(nodes []raftcore.NodeID) []raftcore.NodeID {
	return slices.DeleteFunc(sortedNodes(nodes), func(n raftcore.NodeID) bool { return c.statusByNode[n] != nil })
}

func sortedNodes(nodes []raftcore.NodeID) []raftcore.NodeID {
	return slices.Sorted(slices.Values(nodes))
}

func (c *ClusterView) describeUnresponsiveNodes(members []raftcore.NodeID) string {
	dead := c.unresponsiveNodes(members)
	if len(dead) == 0 {
		return "all of these nodes respond"
	}
	return fmt.Sprintf("nodes %v do not respond", dead)
}

// failedReplicaAdvice returns how to fix a failed replica on node n:
//
//  1. Restart the node.
//  2. Rebuild the replica by moving the partition off the node and back.
//
// If the node's replica of the metadata Raft group has failed too, the node cannot process moves.
// The second step is then to replace the node.
func (c *ClusterView) failedReplicaAdvice(g *raftGroupState, n raftcore.NodeID) string {
	restart := fmt.Sprintf("restart node %d and keep its log for a bug report", n)
	if c.raftGroups[0].hasFailedReplicaOn(n) {
		if len(c.nodes) < 2 {
			return restart
		}
		return fmt.Sprintf("restart node %d and keep its log for a bug report. If the replica fails again, "+
			"stop the node and replace it: %s", n, c.cliCommandsToReplaceNode(n))
	}

	if len(g.assignedNodes) < 2 {
		return restart
	}

	return fmt.Sprintf("restart node %d and keep its log for a bug report. If the replica fails again, replace it: %s",
		n, cliCommandsToReplaceReplica(g, n))
}

// cliCommandsToReplaceReplica returns the commands that replace the replica on node n with a new
// one.
func cliCommandsToReplaceReplica(g *raftGroupState, n raftcore.NodeID) string {
	without := slices.DeleteFunc(slices.Clone(g.assignedNodes), func(m raftcore.NodeID) bool { return m == n })
	return usertext.Command("mrctl partition move %s %s --to "+formatNodeList(without)+" --fewer-copies",
		g.topic, g.partition) +
		" && " + usertext.Command("mrctl partition move %s %s --to "+formatNodeList(g.assignedNodes), g.topic,
		g.partition)
}

func (g *raftGroupState) hasFailedReplicaOn(n raftcore.NodeID) bool {
	return slices.ContainsFunc(g.failedReplicas, func(st *multiraftv1.ReplicaStatus) bool {
		return st.GetNodeId() == uint64(n)
	})
}

func (c *ClusterView) missingReplicaAdvice(g *raftGroupState) string {
	for _, n := range g.nodesWithoutRunningReplica {
		if c.statusByNode[n] == nil && !slices.Contains(g.decommissionedNodes, n) && !c.isReplaced(n) {
			return fmt.Sprintf("start node %d again; its replica catches up automatically", n)
		}
	}

	if advice := c.replacementAdvice(c.unresponsiveNodes(g.nodesWithoutRunningReplica)); advice != "" {
		return advice
	}

	if len(g.decommissionedNodes) > 0 {
		return fmt.Sprintf("wait while the replicas of the removed nodes %v are rebuilt on other nodes. "+
			"If no other node can hold the replicas, add a node: %s",
			sortedNodes(g.decommissionedNodes), c.addNodeAdvice())
	}

	return "wait while the missing replicas are built. If a replica has failed, restart its node"
}

func formatNodeList(nodes []raftcore.NodeID) string {
	var parts []string
	for _, n := range nodes {
		parts = append(parts, fmt.Sprint(n))
	}
	return strings.Join(parts, ",")
}

// placementControllerProblems returns the problems that keep the controller from placing or moving
// replicas. They come from the status of the metadata leader, where the controller runs.
func (c *ClusterView) placementControllerProblems() []*multiraftv1.HealthReason {
	findings := c.withDiskUsage(c.statusByNode[c.raftGroups[0].leader].GetFindings())
	if c.mergesByCause {
		return c.mergeLagFindings(findings)
	}
	return findings
}

// MergeConsumerLagNotes collects the health notes about lagging consumer groups from the status
// responses of all nodes.
func MergeConsumerLagNotes(
	nodes []*metav1.Node, responses map[raftcore.NodeID]*multiraftv1.NodeStatusResponse,
) []*multiraftv1.HealthReason {
	var behind FindingList
	for _, n := range nodes {
		resp := responses[raftcore.NodeID(n.GetNodeId())]
		for _, r := range resp.GetConsumerNotes() {
			behind.add(r)
		}
		behind.omittedCount += int(resp.GetConsumerNotesMore())
	}
	return behind.findingsWithOverflowSummary()
}
