package health

import (
	"fmt"
	"strings"

	"github.com/multiraftd/multiraftd/internal/quote"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// kafkaAddressFindings reports each node that has fewer Kafka addresses than some other node. Such a
// node makes the cluster unhealthy only if it lacks a required listener and leads a partition. This
// lets an operator add addresses one node at a time.
func (c *ClusterView) kafkaAddressFindings() (problems, notes []*multiraftv1.HealthReason) {
	var example []string
	for _, n := range c.nodes {
		if len(n.GetKafkaAddrs()) > len(example) {
			example = n.GetKafkaAddrs()
		}
	}

	var unhealthy, others FindingList
	required := metadata.RequiredKafkaListeners(c.nodes)
	for _, n := range c.nodes {
		count, led := len(n.GetKafkaAddrs()), c.leaderReplicaCount(n)
		if count == len(example) {
			continue
		}

		list := &others
		if led > 0 && count < required {
			list = &unhealthy
		}

		try := fmt.Sprintf("restart the node with an address for each listener in --kafka-addr (for comparison, "+
			"another node has %s). If no client uses a listener, remove it from all nodes instead",
			strings.Join(example, ","))
		if count == 0 {
			list.Add(fmt.Sprintf("node %d has no address for Kafka clients", n.GetNodeId()),
				explainUnreachableLeaders("Kafka clients", led), try)
		} else {
			list.Add(fmt.Sprintf("node %d has fewer Kafka listeners than other nodes", n.GetNodeId()),
				explainUnreachableLeaders(fmt.Sprintf("Kafka clients of listener %d", count+1), led), try)
		}
	}

	return unhealthy.findingsWithOverflowSummary(), others.findingsWithOverflowSummary()
}

// explainUnreachableLeaders describes the effect on clients that cannot reach a node, which leads
// the given number of Raft groups.
func explainUnreachableLeaders(clients string, led int) string {
	if led == 0 {
		return clients + " will be unable to reach any partition that this node leads. " +
			"The node leads no partitions at the moment"
	}
	return fmt.Sprintf("this node leads %d Raft groups (partitions or consumer group coordinators). "+
		"%s cannot reach those groups, because they must connect directly to the leader", led, clients)
}

// closedKafkaListenerProblems returns a health problem for each node whose Kafka listener is not
// serving yet. The cluster therefore counts as healthy only once Kafka clients can connect.
func (c *ClusterView) closedKafkaListenerProblems() []*multiraftv1.HealthReason {
	var closed FindingList
	for _, n := range c.nodes {
		if c.statusByNode[raftcore.NodeID(n.GetNodeId())].GetKafkaClosed() {
			closed.Add(fmt.Sprintf("node %d does not serve Kafka clients yet", n.GetNodeId()),
				"the other nodes have not learned this node's Kafka address yet, because the node has just started "+
					"or an upgrade was just finalized",
				"wait a moment. If the problem persists, check the node's log")
		}
	}
	return closed.findingsWithOverflowSummary()
}

// leaderReplicaCount returns how many Raft groups a node leads, excluding the metadata Raft group.
func (c *ClusterView) leaderReplicaCount(n *metav1.Node) (count int) {
	for _, st := range c.statusByNode[raftcore.NodeID(n.GetNodeId())].GetReplicas() {
		if st.GetRole() == multiraftv1.ReplicaRole_REPLICA_ROLE_LEADER &&
			st.GetGroupId() != uint64(raftcore.MetadataGroup) {
			count++
		}
	}
	return count
}

// kafkaUpgradeRequiredNotes returns a note if nodes have Kafka addresses but the cluster version is
// too low to serve Kafka clients. A note does not make the cluster unhealthy.
func (c *ClusterView) kafkaUpgradeRequiredNotes() []*multiraftv1.HealthReason {
	var waiting []raftcore.NodeID
	for _, n := range c.nodes {
		if id := raftcore.NodeID(n.GetNodeId()); len(c.statusByNode[id].GetKafkaAddrs()) > 0 {
			waiting = append(waiting, id)
		}
	}

	if max(c.meta.Version(), c.localClusterVersion).Has(raftcore.FeatureKafkaListener) || len(waiting) == 0 {
		return nil
	}

	known, behind := c.meta.KnownByAll()
	try := "mrctl cluster finalize"
	if !known.Has(raftcore.FeatureKafkaListener) {
		try = fmt.Sprintf("upgrade nodes %v, then run mrctl cluster finalize", behind)
	}

	return []*multiraftv1.HealthReason{{
		What: "Kafka clients are rejected until the upgrade is finalized",
		Why: fmt.Sprintf("nodes %v have a Kafka listener but cannot use it yet. "+
			"Serving Kafka clients requires cluster version %d, and the cluster is at version %d",
			waiting, raftcore.FeatureKafkaListener.Version(), c.meta.Version()),
		Try: try,
	}}
}

// blockedAutoCreationNotes returns a health note for each topic name that may not be auto-created.
// A name is blocked after a Kafka client has tried to create the topic with settings that were
// rejected. A block does not make the cluster unhealthy, because any client that may create topics
// can cause one.
func blockedAutoCreationNotes(blocks metadata.AutoCreateBlocks) []*multiraftv1.HealthReason {
	var notes FindingList
	if blocks.Overflowed {
		notes.Add("auto-creation of all topics is blocked",
			fmt.Sprintf("Kafka clients tried to create more than %d topics with rejected settings, "+
				"and the cluster cannot list that many blocked names", metadata.AutoCreateBlocksMax),
			"create the topics that you need with supported settings, then run mrctl topic unblock --all")
	}

	for _, b := range blocks.Listed {
		why := "a Kafka client tried to create the topic with rejected settings: " + b.GetReason()
		advice := "create the topic with supported settings. To auto-create it with the default settings instead, " +
			"run mrctl topic unblock NAME. To list all blocked names, run mrctl topic list --blocked"
		if b.GetReason() == metadata.MirrorNameReserved {
			why = b.GetReason()
			advice = "if the topic is not to be copied again, run " +
				quote.Command("mrctl topic unblock %s", b.GetName())
		}
		notes.Add(fmt.Sprintf("auto-creation of topic %s is blocked", b.GetName()), why, advice)
	}

	return notes.findingsWithOverflowSummary()
}
