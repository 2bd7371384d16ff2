package metadata

import (
	"cmp"
	"slices"
	"strings"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// CommandSetVersion is the version of the metadata commands that this build supports. Version 1
// added the fields CreateTopic.away and SetTarget.ordered, and version 2 added RemoveNode.forget.
const CommandSetVersion = 2

// NextIDs holds the next unused ID of each kind.
type NextIDs struct {
	Topic    uint64
	Group    raftcore.GroupID
	Producer int64
	Node     raftcore.NodeID
}

var firstIDs = NextIDs{Topic: 1, Group: raftcore.MetadataGroup + 1, Producer: 1, Node: 1}

// State is an immutable snapshot of the metadata at one applied index. The values that its methods
// return are shared and must not be modified.
type State struct {
	nodes                  []*metav1.Node  // sorted by ID
	topics                 []*metav1.Topic // sorted by ID; successive states share the backing array
	topicsByName           []*metav1.Topic
	nextIDs                NextIDs
	partitionCount         int                                  // number of partitions in all topics
	movedRaftGroups        []raftcore.GroupID                   // Raft groups that were ever moved, sorted
	metadataVoters         *metav1.MetadataVoters               // nil until recorded
	removedNodes           []*metav1.RemovedNode                // sorted by ID
	pendingReplicaRemovals map[raftcore.NodeID][]ReplicaRemoval // pending replica removals per node, sorted
}

// EmptyState returns the state before the first command.
func EmptyState() *State { return &State{nextIDs: firstIDs} }

// Nodes returns all nodes, sorted by ID.
func (s *State) Nodes() []*metav1.Node { return s.nodes }

// Node looks up a node by ID.
func (s *State) Node(id raftcore.NodeID) (*metav1.Node, bool) {
	i, ok := slices.BinarySearchFunc(s.nodes, uint64(id), compareNodeID)
	if !ok {
		return nil, false
	}
	return s.nodes[i], true
}

// CommandSetVersion returns the highest command set version that all nodes support. A proposer must
// not use a later version.
func (s *State) CommandSetVersion() uint32 {
	if len(s.nodes) == 0 {
		return 0
	}
	return slices.MinFunc(s.nodes, func(a, b *metav1.Node) int { return cmp.Compare(a.GetRules(), b.GetRules()) }).GetRules()
}

// Topics returns all topics, sorted by ID.
func (s *State) Topics() []*metav1.Topic { return s.topics }

// TopicsByName returns all topics, sorted by name.
func (s *State) TopicsByName() []*metav1.Topic { return s.topicsByName }

// TopicsAfterID returns the topics with an ID greater than id, that is, those created later, sorted
// by ID.
func (s *State) TopicsAfterID(id uint64) []*metav1.Topic {
	i, ok := slices.BinarySearchFunc(s.topics, id, compareTopicID)
	if ok {
		i++
	}
	return s.topics[i:]
}

// Topic looks up a topic by ID.
func (s *State) Topic(id uint64) (*metav1.Topic, bool) {
	i, ok := slices.BinarySearchFunc(s.topics, id, compareTopicID)
	if !ok {
		return nil, false
	}
	return s.topics[i], true
}

// TopicByName looks up a topic by name.
func (s *State) TopicByName(name string) (*metav1.Topic, bool) {
	i, ok := slices.BinarySearchFunc(s.topicsByName, name, compareTopicName)
	if !ok {
		return nil, false
	}
	return s.topicsByName[i], true
}

// NextIDs returns the next unused ID of each kind.
func (s *State) NextIDs() NextIDs { return s.nextIDs }

// Group looks up a Raft group and its topic. It does not find the metadata group, which belongs to
// no topic.
func (s *State) Group(id raftcore.GroupID) (Group, bool) {
	t, partition, ok := s.PartitionOfRaftGroup(id)
	if !ok {
		return Group{}, false
	}
	g := GroupOf(t.GetPartitions()[partition])
	g.Topic, g.Partition = t, partition
	return g, true
}

// PartitionOfRaftGroup returns the topic and partition index of a Raft group. Unlike Group, it does
// not allocate.
func (s *State) PartitionOfRaftGroup(id raftcore.GroupID) (*metav1.Topic, uint32, bool) {
	// Raft group IDs ascend with topic IDs, so search for the last topic whose first Raft group ID
	// is at most id.
	i, ok := slices.BinarySearchFunc(s.topics, id, func(t *metav1.Topic, id raftcore.GroupID) int {
		return cmp.Compare(firstRaftGroupID(t), id)
	})
	if !ok {
		i--
	}
	if i < 0 {
		return nil, 0, false
	}
	n := uint64(id - firstRaftGroupID(s.topics[i]))
	if n >= uint64(len(s.topics[i].GetPartitions())) {
		return nil, 0, false
	}
	return s.topics[i], uint32(n), true
}

// ForEachRaftGroup calls f for the Raft group of every partition, in ID order, until f returns
// false.
func (s *State) ForEachRaftGroup(f func(Group) bool) {
	for _, t := range s.topics {
		for i, p := range t.GetPartitions() {
			g := GroupOf(p)
			g.Topic, g.Partition = t, uint32(i)
			if !f(g) {
				return
			}
		}
	}
}

// partition returns the partition of a Raft group, or nil if there is none.
func (s *State) partition(id raftcore.GroupID) *metav1.Partition {
	t, n, ok := s.PartitionOfRaftGroup(id)
	if !ok {
		return nil
	}
	return t.GetPartitions()[n]
}

func firstRaftGroupID(t *metav1.Topic) raftcore.GroupID {
	return raftcore.GroupID(t.GetPartitions()[0].GetGroupId())
}

func compareNodeID(n *metav1.Node, id uint64) int   { return cmp.Compare(n.GetNodeId(), id) }
func compareTopicID(t *metav1.Topic, id uint64) int { return cmp.Compare(t.GetTopicId(), id) }
func compareRemovedNodeID(n *metav1.RemovedNode, id uint64) int {
	return cmp.Compare(n.GetNodeId(), id)
}
func compareTopicName(t *metav1.Topic, name string) int { return strings.Compare(t.GetName(), name) }
