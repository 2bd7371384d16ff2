package metadata

import (
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// Two kinds of request set a partition's replica count, and the most recent one wins:
//
//   - A change of the topic's replication factor.
//   - A move of the partition to an explicit list of nodes.
//
// Two counters, both named ReplicasWish, record which came last. The topic's counter increases with
// each change of the replication factor. A replica move that sets the partition's replica count
// copies the topic's counter into the partition. So if the counters differ, the partition has not
// yet adopted the topic's replication factor.

// Copies returns how many voters the Raft group should have:
//
//   - For a consumer group coordinator and the offsets topic, CoordinatorReplicationFactor.
//   - For a partition that has yet to apply a change of its topic's replication factor, the new
//     replication factor.
//   - Otherwise, its current number of voters.
func (g *Group) Copies() int {
	if g.coordinatorReplicaCount > 0 {
		return g.coordinatorReplicaCount
	}
	if g.Topic.GetReplicasWish() == g.Topic.GetPartitions()[g.Partition].GetReplicasWish() {
		return len(g.Current)
	}
	return int(g.Topic.GetReplicas())
}

// Coordinates reports whether the Raft group is a consumer group coordinator.
func (g *Group) Coordinates() bool {
	return g.HasCoordinatorReplication() && !g.Topic.GetIsOffsetsTopic()
}

// HasCoordinatorReplication reports whether the Raft group follows CoordinatorReplicationFactor.
func (g *Group) HasCoordinatorReplication() bool { return g.coordinatorReplicaCount > 0 }

// nextReplicationFactorRevision returns the value of p.ReplicasWish after the replica move c
// starts. That field records the latest change of the topic's replication factor that partition p
// no longer has to apply.
//
// A move settles the latest change in two cases: it has as many voters as the replication factor,
// or an operator chose its nodes (c.Ordered). Any other move only replaces a node, so the field
// keeps its value.
func nextReplicationFactorRevision(t *metav1.Topic, p *metav1.Partition, c *metav1.SetTarget) uint64 {
	if c.GetOrdered() || len(c.GetVoters()) == int(t.GetReplicas()) {
		return t.GetReplicasWish()
	}
	return p.GetReplicasWish()
}

// topicCommandHandler applies the commands that create, alter and delete topics.
type topicCommandHandler struct {
	*machineState
	placementHandler *placementCommandHandler
	accessHandler    *accessCommandHandler
}

// validateReplicationFactorChange checks that the replication factor of t may be set to replicas. A
// reduction is allowed no matter how few nodes are available.
//
// Any change requires cluster version 3. Older builds would ignore the new replication factor in an
// AlterTopic command, so their state would diverge.
func (m *topicCommandHandler) validateReplicationFactorChange(
	t *metav1.Topic, replicas uint32, entryVersion raftcore.Version,
) error {
	if !entryVersion.Has(raftcore.FeatureAlterReplicationFactor) {
		return invalidFieldErrorf("replicas", "cluster version %d does not support changing the replication factor; "+
			"upgrade all nodes, then run mrctl cluster finalize", entryVersion)
	}
	if err := ValidateTopic(t.GetName(), uint32(len(t.GetPartitions())), replicas); err != nil {
		return err
	}
	if have, want := m.nodeLoads.countNonDrainingNodes(), int(replicas); have < want && replicas >= t.GetReplicas() {
		return &NotEnoughNodesError{have, want}
	}
	return m.state.checkReplicaMemory(int64(len(t.GetPartitions()))*int64(replicas)-replicaCountOf(t), entryVersion)
}
