package metadata

import (
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// The most recent request decides a partition's replica count: either a change of the topic's
// replication factor or a move to an explicit list of nodes. The topic's ReplicasWish counts the
// replication factor requests. Each partition's ReplicasWish records the latest request that one of
// its targets has fulfilled or overridden. A partition that was moved keeps its replica count until
// the next such request.

// Copies returns how many voters the group should have. That is its current number of voters,
// unless the topic's replication factor was set after the last move to an explicit list of nodes.
func (g *Group) Copies() int {
	if g.coordinatorReplicas > 0 {
		return g.coordinatorReplicas
	}
	if g.Topic.GetReplicasWish() == g.Topic.GetPartitions()[g.Partition].GetReplicasWish() {
		return len(g.Current)
	}
	return int(g.Topic.GetReplicas())
}

// Coordinates reports whether the group is a consumer group coordinator.
func (g *Group) Coordinates() bool { return g.coordinatorReplicas > 0 }

// replicasWishAfter returns the ReplicasWish of partition p once the target in c is set. A target
// that only replaces a node leaves a pending replication factor change pending.
func replicasWishAfter(t *metav1.Topic, p *metav1.Partition, c *metav1.SetTarget) uint64 {
	if c.GetOrdered() || len(c.GetVoters()) == int(t.GetReplicas()) {
		return t.GetReplicasWish()
	}
	return p.GetReplicasWish()
}

// topicCommands applies the commands that create, alter and delete topics.
type topicCommands struct {
	*machineState
	placementCommands *placementCommands
	accessCommands    *accessCommands
}

// validateReplicationChange checks that the replication factor of t may be set to replicas. Builds
// before Version3 would ignore the field and apply the rest of the command, so it is rejected in
// entries that they can read. A reduction is allowed no matter how few nodes are available.
func (m *topicCommands) validateReplicationChange(t *metav1.Topic, replicas uint32, entryVersion raftcore.Version) error {
	if !entryVersion.Has(raftcore.FeatureAlterReplicationFactor) {
		return invalid("replicas", "cluster version %d does not support changing the replication factor; upgrade all nodes, then run mrctl cluster finalize", entryVersion)
	}
	if err := ValidateTopic(t.GetName(), uint32(len(t.GetPartitions())), replicas); err != nil {
		return err
	}
	if have, want := m.loads.countAvailable(), int(replicas); have < want && replicas >= t.GetReplicas() {
		return &NotEnoughNodesError{have, want}
	}
	return nil
}
