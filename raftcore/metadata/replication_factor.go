package metadata

import (
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// Two kinds of request set a partition's replica count, and the most recent one wins: a change of
// the topic's replication factor, and a move to an explicit list of nodes.
//
// The topic's ReplicasWish counts the replication factor requests. A partition's ReplicasWish is
// the number of the latest request that one of its moves has fulfilled or overridden. If the two
// differ, the partition has yet to adopt the topic's replication factor.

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

// replicationRequestAfter returns the number of the last replication factor request that partition
// p will have handled (its ReplicasWish) once the move in c starts. A move that only replaces a
// node does not count as handling a pending request.
func replicationRequestAfter(t *metav1.Topic, p *metav1.Partition, c *metav1.SetTarget) uint64 {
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

// validateReplicationChange checks that the replication factor of t may be set to replicas. The
// change requires Version3, because older builds would ignore it and apply the rest of the command.
// A reduction is allowed no matter how few nodes are available.
func (m *topicCommands) validateReplicationChange(t *metav1.Topic, replicas uint32, entryVersion raftcore.Version) error {
	if !entryVersion.Has(raftcore.FeatureAlterReplicationFactor) {
		return invalidFieldErrorf("replicas", "cluster version %d does not support changing the replication factor; upgrade all nodes, then run mrctl cluster finalize", entryVersion)
	}
	if err := ValidateTopic(t.GetName(), uint32(len(t.GetPartitions())), replicas); err != nil {
		return err
	}
	if have, want := m.loads.countAvailable(), int(replicas); have < want && replicas >= t.GetReplicas() {
		return &NotEnoughNodesError{have, want}
	}
	return nil
}
