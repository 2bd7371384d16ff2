package metadata

import (
	"maps"
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// The methods in this file derive a new State from an existing one. Some append to a shared backing
// array. That is safe because there is a single writer, which always extends the latest State.

func (s *State) withNextIDs(a NextIDs) *State {
	next := *s
	next.nextIDs = a
	return &next
}

// withNode returns a state in which n is added, or replaces the node with the same ID.
func (s *State) withNode(n *metav1.Node) *State {
	next := *s
	i, ok := slices.BinarySearchFunc(s.nodes, n.GetNodeId(), compareNodeID)
	if next.nodes = slices.Clone(s.nodes); ok {
		next.nodes[i] = n
	} else {
		next.nodes = slices.Insert(next.nodes, i, n)
	}
	return &next
}

// withoutNode returns a state in which the node is marked as removed and has no pending replica
// removals.
func (s *State) withoutNode(n *metav1.RemovedNode) *State {
	next := *s
	next.nodes = slices.DeleteFunc(slices.Clone(s.nodes), func(m *metav1.Node) bool { return m.GetNodeId() == n.GetNodeId() })
	i, _ := slices.BinarySearchFunc(s.removedNodes, n.GetNodeId(), compareRemovedNodeID)
	next.removedNodes = slices.Insert(slices.Clone(s.removedNodes), i, n)
	next.pendingReplicaRemovals = maps.Clone(s.pendingReplicaRemovals)
	delete(next.pendingReplicaRemovals, raftcore.NodeID(n.GetNodeId()))
	return &next
}

// withoutOldestRemovedNode returns a state without the first record of removedNodes. next replaces
// the second record. It must have the flag Lower, which marks all lower node IDs as removed.
func (s *State) withoutOldestRemovedNode(next *metav1.RemovedNode) *State {
	after := *s
	after.removedNodes = slices.Clone(s.removedNodes[1:])
	after.removedNodes[0] = next
	return &after
}

func (s *State) withMetadataVoters(v *metav1.MetadataVoters) *State {
	next := *s
	next.metadataVoters = v
	return &next
}

// withTopic returns a state with t added. The ID of t must be greater than all others.
func (s *State) withTopic(t *metav1.Topic) *State {
	next := *s
	next.topics = append(s.topics, t)
	next.partitionCount += len(t.GetPartitions())
	i, _ := slices.BinarySearchFunc(s.topicsByName, t.GetName(), compareTopicName)
	next.topicsByName = slices.Insert(slices.Clone(s.topicsByName), i, t)
	return &next
}

// withTopicReplaced returns a state in which t replaces the topic with the same ID and name.
func (s *State) withTopicReplaced(t *metav1.Topic) *State {
	next := *s
	next.topics, next.topicsByName = slices.Clone(s.topics), slices.Clone(s.topicsByName)
	i, _ := slices.BinarySearchFunc(s.topics, t.GetTopicId(), compareTopicID)
	next.topics[i] = t
	i, _ = slices.BinarySearchFunc(s.topicsByName, t.GetName(), compareTopicName)
	next.topicsByName[i] = t
	return &next
}

func (s *State) withoutTopic(t *metav1.Topic) *State {
	next := *s
	isIt := func(o *metav1.Topic) bool { return o.GetTopicId() == t.GetTopicId() }
	next.topics = slices.DeleteFunc(slices.Clone(s.topics), isIt)
	next.topicsByName = slices.DeleteFunc(slices.Clone(s.topicsByName), isIt)
	next.partitionCount -= len(t.GetPartitions())
	first := firstRaftGroupID(t)
	next.movedRaftGroups = slices.DeleteFunc(slices.Clone(s.movedRaftGroups), func(g raftcore.GroupID) bool {
		return g >= first && g < first+raftcore.GroupID(len(t.GetPartitions()))
	})
	return &next
}

// withPartition returns a state in which p replaces the partition with the same Raft group ID. It
// also records that the partition has been moved.
func (s *State) withPartition(p *metav1.Partition) *State {
	t, n, _ := s.PartitionOfRaftGroup(raftcore.GroupID(p.GetGroupId()))
	changed := &metav1.Topic{
		TopicId: t.GetTopicId(), Name: t.GetName(), Partitions: slices.Clone(t.GetPartitions()),
		Replicas: t.GetReplicas(), RequestId: t.GetRequestId(), Config: t.GetConfig(),
	}
	changed.Partitions[n] = p
	next := s.withTopicReplaced(changed)
	if i, ok := slices.BinarySearch(s.movedRaftGroups, raftcore.GroupID(p.GetGroupId())); !ok {
		next.movedRaftGroups = slices.Insert(slices.Clone(s.movedRaftGroups), i, raftcore.GroupID(p.GetGroupId()))
	}
	return next
}

// withReplicaRemovals returns a state in which the given replicas are also scheduled for removal.
func (s *State) withReplicaRemovals(replicas []replicaRemovalOnNode) *State {
	next := *s
	next.pendingReplicaRemovals = maps.Clone(s.pendingReplicaRemovals)
	if next.pendingReplicaRemovals == nil {
		next.pendingReplicaRemovals = map[raftcore.NodeID][]ReplicaRemoval{}
	}
	cloned := map[raftcore.NodeID]bool{}
	for _, o := range replicas {
		if !cloned[o.node] {
			next.pendingReplicaRemovals[o.node], cloned[o.node] = slices.Clone(next.pendingReplicaRemovals[o.node]), true
		}
		if i, ok := slices.BinarySearchFunc(next.pendingReplicaRemovals[o.node], o.ReplicaRemoval, compareRemoval); !ok {
			next.pendingReplicaRemovals[o.node] = slices.Insert(next.pendingReplicaRemovals[o.node], i, o.ReplicaRemoval)
		}
	}
	return &next
}

// withoutReplicaRemoval returns a state in which the removal is no longer pending.
func (s *State) withoutReplicaRemoval(o replicaRemovalOnNode) *State {
	next := *s
	next.pendingReplicaRemovals = maps.Clone(s.pendingReplicaRemovals)
	left := s.pendingReplicaRemovals[o.node]
	// Removals usually finish in order, so avoid copying the slice for the first one. Copying it
	// for each of 100,000 removals would take a minute.
	if left[0] == o.ReplicaRemoval {
		left = left[1:]
	} else {
		left = slices.DeleteFunc(slices.Clone(left), func(r ReplicaRemoval) bool { return r == o.ReplicaRemoval })
	}
	if next.pendingReplicaRemovals[o.node] = left; len(left) == 0 {
		delete(next.pendingReplicaRemovals, o.node)
	}
	return &next
}
