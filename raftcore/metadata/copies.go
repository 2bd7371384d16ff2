package metadata

import (
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// How many replicas a partition has is decided by whoever spoke last: its topic's number, each time when that is asked for
// anew, or who asks for certain nodes. The topic counts the wishes for another number, and each partition notes the latest
// one that a target of it has fulfilled or overruled. Nothing that was moved before such a wish existed is touched.

// Copies returns how many voters a group should have: as many as it has, unless its topic's number of replicas was asked for
// since somebody has last asked for certain nodes.
func (g *Group) Copies() int {
	if g.copies > 0 {
		return g.copies
	}
	if g.Topic.GetReplicasWish() == g.Topic.GetPartitions()[g.Partition].GetReplicasWish() {
		return len(g.Current)
	}
	return int(g.Topic.GetReplicas())
}

// Coordinates says that it is a coordinator of consumer groups.
func (g *Group) Coordinates() bool { return g.copies > 0 }

// wishAfter returns the wish that a partition of t has behind it with the target that c asks for. One that only replaces a node
// leaves it open.
func wishAfter(t *metav1.Topic, p *metav1.Partition, c *metav1.SetTarget) uint64 {
	if c.GetOrdered() || len(c.GetVoters()) == int(t.GetReplicas()) {
		return t.GetReplicasWish()
	}
	return p.GetReplicasWish()
}

// topicCommands create, alter and delete topics.
type topicCommands struct {
	*table
	placementCommands *placementCommands
	accessCommands    *accessCommands
}

// mayHave says whether the partitions of t may get so many replicas each. Builds of before Version3 would pass over that and
// alter the rest, so it stands in no entry that they read. Fewer than there are may be asked for however few nodes take new ones.
func (m *topicCommands) mayHave(t *metav1.Topic, replicas uint32, by raftcore.Version) error {
	if !by.Has(raftcore.FeatureAlterReplicationFactor) {
		return invalid("replicas", "cluster version %d does not support changing the replication factor; upgrade all nodes, then run mrctl cluster finalize", by)
	}
	if err := ValidateTopic(t.GetName(), uint32(len(t.GetPartitions())), replicas); err != nil {
		return err
	}
	if have, want := m.hosts.open(), int(replicas); have < want && replicas >= t.GetReplicas() {
		return &NotEnoughNodesError{have, want}
	}
	return nil
}
