package health

import (
	"fmt"
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// canAlterReplication reports whether the cluster version supports changing a topic's replication
// factor.
//
// Without that support, a partition with too few replicas does not make the cluster unhealthy. The
// operator may have removed replicas on purpose and cannot lower the replication factor yet, and a
// rolling upgrade waits for a healthy cluster.

func (c *ClusterView) canAlterReplication() bool {
	return max(c.meta.Version(), c.localVersion).Has(raftcore.FeatureAlterReplicationFactor)
}

// tooFewReplicasFindings returns a finding for each partition that has fewer voters than its
// replication factor.
func (c *ClusterView) tooFewReplicasFindings() []*multiraftv1.HealthReason {
	var few FindingList
	most := map[*metav1.Topic]int{}
	for _, g := range c.raftGroups {
		most[g.placement.Topic] = max(most[g.placement.Topic], len(g.voters))
	}
	for _, g := range c.raftGroups {
		if want := wantedReplicas(&g); g.leader != 0 && !g.inJointConsensus && len(g.voters) < want {
			few.Add(fmt.Sprintf("%s has only %d of %d replicas", g.displayName, len(g.voters), want),
				fmt.Sprintf("the replication factor is %d, but the partition has replicas only on nodes %v", want, g.voters), c.tooFewReplicasAdvice(&g, most[g.placement.Topic]))
		}
	}
	return few.withOmittedSummary()
}

// wantedReplicas returns how many replicas a Raft group should have: the topic's replication factor
// for a partition, and as many as possible for a consumer group coordinator. It returns 0 for the
// metadata group, which is checked separately.
func wantedReplicas(g *raftGroupState) int {
	if g.placement.Coordinates() {
		return g.placement.Copies()
	}
	return int(g.placement.Topic.GetReplicas())
}

// tooFewReplicasAdvice returns how to restore the missing replicas. most is the largest replica
// count among the topic's partitions. The advice never lowers the replication factor below most, so
// that no other partition loses a replica.
func (c *ClusterView) tooFewReplicasAdvice(g *raftGroupState, most int) string {
	want := wantedReplicas(g)
	free := c.spareNodes(g.members)
	missing := want - len(g.voters)
	switch {
	case len(free) < missing:
		return fmt.Sprintf("add a node to hold the missing replicas of topic %s: multiraftd start --data-dir NEW_DIR --client-addr HOST:PORT --peer-addr HOST:PORT --http-addr HOST:PORT --join %s", g.topic, c.joinAddr(0))
	case g.placement.Moving || g.placement.Copies() == want:
		return "wait while the controller creates the missing replicas"
	case !c.canAlterReplication():
		return fmt.Sprintf("mrctl partition move %s %d --to %s", g.topic, g.partition, formatNodeList(append(slices.Clone(g.voters), free[:missing]...)))
	}
	try := fmt.Sprintf("restore the missing replicas: mrctl topic alter %s --replicas %d", g.topic, want)
	if most < want {
		try += fmt.Sprintf(". If you want the topic to have fewer replicas, lower its replication factor instead: mrctl topic alter %s --replicas %d", g.topic, most)
	}
	return try
}

// spareNodes returns the nodes that could take a new replica: they respond, are not draining, and
// are not in held, the list of nodes that already have one.
func (c *ClusterView) spareNodes(held []raftcore.NodeID) (free []raftcore.NodeID) {
	for _, n := range c.nodes {
		id := raftcore.NodeID(n.GetNodeId())
		if c.responses[id] != nil && n.GetState() != metav1.NodeState_NODE_STATE_DRAINING && !slices.Contains(held, id) {
			free = append(free, id)
		}
	}
	return free
}

// metadataVoterFindings returns a finding if the metadata group, which every admin operation needs,
// has only one or two voters. In a cluster of three or more nodes, this means that draining nodes
// has removed voters.
func (c *ClusterView) metadataVoterFindings() (reasons, notes []*multiraftv1.HealthReason) {
	var few FindingList
	voters := c.raftGroups[0].voters
	if c.raftGroups[0].leader == 0 || len(voters) > 2 || len(c.nodes) < 2 {
		return nil, nil
	}
	few.Add(fmt.Sprintf("the metadata Raft group has voters only on nodes %v", voters),
		"the metadata Raft group has fewer than three voters. If one voter goes down, you cannot change topics, nodes or partitions", c.metadataVotersAdvice())
	if len(voters) == 1 && len(c.nodes) > 2 {
		return few.withOmittedSummary(), nil
	}
	return nil, few.withOmittedSummary()
}

func (c *ClusterView) metadataVotersAdvice() string {
	for _, n := range c.nodes {
		if n.GetState() == metav1.NodeState_NODE_STATE_DRAINING {
			return fmt.Sprintf("cancel the drain: mrctl node drain %d --cancel. Alternatively, add a new node, which replaces the draining node as a voter in the metadata Raft group", n.GetNodeId())
		}
	}
	return fmt.Sprintf("add nodes until at least three are running: multiraftd start --data-dir NEW_DIR --client-addr HOST:PORT --peer-addr HOST:PORT --http-addr HOST:PORT --join %s", c.joinAddr(0))
}
