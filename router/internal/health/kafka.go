package health

import (
	"fmt"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// kafkaReasons names the nodes that Kafka's clients can't be sent to, as soon as there is one to which they can. It is a note while a
// node leads nothing: they lack nothing then, and who gives one node after the other an address can wait for a healthy cluster.
func (c *ClusterView) kafkaReasons() (reasons, notes []*multiraftv1.HealthReason) {
	var leading, idle List
	like := ""
	for _, n := range c.nodes {
		if len(n.GetKafkaAddrs()) > 0 {
			like = n.GetKafkaAddrs()[0]
			break
		}
	}
	for _, n := range c.nodes {
		if like == "" || len(n.GetKafkaAddrs()) > 0 {
			continue
		}
		list, why := &idle, "Kafka clients will be unable to reach any partition that this node leads. The node leads no partitions at the moment"
		if led := c.ledBy(n); led > 0 {
			list, why = &leading, fmt.Sprintf("this node leads %d Raft groups (partitions or consumer group coordinators). Kafka clients cannot reach those groups, because they must connect directly to the leader", led)
		}
		list.Add(fmt.Sprintf("node %d has no address for Kafka clients", n.GetNodeId()), why,
			fmt.Sprintf("restart the node with --kafka-addr set (for comparison, another node's Kafka address is %s). If you do not use Kafka clients, remove --kafka-addr from all nodes instead", like))
	}
	return leading.all(), idle.all()
}

// kafkaClosed names the nodes that are about to serve Kafka's clients: whoever waits for a healthy cluster may start one then.
func (c *ClusterView) kafkaClosed() []*multiraftv1.HealthReason {
	var closed List
	for _, n := range c.nodes {
		if c.answers[raftcore.NodeID(n.GetNodeId())].GetKafkaClosed() {
			closed.Add(fmt.Sprintf("node %d does not serve Kafka clients yet", n.GetNodeId()),
				"the other nodes have not learned this node's Kafka address yet, because the node has just started or an upgrade was just finalized",
				"wait a moment. If the problem persists, check the node's log")
		}
	}
	return closed.all()
}

// ledBy counts what a node leads, without the metadata group.
func (c *ClusterView) ledBy(n *metav1.Node) (led int) {
	for _, st := range c.answers[raftcore.NodeID(n.GetNodeId())].GetReplicas() {
		if st.GetRole() == multiraftv1.ReplicaRole_REPLICA_ROLE_LEADER && st.GetGroupId() != uint64(raftcore.MetadataGroup) {
			led++
		}
	}
	return led
}

// kafkaWaits says that Kafka's clients are refused though nodes have an address for them. Like all about an upgrade it is a note.
func (c *ClusterView) kafkaWaits() []*multiraftv1.HealthReason {
	var waiting []raftcore.NodeID
	for _, n := range c.nodes {
		if id := raftcore.NodeID(n.GetNodeId()); len(c.answers[id].GetKafkaAddrs()) > 0 {
			waiting = append(waiting, id)
		}
	}
	if max(c.meta.Version(), c.raised).Has(raftcore.FeatureKafkaListener) || len(waiting) == 0 {
		return nil
	}
	known, behind := c.meta.KnownByAll()
	try := "mrctl cluster finalize"
	if !known.Has(raftcore.FeatureKafkaListener) {
		try = fmt.Sprintf("upgrade nodes %v, then run mrctl cluster finalize", behind)
	}
	return []*multiraftv1.HealthReason{{
		What: "Kafka clients are rejected until the upgrade is finalized",
		Why:  fmt.Sprintf("nodes %v have a Kafka listener but cannot use it yet. Serving Kafka clients requires cluster version %d, and the cluster is at version %d", waiting, raftcore.FeatureKafkaListener.Version(), c.meta.Version()),
		Try:  try,
	}}
}
