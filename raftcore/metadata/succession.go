package metadata

import (
	"cmp"
	"maps"
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// These functions make the next State of one. There is one writer, so that no two states extend the same array differently.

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

// withNode returns a state with n, new or in place of the one with its id.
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

// withoutNode returns a state in which a node is no member but a removed one, and has nothing to delete.
func withoutNode(s *State, n *metav1.RemovedNode) *State {
	next := *s
	next.nodes = slices.DeleteFunc(slices.Clone(s.nodes), func(m *metav1.Node) bool { return m.GetNodeId() == n.GetNodeId() })
	i, _ := slices.BinarySearchFunc(s.removed, n.GetNodeId(), compareRemoved)
	next.removed = slices.Insert(slices.Clone(s.removed), i, n)
	next.removals = maps.Clone(s.removals)
	delete(next.removals, raftcore.NodeID(n.GetNodeId()))
	return &next
}

// withoutRemoved returns a state without the first removed node; next, the one after it, stands for both.
func withoutRemoved(s *State, next *metav1.RemovedNode) *State {
	after := *s
	after.removed = slices.Clone(s.removed[1:])
	after.removed[0] = next
	return &after
}

func withVoters(s *State, v *metav1.MetadataVoters) *State {
	next := *s
	next.voters = v
	return &next
}

// withTopic returns a state with t, whose id is larger than all others.
func withTopic(s *State, t *metav1.Topic) *State {
	next := *s
	next.topics = append(s.topics, t)
	next.groups += len(t.GetPartitions())
	next.runs = append(s.runs, runsOf(t)...)
	i, _ := slices.BinarySearchFunc(s.byName, t.GetName(), compareName)
	next.byName = slices.Insert(slices.Clone(s.byName), i, t)
	return &next
}

// successorOf returns another topic with all that t has, to be changed: what t holds is shared with it.
func successorOf(t *metav1.Topic) *metav1.Topic {
	return &metav1.Topic{TopicId: t.GetTopicId(), Name: t.GetName(), Partitions: t.GetPartitions(), Replicas: t.GetReplicas(),
		RequestId: t.GetRequestId(), Config: t.GetConfig(), ReplicasWish: t.GetReplicasWish(), FirstOffsets: t.GetFirstOffsets(),
		UndeletedMs: t.GetUndeletedMs()}
}

func withCoordinators(s *State, t *metav1.Topic) *State {
	next := *s
	next.coordinators = t
	return &next
}

// withRun returns a state with r, whose groups have larger ids than all others. It goes on where the last one ends, or is another one.
func withRun(s *State, r run) *State {
	next := *s
	if n := len(s.runs); n > 0 && s.runs[n-1].topic == r.topic && s.runs[n-1].end() == r.first {
		next.runs = slices.Clone(s.runs)
		next.runs[n-1].groups += r.groups
	} else {
		next.runs = append(s.runs, r)
	}
	return &next
}

// withTopicReplaced returns a state with t in place of the one with its id, of the same name.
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

// withoutTopic returns a state without t.
func withoutTopic(s *State, t *metav1.Topic) *State {
	next := *s
	isIt := func(o *metav1.Topic) bool { return o.GetTopicId() == t.GetTopicId() }
	next.topics = slices.DeleteFunc(slices.Clone(s.topics), isIt)
	next.byName = slices.DeleteFunc(slices.Clone(s.byName), isIt)
	next.groups -= len(t.GetPartitions())
	gone := runsOf(t)
	next.runs = slices.DeleteFunc(slices.Clone(s.runs), func(r run) bool { return r.topic == t.GetTopicId() })
	next.moved = slices.DeleteFunc(slices.Clone(s.moved), func(g raftcore.GroupID) bool {
		return slices.ContainsFunc(gone, func(r run) bool { return g >= r.first && g < r.end() })
	})
	return &next
}

// withTopicAgain returns a state with t, which there was before: its id and its groups may be smaller than others'.
func withTopicAgain(s *State, t *metav1.Topic) *State {
	next := *s
	i, _ := slices.BinarySearchFunc(s.topics, t.GetTopicId(), compareTopic)
	next.topics = slices.Insert(slices.Clone(s.topics), i, t)
	i, _ = slices.BinarySearchFunc(s.byName, t.GetName(), compareName)
	next.byName = slices.Insert(slices.Clone(s.byName), i, t)
	next.groups += len(t.GetPartitions())
	next.runs, next.moved = append(slices.Clone(s.runs), runsOf(t)...), slices.Clone(s.moved)
	slices.SortFunc(next.runs, func(a, b run) int { return cmp.Compare(a.first, b.first) })
	for _, p := range t.GetPartitions() {
		if p.GetTargetId() > 0 {
			next.moved = append(next.moved, raftcore.GroupID(p.GetGroupId()))
		}
	}
	slices.Sort(next.moved)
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

// withPartition returns a state with p, which has had a target, in place of the one of its group.
func withPartition(s *State, p *metav1.Partition) *State {
	t, n, _ := s.Partition(raftcore.GroupID(p.GetGroupId()))
	changed := successorOf(t)
	changed.Partitions = slices.Clone(t.GetPartitions())
	changed.Partitions[n] = p
	next := withTopicReplaced(s, changed)
	if i, ok := slices.BinarySearch(s.moved, raftcore.GroupID(p.GetGroupId())); !ok {
		next.moved = slices.Insert(slices.Clone(s.moved), i, raftcore.GroupID(p.GetGroupId()))
	}
	return next
}

// withRemovals returns a state in which these replicas are ordered deleted too.
func withRemovals(s *State, replicas []ordered) *State {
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

// withoutRemoval returns a state in which the node has confirmed the removal.
func withoutRemoval(s *State, o ordered) *State {
	next := *s
	next.removals = maps.Clone(s.removals)
	left := s.removals[o.node]
	if left[0] == o.Removal { // as most are: a copy for each of 100,000 would be work for a minute
		left = left[1:]
	} else {
		left = slices.DeleteFunc(slices.Clone(left), func(r Removal) bool { return r == o.Removal })
	}
	if next.removals[o.node] = left; len(left) == 0 {
		delete(next.removals, o.node)
	}
	return &next
}
