package metadata

import (
	"maps"
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// The methods in this file derive a new State from an existing one. Some append to a shared backing
// array. That is safe because there is a single writer, which always extends the latest State.

func (s *State) withAllocators(a Allocators) *State {
	next := *s
	next.allocators = a
	return &next
}

// withNode returns a state in which n is added, or replaces the node with the same ID.
func (s *State) withNode(n *metav1.Node) *State {
	next := *s
	i, ok := slices.BinarySearchFunc(s.nodes, n.GetNodeId(), compareNode)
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
	i, _ := slices.BinarySearchFunc(s.removedNodes, n.GetNodeId(), compareRemovedNode)
	next.removedNodes = slices.Insert(slices.Clone(s.removedNodes), i, n)
	next.pendingRemovals = maps.Clone(s.pendingRemovals)
	delete(next.pendingRemovals, raftcore.NodeID(n.GetNodeId()))
	return &next
}

// withoutOldestRemoved returns a state without the record of the removed node with the lowest ID.
// next replaces the following record, and must be flagged to cover all lower node IDs.
func (s *State) withoutOldestRemoved(next *metav1.RemovedNode) *State {
	after := *s
	after.removedNodes = slices.Clone(s.removedNodes[1:])
	after.removedNodes[0] = next
	return &after
}

func (s *State) withVoters(v *metav1.MetadataVoters) *State {
	next := *s
	next.metadataVoters = v
	return &next
}

// withTopic returns a state with t added. The ID of t must be greater than all others.
func (s *State) withTopic(t *metav1.Topic) *State {
	next := *s
	next.topics = append(s.topics, t)
	next.partitionCount += len(t.GetPartitions())
	i, _ := slices.BinarySearchFunc(s.topicsByName, t.GetName(), compareName)
	next.topicsByName = slices.Insert(slices.Clone(s.topicsByName), i, t)
	return &next
}

// withTopicReplaced returns a state in which t replaces the topic with the same ID and name.
func (s *State) withTopicReplaced(t *metav1.Topic) *State {
	next := *s
	next.topics, next.topicsByName = slices.Clone(s.topics), slices.Clone(s.topicsByName)
	i, _ := slices.BinarySearchFunc(s.topics, t.GetTopicId(), compareTopic)
	next.topics[i] = t
	i, _ = slices.BinarySearchFunc(s.topicsByName, t.GetName(), compareName)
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
	t, n, _ := s.Partition(raftcore.GroupID(p.GetGroupId()))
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

// withRemovals returns a state in which the given replicas are also scheduled for removal.
func (s *State) withRemovals(replicas []nodeRemoval) *State {
	next := *s
	next.pendingRemovals = maps.Clone(s.pendingRemovals)
	if next.pendingRemovals == nil {
		next.pendingRemovals = map[raftcore.NodeID][]Removal{}
	}
	cloned := map[raftcore.NodeID]bool{}
	for _, o := range replicas {
		if !cloned[o.node] {
			next.pendingRemovals[o.node], cloned[o.node] = slices.Clone(next.pendingRemovals[o.node]), true
		}
		if i, ok := slices.BinarySearchFunc(next.pendingRemovals[o.node], o.Removal, compareRemoval); !ok {
			next.pendingRemovals[o.node] = slices.Insert(next.pendingRemovals[o.node], i, o.Removal)
		}
	}
	return &next
}

// withoutRemoval returns a state in which the removal is no longer pending.
func (s *State) withoutRemoval(o nodeRemoval) *State {
	next := *s
	next.pendingRemovals = maps.Clone(s.pendingRemovals)
	left := s.pendingRemovals[o.node]
	// Removals usually finish in order, so avoid copying the slice for the first one. Copying it
	// for each of 100,000 removals would take a minute.
	if left[0] == o.Removal {
		left = left[1:]
	} else {
		left = slices.DeleteFunc(slices.Clone(left), func(r Removal) bool { return r == o.Removal })
	}
	if next.pendingRemovals[o.node] = left; len(left) == 0 {
		delete(next.pendingRemovals, o.node)
	}
	return &next
}
