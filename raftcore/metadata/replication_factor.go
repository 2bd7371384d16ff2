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
// Topic.ReplicasWish counts the replication factor changes. A partition copies that count into its
// own ReplicasWish when a move carries out or overrides the latest change. If the two counts
// differ, the partition has yet to adopt the topic's replication factor.

// Copies returns how many voters the Raft group should have. That is normally its current number of
// voters. If the topic's replication factor has changed and the partition has not adopted the
// change yet, it is the new replication factor. For a coordinator, it follows the size of the
// cluster.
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
func (g *Group) Coordinates() bool { return g.coordinatorReplicaCount > 0 }

// nextReplicationFactorRevision returns the value that p.ReplicasWish gets when the replica move c
// starts. That field counts how many of the topic's replication factor changes partition p has
// carried out or overridden.
//
// The count catches up with the topic's if c is an explicit node list (Ordered), or has as many
// voters as the topic's replication factor. Any other move only replaces a node, so a pending
// change stays pending.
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
// reduction is allowed no matter how few nodes are available. Any change requires cluster version
// 3, because older builds would ignore the field and still apply the rest of the command.
func (m *topicCommandHandler) validateReplicationFactorChange(t *metav1.Topic, replicas uint32, entryVersion raftcore.Version) error {
	if !entryVersion.Has(raftcore.FeatureAlterReplicationFactor) {
		return invalidFieldErrorf("replicas", "cluster version %d does not support changing the replication factor; upgrade all nodes, then run mrctl cluster finalize", entryVersion)
	}
	if err := ValidateTopic(t.GetName(), uint32(len(t.GetPartitions())), replicas); err != nil {
		return err
	}
	if have, want := m.nodeLoads.countNonDrainingNodes(), int(replicas); have < want && replicas >= t.GetReplicas() {
		return &NotEnoughNodesError{have, want}
	}
	return nil
}
