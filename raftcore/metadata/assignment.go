package metadata

import (
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// AssignmentsField is the InvalidError.Field of every error in a replica assignment.
const AssignmentsField = "assignments"

// ValidateAssignments checks the nodes that a client chose for the partitions that bring t to
// partitionCount. For a new topic, t has only its replication factor set.
func (s *State) ValidateAssignments(t *metav1.Topic, partitionCount uint32, all []*metav1.ReplicaAssignment) error {
	existing := t.GetPartitions()
	if added := int(partitionCount) - len(existing); len(all) != added {
		return invalidFieldErrorf(AssignmentsField,
			"the replica assignment lists %d partitions, but the request creates %d", len(all), added)
	}

	// Kafka clients change the replication factor by reassigning partitions, which leaves the
	// topic's own value unchanged. New partitions may therefore also match partition 0.
	replicas := int(t.GetReplicas())
	if len(existing) > 0 && len(all) > 0 && len(all[0].GetNodes()) == len(desiredReplicas(existing[0])) {
		replicas = len(all[0].GetNodes())
	}

	for i, a := range all {
		err := validateAssignedNodes(s, len(existing)+i, a.GetNodes(), replicas)
		if err != nil {
			return err
		}
	}

	return nil
}

func validateAssignedNodes(s *State, partition int, nodes []uint64, replicas int) error {
	switch {
	case len(nodes) < 1 || len(nodes) > ReplicasMax:
		return invalidFieldErrorf(AssignmentsField,
			"partition %d is assigned to %d nodes, but must have 1 to %d", partition, len(nodes), ReplicasMax)
	case len(nodes) != replicas:
		return invalidFieldErrorf(AssignmentsField,
			"partition %d is assigned to %d nodes, but the replication factor is %d", partition, len(nodes), replicas)
	}

	for i, id := range nodes {
		node, isMember := s.Node(raftcore.NodeID(id))

		var problem string
		switch {
		case !isMember:
			problem = "is not a member of the cluster"
		case slices.Contains(nodes[:i], id):
			problem = "is listed more than once"
		case node.GetState() == metav1.NodeState_NODE_STATE_DRAINING:
			problem = "is draining"
		default:
			continue
		}

		// Kafka's broker IDs are signed, so print a negative one as the client wrote it.
		return invalidFieldErrorf(AssignmentsField,
			"cannot assign partition %d to node %d: the node %s", partition, int64(id), problem)
	}

	return nil
}

// newPartitionsCommand is a CreateTopic or an AddPartitions command.
type newPartitionsCommand interface {
	GetPartitions() uint32 // the topic's partition count after the command
	GetAway() []uint64
	GetAssignments() []*metav1.ReplicaAssignment
}

// validatePlacement checks that the partitions which c adds to t can be placed.
func (m *topicCommandHandler) validatePlacement(t *metav1.Topic, c newPartitionsCommand, v raftcore.Version) error {
	if len(c.GetAssignments()) == 0 {
		if have, want := m.nodeLoads.countNonDrainingNodes(), int(t.GetReplicas()); have < want {
			return &NotEnoughNodesError{have, want}
		}
		return nil
	}

	if !v.Has(raftcore.FeatureReplicaAssignment) {
		return invalidFieldErrorf(AssignmentsField, "cluster version %d does not support replica assignments; "+
			"upgrade all nodes, then run mrctl cluster finalize", v)
	}

	return m.state.ValidateAssignments(t, c.GetPartitions(), c.GetAssignments())
}

// createPartitions appends the new partitions of a validated command to t, and returns them.
// Assigned partitions are stored as pinWithoutMoving would leave them.
func (m *topicCommandHandler) createPartitions(
	t *metav1.Topic, c newPartitionsCommand, entryVersion raftcore.Version, b *store.Batch,
) []*metav1.Partition {
	if len(c.GetAssignments()) == 0 {
		return m.placePartitions(t, c.GetPartitions()-uint32(len(t.GetPartitions())), c.GetAway(), entryVersion)
	}

	ids := m.state.idAllocators
	moved := slices.Clone(m.state.movedRaftGroups)

	var added []*metav1.Partition
	for _, a := range c.GetAssignments() {
		p := &metav1.Partition{GroupId: uint64(ids.Group), ReplicasWish: t.GetReplicasWish(), Pinned: true, TargetId: 1}
		for i, node := range a.GetNodes() {
			p.Replicas = append(p.Replicas, &metav1.Replica{ReplicaId: uint64(i + 1), NodeId: node})
		}

		p.NextReplicaId = nextReplicaID(p)

		m.nodeLoads.adjustLoadForPartition(p, 1)
		putProtoMessage(b, m.storeKeyForIDs(partitionKeySpace, p.GetGroupId()), p)

		added = append(added, p)
		moved = append(moved, ids.Group)
		ids.Group++
	}

	m.state = withIDAllocators(m.state, ids)
	m.state.movedRaftGroups = moved // safe to modify: the new state is not shared yet
	t.Partitions = slices.Concat(t.GetPartitions(), added)

	return added
}
