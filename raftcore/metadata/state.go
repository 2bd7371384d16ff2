package metadata

import (
	"cmp"
	"slices"

	"github.com/multiraftd/multiraftd/internal/sortedmap"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// Allocators holds the next unused ID of each kind.
type Allocators struct {
	Topic    uint64
	Group    raftcore.GroupID
	Producer int64
	Node     raftcore.NodeID
	// Target is a lower bound for the Target.ID of any new replica move. It is 0 until a disaster
	// recovery raises it, to avoid reusing the IDs of lost moves.
	Target uint64
}

var initialIDAllocators = Allocators{Topic: 1, Group: raftcore.MetadataGroup + 1, Producer: 1, Node: 1}

// State is an immutable snapshot of the metadata at one applied index. The values that its methods
// return are shared and must not be modified.
type State struct {
	nodes          []*metav1.Node // sorted by ID
	topics         topicTable
	idAllocators   Allocators
	partitionCount int // number of partitions in all topics
	// raftGroupIDRanges holds each range under its first ID.
	raftGroupIDRanges sortedmap.Map[raftcore.GroupID, raftGroupRange]
	// coordinatorTopic holds the consumer group coordinators as a topic with ID 0. It is nil until
	// they are created.
	coordinatorTopic *metav1.Topic
	// highlyReplicatedTopicCount counts the topics with more than CoordinatorReplicasDefault replicas.
	// It includes deleted topics, because their committed offsets return with an undelete.
	highlyReplicatedTopicCount int
	// movedRaftGroups lists the Raft groups that have had a replica move, in ascending
	// order.
	movedRaftGroups []raftcore.GroupID
	// metadataVoters lists the voters of the metadata Raft group. It is nil until they are stored.
	metadataVoters         *metav1.MetadataVoters
	removedNodes           []*metav1.RemovedNode         // sorted by ID
	pendingReplicaRemovals map[raftcore.NodeID][]Removal // pending replica removals per node, sorted
	clusterVersion         raftcore.Version              // cluster version; 0 if never raised
	accessControl          *Access
	deletedTopics          []*metav1.DeletedTopic  // topics that can be undeleted, sorted by ID
	clusterSettings        *metav1.ClusterSettings // nil if never set
	autoCreateBlocks       AutoCreateBlocks
	shareGroups            shareGroupTable
	remoteStorage          *metav1.RemoteStorage   // nil until a topic is tiered
	purgedTopics           []*metav1.PurgedTopic   // sorted by ID
	consoleSessions        *metav1.ConsoleSessions // nil until the first command for it
	// topicClients holds the last uses by topic ID, also of the topics that can be undeleted.
	topicClients sortedmap.Map[uint64, []*metav1.TopicClient]
}

// EmptyState returns the state before the first command.
func EmptyState() *State {
	return &State{idAllocators: initialIDAllocators, accessControl: emptyAccessControlState}
}

// Nodes returns all nodes, sorted by ID.
func (s *State) Nodes() []*metav1.Node { return s.nodes }

// Node looks up a node by ID.
func (s *State) Node(id raftcore.NodeID) (*metav1.Node, bool) {
	i, ok := slices.BinarySearchFunc(s.nodes, uint64(id), compareNode)
	if !ok {
		return nil, false
	}
	return s.nodes[i], true
}

// Allocators returns the next unused ID of each kind.
func (s *State) Allocators() Allocators { return s.idAllocators }

// Group looks up a Raft group and its topic. It does not find the metadata Raft group, which
// belongs to no topic.
func (s *State) Group(id raftcore.GroupID) (Group, bool) {
	t, partition, ok := s.Partition(id)
	if !ok {
		return Group{}, false
	}
	return s.raftGroupOfPartition(t, partition), true
}

func (s *State) raftGroupOfPartition(t *metav1.Topic, partition uint32) Group {
	g := RaftGroupOfPartition(t.GetPartitions()[partition])
	g.Topic = t
	g.Partition = partition
	if t == s.coordinatorTopic || t.GetIsOffsetsTopic() {
		g.coordinatorReplicaCount = s.CoordinatorReplicationFactor()
	}
	return g
}

// Partition returns the topic and partition index of a Raft group. Unlike Group, it does not
// allocate.
func (s *State) Partition(id raftcore.GroupID) (*metav1.Topic, uint32, bool) {
	r, ok := s.raftGroupIDRanges.Floor(id)
	if !ok || id >= r.end() {
		return nil, 0, false
	}
	return s.topicOf(r), r.firstPartition + uint32(id-r.firstGroup), true
}

// Groups calls f for the Raft group of every partition and coordinator, in ID order, until f
// returns false.
func (s *State) Groups(f func(Group) bool) {
	for _, r := range s.raftGroupIDRanges.All {
		t := s.topicOf(r)
		for i := range uint32(r.groupCount) {
			if !f(s.raftGroupOfPartition(t, r.firstPartition+i)) {
				return
			}
		}
	}
}

// TopicsAndCoordinators yields the coordinators' topic if it exists, and then all other topics by ID.
func (s *State) TopicsAndCoordinators(yield func(*metav1.Topic) bool) {
	if s.coordinatorTopic != nil && !yield(s.coordinatorTopic) {
		return
	}
	s.Topics()(yield)
}

// GroupOf returns the Raft group of a partition of t, which must be a topic of s.
func (s *State) GroupOf(t *metav1.Topic, partition int) Group {
	return s.raftGroupOfPartition(t, uint32(partition))
}

// partition returns the partition of a Raft group, or nil if there is none.
func (s *State) partition(id raftcore.GroupID) *metav1.Partition {
	t, n, ok := s.Partition(id)
	if !ok {
		return nil
	}
	return t.GetPartitions()[n]
}

func compareNode(n *metav1.Node, id uint64) int               { return cmp.Compare(n.GetNodeId(), id) }
func compareRemovedNode(n *metav1.RemovedNode, id uint64) int { return cmp.Compare(n.GetNodeId(), id) }
