package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/internal/healthkind"
	"github.com/multiraftd/multiraftd/internal/usertext"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// kafkaAddressFindings reports each node that lacks a Kafka listener of another node. Such a node
// makes the cluster unhealthy only if the listener is required and the node leads a partition. This
// lets an operator add or remove a listener one node at a time.
func (c *ClusterView) kafkaAddressFindings() (problems, notes []*multiraftv1.HealthReason) {
	required := metadata.RequiredKafkaListeners(c.nodes)
	requiredFirst := slices.Concat(required, metadata.KafkaListeners(c.nodes))

	var unhealthy, others FindingList
	for _, n := range c.nodes {
		i := slices.IndexFunc(requiredFirst, func(l metadata.KafkaListener) bool { return l.AddrOn(n) == "" })
		if i < 0 {
			continue
		}

		missing, led := requiredFirst[i], c.leaderReplicaCount(n)
		list := &others
		if led > 0 && i < len(required) {
			list = &unhealthy
		}

		try := fmt.Sprintf("restart the node with an address for each listener in --kafka-addr (other nodes "+
			"have %.200s). If you are adding, renaming or removing a listener, continue with the next node "+
			"(docs/kafka.md#listeners)", strings.Join(missing.Addrs(c.nodes), ", "))
		if len(n.GetKafkaAddrs()) == 0 {
			list.Add(ofNode(healthkind.KafkaAddressMissing, n.GetNodeId()),
				fmt.Sprintf("node %d has no address for Kafka clients", n.GetNodeId()),
				explainUnreachableLeaders("Kafka clients", led), try)
			continue
		}

		clients := "Kafka clients of that listener"
		if addr := missing.ClientAddrOn(n); addr != "" {
			clients += ", unless they can use " + addr + " instead,"
		}
		list.Add(ofNode(healthkind.KafkaListenerMissing, n.GetNodeId()),
			fmt.Sprintf("node %d lacks Kafka listener %s", n.GetNodeId(), missing),
			explainUnreachableLeaders(clients, led), try)
	}

	return unhealthy.findingsWithOverflowSummary(), others.findingsWithOverflowSummary()
}

// kafkaAuthNotes reports each listener that requires authentication on some nodes only. They are
// notes, because a rolling restart that adds the requirement passes through this state.
func (c *ClusterView) kafkaAuthNotes() []*multiraftv1.HealthReason {
	var notes FindingList
	for _, l := range metadata.KafkaListeners(c.nodes) {
		strict := slices.IndexFunc(c.nodes, l.RequiresAuthOn)
		for _, n := range c.nodes {
			if strict >= 0 && l.AddrOn(n) != "" && !l.RequiresAuthOn(n) {
				notes.Add(ofNode(healthkind.KafkaListenerUnauthenticated, n.GetNodeId()),
					fmt.Sprintf("Kafka listener %s requires no authentication on node %d", l, n.GetNodeId()),
					fmt.Sprintf("the listener requires a login or a client certificate on node %d, "+
						"but may admit anonymous clients on this node", c.nodes[strict].GetNodeId()),
					"restart the node with the --kafka-tls* and --kafka-sasl settings of the other nodes")
			}
		}
	}
	return notes.findingsWithOverflowSummary()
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
			closed.Add(ofNode(healthkind.KafkaListenerClosed, n.GetNodeId()),
				fmt.Sprintf("node %d does not serve Kafka clients yet", n.GetNodeId()),
				"the other nodes have not learned this node's Kafka address yet, because the node has just started",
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

// blockedAutoCreationNotes returns a health note for each topic name that may not be auto-created.
// A name is blocked after a Kafka client has tried to create the topic with settings that were
// rejected. A block does not make the cluster unhealthy, because any client that may create topics
// can cause one.
func blockedAutoCreationNotes(blocks metadata.AutoCreateBlocks) []*multiraftv1.HealthReason {
	var notes FindingList
	if blocks.Overflowed {
		notes.Add(OfKind(healthkind.AllAutoCreationBlocked),
			"auto-creation of all topics is blocked",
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
				usertext.Command("mrctl topic unblock %s", b.GetName())
		}
		notes.Add(OfKind(healthkind.AutoCreationBlocked),
			fmt.Sprintf("auto-creation of topic %s is blocked", b.GetName()), why, advice)
	}

	return notes.findingsWithOverflowSummary()
}
