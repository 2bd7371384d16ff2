package metadata

import (
	"github.com/cespare/xxhash/v2"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

const (
	// CoordinatorTopicName is the name of the internal topic whose partitions are the consumer
	// group coordinators, as in Kafka. Clients cannot access this topic, whose ID is 0. The offsets
	// topic or a user's topic can have the same name, so the name does not identify a coordinator.
	CoordinatorTopicName = "__consumer_offsets"
	// CoordinatorCountDefault is the number of coordinators. It is enough to spread the load over
	// the nodes, and few enough that their heartbeats are cheap. Only tests use another.
	CoordinatorCountDefault = 16
	// CoordinatorReplicasDefault is the replication factor of a coordinator if the cluster has enough
	// nodes and no topic has more replicas.
	CoordinatorReplicasDefault = 3
)

// Coordinators returns the Raft groups that coordinate consumer groups, as the partitions of a
// topic with ID 0. It returns nil if they have not been created yet.
func (s *State) Coordinators() *metav1.Topic { return s.coordinatorTopic }

// CoordinatorOf returns the number of the coordinator that serves a consumer group. The number is a
// partition index in the internal topic that Coordinators returns. The mapping must never change,
// because the coordinator stores the consumer group's committed offsets.
func (s *State) CoordinatorOf(consumerGroup string) (partition uint32, ok bool) {
	n := uint64(len(s.coordinatorTopic.GetPartitions()))
	if n == 0 {
		return 0, false
	}
	return uint32(xxhash.Sum64String(consumerGroup) % n), true
}

// CoordinatorReplicationFactor returns how many replicas each coordinator should have. The result
// never exceeds the number of nodes that are not draining, so a coordinator never blocks a drain.
//
// While a topic has more than three replicas, the coordinators get as many as the metadata Raft
// group has voters. They skip four, and also five if the racks cannot hold five safely: those would
// survive no more node failures, or fewer rack failures, than three.
func (s *State) CoordinatorReplicationFactor() int {
	nodes := 0
	for _, node := range s.nodes {
		if node.GetState() != metav1.NodeState_NODE_STATE_DRAINING {
			nodes++
		}
	}

	if s.highlyReplicatedTopicCount > 0 && nodes >= MetadataVotersMax &&
		s.Version().Has(raftcore.FeatureFiveCoordinatorReplicas) {
		return NewRackLayout(s.nodes).MetadataVotersMax()
	}
	return max(1, min(CoordinatorReplicasDefault, nodes))
}

// HighestReplicaCount returns the replication factor of t, or the replica count of its largest
// partition if that is higher. Kafka's tools raise a replication factor by moving partitions.
func HighestReplicaCount(t *metav1.Topic) int {
	highest := int(t.GetReplicas())
	for _, p := range t.GetPartitions() {
		highest = max(highest, len(desiredReplicas(p)))
	}
	return highest
}

// LowestReplicaCount returns the replica count of the smallest partition of t.
func LowestReplicaCount(t *metav1.Topic) int {
	lowest := ReplicasMax
	for _, p := range t.GetPartitions() {
		lowest = min(lowest, len(desiredReplicas(p)))
	}
	return lowest
}

// countIfHighlyReplicated returns the share of t in State.highlyReplicatedTopicCount: 1 or 0. The
// offsets topic does not count, because it would keep the coordinators, and so itself, at five replicas.
func countIfHighlyReplicated(t *metav1.Topic) int {
	if HighestReplicaCount(t) > CoordinatorReplicasDefault && !t.GetIsOffsetsTopic() {
		return 1
	}
	return 0
}

func (m *stateLoader) countHighlyReplicatedTopics() {
	count := 0
	for t := range m.state.Topics() {
		count += countIfHighlyReplicated(t)
	}
	for _, d := range m.state.deletedTopics {
		count += countIfHighlyReplicated(d.GetTopic())
	}
	m.state.highlyReplicatedTopicCount = count // safe to modify: the state is not shared yet
}

// createCoordinatorTopic creates the internal topic whose partitions are the consumer group
// coordinators. If the topic exists already, nothing changes and the outcome is raftcore.Duplicate.
func (m *topicCommandHandler) createCoordinatorTopic(
	c *metav1.CreateCoordinators, entryVersion raftcore.Version, b *store.Batch,
) raftcore.Outcome {
	if !entryVersion.Has(raftcore.FeatureGroupCoordinators) {
		return refusedOutcome(invalidFieldErrorf("groups",
			"cluster version %d does not support consumer group coordinators; "+
				"upgrade all nodes, then run mrctl cluster finalize", entryVersion))
	}

	if m.state.coordinatorTopic != nil {
		return raftcore.Outcome{Verdict: raftcore.Duplicate, Value: m.state.coordinatorTopic}
	}
	if n := c.GetGroups(); n < 1 || n > PartitionsMax {
		return refusedOutcome(invalidFieldErrorf("groups",
			"the number of consumer group coordinators is %d, but must be 1 to %d", n, PartitionsMax))
	}
	if m.nodeLoads.countNonDrainingNodes() == 0 {
		return refusedOutcome(&NotEnoughNodesError{0, 1})
	}

	t := &metav1.Topic{
		Name:     CoordinatorTopicName,
		Replicas: uint32(min(m.state.CoordinatorReplicationFactor(), m.nodeLoads.countNonDrainingNodes())),
	}
	m.placePartitions(t, c.GetGroups(), c.GetAway(), entryVersion)
	m.state = withCoordinatorTopic(m.state, t)
	m.state = withRaftGroupRange(m.state, raftGroupRangesOf(t)[0])
	putProtoMessage(b, m.storeKey(coordinatorKeySpace, nil), t)
	return raftcore.Outcome{Value: t}
}

func (m *topicCommandHandler) newPlacer(
	loads nodeLoads, t *metav1.Topic, unreachableNodes []uint64, entryVersion raftcore.Version,
) *replicaPlacer {
	placer := loads.newPlacer(unreachableNodes)
	if entryVersion.Has(raftcore.FeatureNodeLimits) {
		for _, n := range loads {
			placer.replicasMax = append(placer.replicasMax, m.state.ReplicasMaxOf(raftcore.NodeID(n.node)))
		}
	}
	if entryVersion.Has(raftcore.FeatureTopicSpreading) {
		placer.spreadTopic(t, m.state)
	}
	return placer
}

// placePartitions appends new partitions to t, allocates a Raft group for each, places their
// replicas, and returns the new partitions.
func (m *topicCommandHandler) placePartitions(
	t *metav1.Topic, partitions uint32, unreachableNodes []uint64, entryVersion raftcore.Version,
) []*metav1.Partition {
	a := m.state.idAllocators
	placer := m.newPlacer(m.nodeLoads, t, unreachableNodes, entryVersion)
	more := placer.placeReplicas(a.Group, int(partitions), int(t.GetReplicas()))
	for _, p := range more {
		p.ReplicasWish = t.GetReplicasWish()
	}

	a.Group += raftcore.GroupID(partitions)
	m.state = withIDAllocators(m.state, a)
	t.Partitions = append(t.GetPartitions()[:len(t.GetPartitions()):len(t.GetPartitions())], more...)
	return more
}

func (m *stateLoader) loadCoordinatorTopic(ids []uint64, value []byte) error {
	t := new(metav1.Topic)
	if err := decodeStoredMessage(value, t); err != nil {
		return err
	}
	if n := len(t.GetPartitions()); len(ids) > 0 || t.GetTopicId() != 0 || n == 0 || n > PartitionsMax {
		return corruptErrorf("the stored list of consumer group coordinators is invalid: "+
			"%d coordinators, key suffix %d (must be empty), topic ID %d (must be 0)", n, ids, t.GetTopicId())
	}

	for _, p := range t.GetPartitions() {
		if err := checkReplicas(p); err != nil {
			return err
		}
	}

	m.state.coordinatorTopic = t
	return nil
}
