package metadata

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// RebalancingEnabled reports whether the controller may start automatic replica moves. Rebalancing
// starts out on in a cluster that was created with FeatureRebalancing. In an upgraded cluster it is
// off until an operator turns it on.
func (s *State) RebalancingEnabled() bool { return s.clusterSettings.GetRebalancing() }

// RebalancingWasConfigured reports whether automatic replica rebalancing has ever been switched on
// or off. It is false only if the setting was never made, as in an upgraded cluster whose operator
// has not opted in.
func (s *State) RebalancingWasConfigured() bool {
	return s.clusterSettings != nil && s.clusterSettings.Rebalancing != nil
}

// SpreadsTopics reports whether rebalancing may move replicas only to even out a topic. In an upgraded
// cluster it may not until an operator allows it, because the moves can copy terabytes.
func (s *State) SpreadsTopics() bool { return s.clusterSettings.GetSpreadsTopics() }

func (m *placementCommandHandler) setRebalancing(
	c *metav1.SetRebalancing, entryVersion raftcore.Version, b *store.Batch,
) raftcore.Outcome {
	spreadsTopics := m.state.SpreadsTopics() || c.GetSpreadTopics() && entryVersion.Has(raftcore.FeatureTopicSpreading)
	if m.state.RebalancingEnabled() == c.GetEnabled() && m.state.SpreadsTopics() == spreadsTopics {
		return raftcore.Outcome{Verdict: raftcore.Duplicate}
	}

	m.updateClusterSettings(b, func(s *metav1.ClusterSettings) {
		s.Rebalancing, s.SpreadsTopics = new(c.GetEnabled()), spreadsTopics
	})
	return raftcore.Outcome{}
}

// pinWithoutMoving pins a partition on its current nodes, so that automatic rebalancing skips it.
// It handles an operator's request to move the partition to the nodes that it is already on.
func (m *placementCommandHandler) pinWithoutMoving(p *metav1.Partition, b *store.Batch) raftcore.Outcome {
	next := proto.CloneOf(p)
	// Pinning stores the partition in a database record of its own. Such a record is valid only
	// with a nonzero replica move ID (TargetId), so use 1 if the partition has never moved.
	next.Pinned = true
	next.TargetId = max(1, p.GetTargetId())
	next.NextReplicaId = nextReplicaID(p)
	m.putPartition(p, next, b)
	return raftcore.Outcome{Value: &Target{ID: next.GetTargetId(), Voters: membersOf(desiredReplicas(next))}}
}

// unpinPartitions lets automatic rebalancing move one or all partitions of a topic again. The
// outcome's Value is an int: the number of partitions that it unpinned.
func (m *placementCommandHandler) unpinPartitions(c *metav1.UnpinPartitions, b *store.Batch) raftcore.Outcome {
	t, ok := m.state.Topic(c.GetTopicId())
	if !ok {
		return refusedOutcome(fmt.Errorf("%w: ID %d", ErrUnknownTopic, c.GetTopicId()))
	}
	if count := len(t.GetPartitions()); int64(c.GetPartition()) >= int64(count) {
		return refusedOutcome(invalidFieldErrorf("partition",
			"partition %d does not exist: the topic has %d partitions", c.GetPartition(), count))
	}

	changed := shallowCopyTopic(t)
	unpinned := 0
	changed.Partitions = slices.Clone(t.GetPartitions())
	for i, p := range t.GetPartitions() {
		if !p.GetPinned() || c.Partition != nil && uint32(i) != c.GetPartition() {
			continue
		}
		p = proto.CloneOf(p)
		p.Pinned, changed.Partitions[i] = false, p
		putProtoMessage(b, m.storeKeyForIDs(partitionKeySpace, p.GetGroupId()), p)
		unpinned++
	}

	if unpinned == 0 {
		return raftcore.Outcome{Verdict: raftcore.Duplicate, Value: 0}
	}

	m.state = withTopicReplaced(m.state, changed)
	return raftcore.Outcome{Value: unpinned}
}
