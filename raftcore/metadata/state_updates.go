package metadata

import (
	"maps"
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// The functions in this file derive a new State from an existing one. Some append to a slice that
// older States share. That is safe because only one goroutine creates States, and it always extends
// the latest one.

func withIDAllocators(s *State, a Allocators) *State {
	next := *s
	next.idAllocators = a
	return &next
}

func withClusterVersion(s *State, v raftcore.Version) *State {
	next := *s
	next.clusterVersion = v
	return &next
}

func withAccessControl(s *State, a *Access) *State {
	next := *s
	next.accessControl = a
	return &next
}

// withNode returns a state in which n is added, or replaces the node with the same ID.
func withNode(s *State, n *metav1.Node) *State {
	next := *s
	i, ok := slices.BinarySearchFunc(s.nodes, n.GetNodeId(), compareNode)
	next.nodes = slices.Clone(s.nodes)
	if ok {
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
	next.nodes = slices.DeleteFunc(slices.Clone(s.nodes), func(m *metav1.Node) bool {
		return m.GetNodeId() == n.GetNodeId()
	})

	i, _ := slices.BinarySearchFunc(s.removedNodes, n.GetNodeId(), compareRemovedNode)
	next.removedNodes = slices.Insert(slices.Clone(s.removedNodes), i, n)
	next.pendingReplicaRemovals = maps.Clone(s.pendingReplicaRemovals)
	delete(next.pendingReplicaRemovals, raftcore.NodeID(n.GetNodeId()))
	return &next
}

// withoutOldestRemovedNode returns a state without the removed node that has the lowest ID. next
// replaces the record that becomes the first. Its Lower flag must be set, so that the dropped node
// ID still counts as removed.
func withoutOldestRemovedNode(s *State, next *metav1.RemovedNode) *State {
	after := *s
	after.removedNodes = slices.Clone(s.removedNodes[1:])
	after.removedNodes[0] = next
	return &after
}

func withMetadataVoters(s *State, v *metav1.MetadataVoters) *State {
	next := *s
	next.metadataVoters = v
	return &next
}

// withTopic returns a state with t added.
func withTopic(s *State, t *metav1.Topic) *State {
	next := *s
	next.topics = s.topics.with(t)
	next.highlyReplicatedTopicCount += countIfHighlyReplicated(t)
	next.partitionCount += len(t.GetPartitions())
	for _, r := range raftGroupRangesOf(t) {
		next.raftGroupIDRanges = next.raftGroupIDRanges.With(r.firstGroup, r)
	}
	return &next
}

// shallowCopyTopic returns a copy of t whose fields the caller may reassign. Slices and messages
// are shared with t.
func shallowCopyTopic(t *metav1.Topic) *metav1.Topic {
	return &metav1.Topic{
		TopicId:      t.GetTopicId(),
		Name:         t.GetName(),
		Partitions:   t.GetPartitions(),
		Replicas:     t.GetReplicas(),
		RequestId:    t.GetRequestId(),
		Config:       t.GetConfig(),
		ReplicasWish: t.GetReplicasWish(),
		FirstOffsets: t.GetFirstOffsets(),
		UndeletedMs:  t.GetUndeletedMs(),
		Mirror:       t.GetMirror(),
		WasCompacted: t.GetWasCompacted(),
		Restore:      t.GetRestore(),

		IsOffsetsTopic:     t.GetIsOffsetsTopic(),
		AwaitsNodes:        t.GetAwaitsNodes(),
		OriginalPartitions: t.GetOriginalPartitions(),
	}
}

func withCoordinatorTopic(s *State, t *metav1.Topic) *State {
	next := *s
	next.coordinatorTopic = t
	return &next
}

// withRaftGroupRange returns a state with r added. The Raft group IDs in r must be greater than all
// others. If r continues the last range, the two are merged.
func withRaftGroupRange(s *State, r raftGroupRange) *State {
	next := *s
	last, ok := s.raftGroupIDRanges.Floor(r.firstGroup)
	if ok && last.topicID == r.topicID && last.end() == r.firstGroup {
		last.groupCount += r.groupCount
		r = last
	}

	next.raftGroupIDRanges = s.raftGroupIDRanges.With(r.firstGroup, r)
	return &next
}

// withTopicReplaced returns a state in which t replaces the topic with the same ID and name.
func withTopicReplaced(s *State, t *metav1.Topic) *State {
	if t.GetTopicId() == 0 {
		return withCoordinatorTopic(s, t)
	}

	before, _ := s.Topic(t.GetTopicId())
	next := *s
	next.topics = s.topics.with(t)
	next.highlyReplicatedTopicCount += countIfHighlyReplicated(t) - countIfHighlyReplicated(before)
	return &next
}

func withoutTopic(s *State, t *metav1.Topic) *State {
	next := *s
	next.topics = s.topics.without(t)
	next.partitionCount -= len(t.GetPartitions())
	next.highlyReplicatedTopicCount -= countIfHighlyReplicated(t)

	gone := raftGroupRangesOf(t)
	for _, r := range gone {
		next.raftGroupIDRanges = next.raftGroupIDRanges.Without(r.firstGroup)
	}

	next.movedRaftGroups = slices.DeleteFunc(slices.Clone(s.movedRaftGroups), func(g raftcore.GroupID) bool {
		return slices.ContainsFunc(gone, func(r raftGroupRange) bool { return g >= r.firstGroup && g < r.end() })
	})
	return &next
}

// withUndeletedTopic returns a state with t added. Unlike withTopic, it accepts partitions that have moved.
func withUndeletedTopic(s *State, t *metav1.Topic) *State {
	next := withTopic(s, t)
	next.movedRaftGroups = slices.Clone(s.movedRaftGroups)
	for _, p := range t.GetPartitions() {
		if p.GetTargetId() > 0 {
			next.movedRaftGroups = append(next.movedRaftGroups, raftcore.GroupID(p.GetGroupId()))
		}
	}

	slices.Sort(next.movedRaftGroups)
	return next
}

func withDeletedTopic(s *State, d *metav1.DeletedTopic) *State {
	next := *s
	i, _ := slices.BinarySearchFunc(s.deletedTopics, d.GetTopic().GetTopicId(), compareDeletedTopic)
	next.deletedTopics = slices.Insert(slices.Clone(s.deletedTopics), i, d)
	next.highlyReplicatedTopicCount += countIfHighlyReplicated(d.GetTopic())
	return &next
}

func withoutDeletedTopic(s *State, d *metav1.DeletedTopic) *State {
	next := *s
	next.deletedTopics = slices.DeleteFunc(slices.Clone(s.deletedTopics), func(o *metav1.DeletedTopic) bool {
		return o == d
	})
	next.highlyReplicatedTopicCount -= countIfHighlyReplicated(d.GetTopic())
	return &next
}

func withClusterSettings(s *State, c *metav1.ClusterSettings) *State {
	next := *s
	next.clusterSettings = c
	return &next
}

func withAutoCreateBlocks(s *State, a AutoCreateBlocks) *State {
	next := *s
	next.autoCreateBlocks = a
	return &next
}

func withShareGroups(s *State, groups []*ShareGroup) *State {
	next := *s
	next.shareGroups = newShareGroupTable(groups)
	return &next
}

// withoutShareGroup returns a state without the named group. Its shareGroupTable is not shared with
// s.
func withoutShareGroup(s *State, name string) *State {
	next := *s
	next.shareGroups.byName = slices.Clone(s.shareGroups.byName)
	next.shareGroups.subscriptionIDs = slices.Clone(s.shareGroups.subscriptionIDs)
	next.shareGroups.remove(name)
	return &next
}

// withPartition returns a state in which p replaces the partition with the same Raft group ID. It
// also adds that ID to movedRaftGroups, even if the partition was only pinned.
func withPartition(s *State, p *metav1.Partition) *State {
	t, n, _ := s.Partition(raftcore.GroupID(p.GetGroupId()))
	changed := shallowCopyTopic(t)
	changed.Partitions = slices.Clone(t.GetPartitions())
	changed.Partitions[n] = p

	next := withTopicReplaced(s, changed)
	if i, ok := slices.BinarySearch(s.movedRaftGroups, raftcore.GroupID(p.GetGroupId())); !ok {
		next.movedRaftGroups = slices.Insert(slices.Clone(s.movedRaftGroups), i, raftcore.GroupID(p.GetGroupId()))
	}
	return next
}

// withReplicaRemovals returns a state in which the given replicas are also scheduled for removal.
func withReplicaRemovals(s *State, replicas []replicaRemovalOnNode) *State {
	next := *s
	next.pendingReplicaRemovals = maps.Clone(s.pendingReplicaRemovals)
	if next.pendingReplicaRemovals == nil {
		next.pendingReplicaRemovals = map[raftcore.NodeID][]Removal{}
	}

	cloned := map[raftcore.NodeID]bool{}
	for _, o := range replicas {
		if !cloned[o.node] {
			next.pendingReplicaRemovals[o.node] = slices.Clone(next.pendingReplicaRemovals[o.node])
			cloned[o.node] = true
		}
		i, ok := slices.BinarySearchFunc(next.pendingReplicaRemovals[o.node], o.Removal, compareReplicaRemovals)
		if !ok {
			next.pendingReplicaRemovals[o.node] = slices.Insert(next.pendingReplicaRemovals[o.node], i, o.Removal)
		}
	}

	return &next
}

// withoutReplicaRemoval returns a state in which the removal is no longer pending.
func withoutReplicaRemoval(s *State, o replicaRemovalOnNode) *State {
	next := *s
	next.pendingReplicaRemovals = maps.Clone(s.pendingReplicaRemovals)
	left := s.pendingReplicaRemovals[o.node]
	// Nodes usually confirm removals in order, so drop the first element without copying. Copying
	// the slice for each of 100,000 removals would take a minute.
	if left[0] == o.Removal {
		left = left[1:]
	} else {
		left = slices.DeleteFunc(slices.Clone(left), func(r Removal) bool { return r == o.Removal })
	}

	next.pendingReplicaRemovals[o.node] = left
	if len(left) == 0 {
		delete(next.pendingReplicaRemovals, o.node)
	}
	return &next
}
