package metadata

import (
	"cmp"
	"maps"
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// The functions in this file derive a new State from an existing one. Some append to a shared
// backing array. That is safe because there is a single writer, which always extends the latest
// State.

func withAllocators(s *State, a Allocators) *State {
	next := *s
	next.allocators = a
	return &next
}

func withVersion(s *State, v raftcore.Version) *State {
	next := *s
	next.version = v
	return &next
}

func withAccess(s *State, a *Access) *State {
	next := *s
	next.access = a
	return &next
}

// withNode returns a state in which n is added, or replaces the node with the same ID.
func withNode(s *State, n *metav1.Node) *State {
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
func withoutNode(s *State, n *metav1.RemovedNode) *State {
	next := *s
	next.nodes = slices.DeleteFunc(slices.Clone(s.nodes), func(m *metav1.Node) bool { return m.GetNodeId() == n.GetNodeId() })
	i, _ := slices.BinarySearchFunc(s.removedNodes, n.GetNodeId(), compareRemoved)
	next.removedNodes = slices.Insert(slices.Clone(s.removedNodes), i, n)
	next.removals = maps.Clone(s.removals)
	delete(next.removals, raftcore.NodeID(n.GetNodeId()))
	return &next
}

// withoutOldestRemoved returns a state without the record of the first removed node. next replaces
// the second record and covers both nodes.
func withoutOldestRemoved(s *State, next *metav1.RemovedNode) *State {
	after := *s
	after.removedNodes = slices.Clone(s.removedNodes[1:])
	after.removedNodes[0] = next
	return &after
}

func withVoters(s *State, v *metav1.MetadataVoters) *State {
	next := *s
	next.voters = v
	return &next
}

// withTopic returns a state with t added. The ID of t must be greater than all others.
func withTopic(s *State, t *metav1.Topic) *State {
	next := *s
	next.topics = append(s.topics, t)
	next.groupCount += len(t.GetPartitions())
	next.groupRanges = append(s.groupRanges, groupRangesOf(t)...)
	i, _ := slices.BinarySearchFunc(s.byName, t.GetName(), compareName)
	next.byName = slices.Insert(slices.Clone(s.byName), i, t)
	return &next
}

// shallowCopyTopic returns a copy of t whose fields the caller may reassign. Slices and messages
// are shared with t.
func shallowCopyTopic(t *metav1.Topic) *metav1.Topic {
	return &metav1.Topic{TopicId: t.GetTopicId(), Name: t.GetName(), Partitions: t.GetPartitions(), Replicas: t.GetReplicas(),
		RequestId: t.GetRequestId(), Config: t.GetConfig(), ReplicasWish: t.GetReplicasWish(), FirstOffsets: t.GetFirstOffsets(),
		UndeletedMs: t.GetUndeletedMs()}
}

func withCoordinators(s *State, t *metav1.Topic) *State {
	next := *s
	next.coordinators = t
	return &next
}

// withGroupRange returns a state with r added. Its group IDs must be greater than all others. If r
// continues the last range, the two are merged.
func withGroupRange(s *State, r groupRange) *State {
	next := *s
	if n := len(s.groupRanges); n > 0 && s.groupRanges[n-1].topic == r.topic && s.groupRanges[n-1].end() == r.first {
		next.groupRanges = slices.Clone(s.groupRanges)
		next.groupRanges[n-1].count += r.count
	} else {
		next.groupRanges = append(s.groupRanges, r)
	}
	return &next
}

// withTopicReplaced returns a state in which t replaces the topic with the same ID and name.
func withTopicReplaced(s *State, t *metav1.Topic) *State {
	if t.GetTopicId() == 0 {
		return withCoordinators(s, t)
	}
	next := *s
	next.topics, next.byName = slices.Clone(s.topics), slices.Clone(s.byName)
	i, _ := slices.BinarySearchFunc(s.topics, t.GetTopicId(), compareTopic)
	next.topics[i] = t
	i, _ = slices.BinarySearchFunc(s.byName, t.GetName(), compareName)
	next.byName[i] = t
	return &next
}

func withoutTopic(s *State, t *metav1.Topic) *State {
	next := *s
	sameID := func(o *metav1.Topic) bool { return o.GetTopicId() == t.GetTopicId() }
	next.topics = slices.DeleteFunc(slices.Clone(s.topics), sameID)
	next.byName = slices.DeleteFunc(slices.Clone(s.byName), sameID)
	next.groupCount -= len(t.GetPartitions())
	gone := groupRangesOf(t)
	next.groupRanges = slices.DeleteFunc(slices.Clone(s.groupRanges), func(r groupRange) bool { return r.topic == t.GetTopicId() })
	next.movedGroups = slices.DeleteFunc(slices.Clone(s.movedGroups), func(g raftcore.GroupID) bool {
		return slices.ContainsFunc(gone, func(r groupRange) bool { return g >= r.first && g < r.end() })
	})
	return &next
}

// withUndeletedTopic returns a state with t added. Unlike withTopic, it accepts topic and group IDs
// that are lower than existing ones.
func withUndeletedTopic(s *State, t *metav1.Topic) *State {
	next := *s
	i, _ := slices.BinarySearchFunc(s.topics, t.GetTopicId(), compareTopic)
	next.topics = slices.Insert(slices.Clone(s.topics), i, t)
	i, _ = slices.BinarySearchFunc(s.byName, t.GetName(), compareName)
	next.byName = slices.Insert(slices.Clone(s.byName), i, t)
	next.groupCount += len(t.GetPartitions())
	next.groupRanges, next.movedGroups = append(slices.Clone(s.groupRanges), groupRangesOf(t)...), slices.Clone(s.movedGroups)
	slices.SortFunc(next.groupRanges, func(a, b groupRange) int { return cmp.Compare(a.first, b.first) })
	for _, p := range t.GetPartitions() {
		if p.GetTargetId() > 0 {
			next.movedGroups = append(next.movedGroups, raftcore.GroupID(p.GetGroupId()))
		}
	}
	slices.Sort(next.movedGroups)
	return &next
}

func withDeleted(s *State, d *metav1.DeletedTopic) *State {
	next := *s
	i, _ := slices.BinarySearchFunc(s.deleted, d.GetTopic().GetTopicId(), compareDeleted)
	next.deleted = slices.Insert(slices.Clone(s.deleted), i, d)
	return &next
}

func withoutDeleted(s *State, d *metav1.DeletedTopic) *State {
	next := *s
	next.deleted = slices.DeleteFunc(slices.Clone(s.deleted), func(o *metav1.DeletedTopic) bool { return o == d })
	return &next
}

func withSettings(s *State, c *metav1.ClusterSettings) *State {
	next := *s
	next.settings = c
	return &next
}

// withPartition returns a state in which p, which has had a target, replaces the partition with the
// same group ID.
func withPartition(s *State, p *metav1.Partition) *State {
	t, n, _ := s.Partition(raftcore.GroupID(p.GetGroupId()))
	changed := shallowCopyTopic(t)
	changed.Partitions = slices.Clone(t.GetPartitions())
	changed.Partitions[n] = p
	next := withTopicReplaced(s, changed)
	if i, ok := slices.BinarySearch(s.movedGroups, raftcore.GroupID(p.GetGroupId())); !ok {
		next.movedGroups = slices.Insert(slices.Clone(s.movedGroups), i, raftcore.GroupID(p.GetGroupId()))
	}
	return next
}

// withRemovals returns a state in which the given replicas are also scheduled for removal.
func withRemovals(s *State, replicas []nodeRemoval) *State {
	next := *s
	next.removals = maps.Clone(s.removals)
	if next.removals == nil {
		next.removals = map[raftcore.NodeID][]Removal{}
	}
	cloned := map[raftcore.NodeID]bool{}
	for _, o := range replicas {
		if !cloned[o.node] {
			next.removals[o.node], cloned[o.node] = slices.Clone(next.removals[o.node]), true
		}
		if i, ok := slices.BinarySearchFunc(next.removals[o.node], o.Removal, compareRemoval); !ok {
			next.removals[o.node] = slices.Insert(next.removals[o.node], i, o.Removal)
		}
	}
	return &next
}

// withoutRemoval returns a state in which the removal is no longer pending.
func withoutRemoval(s *State, o nodeRemoval) *State {
	next := *s
	next.removals = maps.Clone(s.removals)
	left := s.removals[o.node]
	// This is the common case. Copying the slice for each of 100,000 removals would take a minute.
	if left[0] == o.Removal {
		left = left[1:]
	} else {
		left = slices.DeleteFunc(slices.Clone(left), func(r Removal) bool { return r == o.Removal })
	}
	if next.removals[o.node] = left; len(left) == 0 {
		delete(next.removals, o.node)
	}
	return &next
}
