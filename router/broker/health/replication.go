package health

import (
	"fmt"
	"slices"

	"github.com/multiraftd/multiraftd/internal/healthkind"
	"github.com/multiraftd/multiraftd/internal/usertext"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// underReplicationFindings returns a finding for each partition that has fewer voters than its
// replication factor.
func (c *ClusterView) underReplicationFindings() []*multiraftv1.HealthReason {
	few := c.newGroupFindingList()
	most := map[*metav1.Topic]int{}
	for _, g := range c.raftGroups {
		most[g.placement.Topic] = max(most[g.placement.Topic], len(g.voters))
	}

	for _, g := range c.raftGroups {
		if want := wantedReplicaCount(&g); g.leader != 0 && !g.inJointConsensus && len(g.voters) < want {
			predicate := fmt.Sprintf("of topic %s have only %d of %d replicas", g.topic, len(g.voters), want)
			few.about(&g, predicate).Add(
				ofGroup(healthkind.TooFewReplicas, g.id),
				fmt.Sprintf("%s has only %d of %d replicas", g.displayName, len(g.voters), want),
				fmt.Sprintf("the replication factor is %d, but the partition has replicas only on nodes %v",
					want, g.voters), c.underReplicationAdvice(&g, most[g.placement.Topic]))
		}
	}

	return few.findingsWithOverflowSummary()
}

// lowReplicationNotes names the topics that have fewer replicas than the cluster's minimum.
func (c *ClusterView) lowReplicationNotes() []*multiraftv1.HealthReason {
	var notes FindingList
	advised := c.meta.AdvisedReplicationFactor()
	for t := range c.meta.TopicsByName() {
		factor := max(c.meta.ReplicationFactorOf(t), uint32(metadata.LowestReplicaCount(t)))
		if factor < advised && !t.GetIsOffsetsTopic() {
			notes.Add(OfKind(healthkind.LowReplicationFactor),
				fmt.Sprintf("topic %s has a replication factor of only %d", t.GetName(), factor),
				fmt.Sprintf("it survives fewer failures of nodes and disks than a topic with %d replicas", advised),
				raiseReplicationAdvice(t.GetName(), advised)+". If that is intended, lower "+
					metadata.MinReplicationSetting+" with mrctl cluster defaults")
		}
	}
	return notes.findingsWithOverflowSummary()
}

func raiseReplicationAdvice(topic string, factor uint32) string {
	return "raise the replication factor: " + usertext.Command("mrctl topic alter %s --replicas %s", topic, factor)
}

// wantedReplicaCount returns how many replicas a Raft group should have: the topic's replication
// factor for a partition, and metadata.CoordinatorReplicationFactor for a coordinator. It returns 0
// for the metadata Raft group, which is checked separately.
func wantedReplicaCount(g *raftGroupState) int {
	if g.placement.HasCoordinatorReplication() {
		return g.placement.Copies()
	}
	return int(g.placement.Topic.GetReplicas())
}

// underReplicationAdvice returns how to restore a partition's missing replicas. largestReplicaCount
// is the highest replica count among the topic's partitions. The advice never suggests a
// replication factor below that count, so that no other partition loses a replica.
func (c *ClusterView) underReplicationAdvice(g *raftGroupState, largestReplicaCount int) string {
	want := wantedReplicaCount(g)
	free := c.eligibleNodesForReplica(g.assignedNodes)
	missing := want - len(g.voters)
	switch {
	case len(free) < missing && g.placement.HasCoordinatorReplication():
		// A coordinator never needs more replicas than the cluster has nodes.
		return "start or remove the nodes that are down, and wait while the controller creates the missing replicas"
	case len(free) < missing:
		return fmt.Sprintf("add a node to hold the missing replicas of topic %s: %s", g.topic, c.addNodeAdvice())
	case g.placement.Moving || g.placement.Copies() == want:
		return "wait while the controller creates the missing replicas"
	}

	try := "restore the missing replicas: " + usertext.Command("mrctl topic alter %s --replicas %s", g.topic, want)
	if largestReplicaCount < want {
		try += ". If you want the topic to have fewer replicas, lower its replication factor instead: " +
			usertext.Command("mrctl topic alter %s --replicas %s", g.topic, largestReplicaCount)
	}
	return try
}

// eligibleNodesForReplica returns the nodes that could take a new replica: those that respond, are
// not draining, and are not in nodesWithReplica.
func (c *ClusterView) eligibleNodesForReplica(nodesWithReplica []raftcore.NodeID) (spare []raftcore.NodeID) {
	for _, n := range c.nodes {
		id := raftcore.NodeID(n.GetNodeId())
		if c.statusByNode[id] != nil && n.GetState() != metav1.NodeState_NODE_STATE_DRAINING &&
			!slices.Contains(nodesWithReplica, id) {
			spare = append(spare, id)
		}
	}
	return spare
}

// metadataVoterFindings warns if the metadata Raft group has only one or two voters. The failure of
// one voter would then block every admin operation. In a cluster of three or more nodes, this state
// results from draining nodes that were voters.
func (c *ClusterView) metadataVoterFindings() (problems, notes []*multiraftv1.HealthReason) {
	var few FindingList
	voters := c.raftGroups[0].voters
	if c.raftGroups[0].leader == 0 || len(voters) > 2 || len(c.nodes) < 2 {
		return nil, nil
	}

	few.Add(ofGroup(healthkind.MetadataVotersMissing, raftcore.MetadataGroup),
		fmt.Sprintf("the metadata Raft group has voters only on nodes %v", voters),
		"the metadata Raft group has fewer than three voters. If one voter goes down, you cannot change topics, "+
			"nodes or partitions", c.metadataVotersAdvice())
	if len(voters) == 1 && len(c.nodes) > 2 {
		return few.findingsWithOverflowSummary(), nil
	}
	return nil, few.findingsWithOverflowSummary()
}

func (c *ClusterView) metadataVotersAdvice() string {
	for _, n := range c.nodes {
		if n.GetState() == metav1.NodeState_NODE_STATE_DRAINING {
			return fmt.Sprintf("cancel the drain: mrctl node drain %d --cancel. Alternatively, add a new node, "+
				"which replaces the draining node as a voter in the metadata Raft group", n.GetNodeId())
		}
	}
	return "add nodes until at least three are running: " + c.addNodeAdvice()
}
