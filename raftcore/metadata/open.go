package metadata

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// Open loads the metadata StateMachine from the keys under prefix in the node's database.
func Open(v store.View, prefix []byte) (*StateMachine, error) {
	m := newMachine(prefix)
	err := errors.Join(m.loadClusterVersion(v), m.loadIDAllocators(v), m.loadAutoCreateBlocks(v), m.loadShareGroups(v))
	if err != nil {
		return nil, err
	}

	for _, part := range []struct {
		space byte
		add   func(ids []uint64, value []byte) error
	}{
		{nodeKeySpace, m.loadNode},
		{removedNodeKeySpace, m.loadRemovedNode},
		{votersKeySpace, m.loadMetadataVoters},
		{topicKeySpace, m.loadTopic},
		{coordinatorKeySpace, m.loadCoordinatorTopic},
		{partitionKeySpace, m.loadPartition},
		{replicaRemovalKeySpace, m.loadReplicaRemoval},
		{deletedTopicKeySpace, m.loadDeletedTopic},
		{settingsKeySpace, m.loadClusterSettings},
		{remoteStorageKeySpace, m.loadRemoteStorage},
		{purgedTopicKeySpace, m.loadPurgedTopic},
		{accessKeySpace, m.loadAccessSettings},
		{userKeySpace, m.loadUser},
		{aclKeySpace, m.loadACL},
		{clientQuotaKeySpace, m.loadClientQuota},
		{consoleSessionKeySpace, m.loadConsoleSessions},
		{topicUseKeySpace, m.loadTopicUse},
	} {
		if part.space == partitionKeySpace {
			// loadPartition looks up partitions by Raft group ID, so the ID ranges must be loaded
			// first.
			if err := m.loadRaftGroupRanges(); err != nil {
				return nil, err
			}
		}

		if err := m.loadKeySpace(v, part.space, part.add); err != nil {
			return nil, err
		}
	}

	m.buildACLSet()
	m.countHighlyReplicatedTopics()
	return m, m.computeNodeLoads()
}

// stateLoader rebuilds the State from the stored records.
type stateLoader struct {
	*machineState
	nodeHandler *nodeCommandHandler
}

func (m *stateLoader) loadIDAllocators(v store.View) error {
	value, err := v.Get(m.storeKey(allocatorKeySpace, nil))
	if errors.Is(err, store.ErrNotFound) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("metadata: read the stored counters for new topic, Raft group, producer and node IDs: %w",
			err)
	}

	var a metav1.Allocators
	if err := decodeStoredMessage(value, &a); err != nil {
		return fmt.Errorf("decode the stored counters for new topic, Raft group, producer and node IDs: %w", err)
	}

	next := Allocators{
		a.GetTopicId(), raftcore.GroupID(a.GetGroupId()), a.GetProducerId(), raftcore.NodeID(a.GetNodeId()),
		a.GetTargetId(),
	}
	if next.Node < initialIDAllocators.Node || next.Group < initialIDAllocators.Group ||
		next.Topic < initialIDAllocators.Topic || !m.isNextTopicIDValid(next) ||
		next.Producer < initialIDAllocators.Producer {
		return corruptErrorf(
			"the counters that allocate new IDs (topic, Raft group, producer, node) are out of range: %+v", next)
	}

	m.state.idAllocators = next
	return nil
}

// loadKeySpace calls add for each record in a key space, in key order, with the IDs encoded in its
// key.
func (m *stateLoader) loadKeySpace(v store.View, space byte, add func(ids []uint64, value []byte) error) error {
	var bad error
	err := v.Scan(m.storeKey(space, nil), m.storeKey(space+1, nil), false, func(key, value []byte) bool {
		rest := key[len(m.keyPrefix)+1:]
		var ids []uint64
		for ; len(rest) >= 8; rest = rest[8:] {
			ids = append(ids, binary.BigEndian.Uint64(rest))
		}

		bad = add(ids, value)
		if len(rest) > 0 {
			bad = corruptErrorf("a stored metadata key has an unexpected length of %d bytes", len(key))
		}
		if bad != nil {
			bad = fmt.Errorf("load the metadata record at key %x: %w", key, bad)
		}
		return bad == nil
	})
	if err != nil {
		return fmt.Errorf("metadata: cannot read the stored cluster metadata (record type %d): %w", space, err)
	}
	return bad
}

func decodeStoredMessage(value []byte, msg proto.Message) error {
	if len(value) == 0 || value[0] != formatVersion {
		return corruptErrorf("a cluster metadata record on disk has an unknown format version")
	}
	if err := proto.Unmarshal(value[1:], msg); err != nil {
		return corruptErrorf("%v", err)
	}
	return nil
}

func (m *stateLoader) loadNode(ids []uint64, value []byte) error {
	n := new(metav1.Node)
	if err := decodeStoredMessage(value, n); err != nil {
		return err
	}
	if err := ValidateNodeFields(n); err != nil || n.GetNodeId() == 0 || !slices.Equal(ids, []uint64{n.GetNodeId()}) {
		return corruptRecordError("node", n.GetNodeId(), ids, err)
	} // A StartNumber of 0 is valid: it means that the node has joined but has not registered yet.

	m.state.nodes = append(m.state.nodes, n)
	m.nodeLoads.upsertNode(n)
	m.nodeHandler.reserveNodeID(n.GetNodeId())
	return nil
}

func (m *stateLoader) loadRemovedNode(ids []uint64, value []byte) error {
	n := new(metav1.RemovedNode)
	if err := decodeStoredMessage(value, n); err != nil {
		return err
	}
	if !slices.Equal(ids, []uint64{n.GetNodeId()}) {
		return corruptErrorf("the record of removed node %d is stored under the wrong database key, %d",
			n.GetNodeId(), ids)
	}
	if _, member := m.state.Node(raftcore.NodeID(n.GetNodeId())); member {
		return corruptErrorf("node %d is recorded both as a cluster member and as a removed node", n.GetNodeId())
	}

	m.state.removedNodes = append(m.state.removedNodes, n)
	m.nodeHandler.reserveNodeID(n.GetNodeId())
	return nil
}

func (m *stateLoader) loadMetadataVoters(ids []uint64, value []byte) error {
	m.state.metadataVoters = new(metav1.MetadataVoters)
	if err := decodeStoredMessage(value, m.state.metadataVoters); err != nil {
		return err
	}
	if len(ids) > 0 {
		return corruptErrorf(
			"the list of metadata Raft group voters is stored under the wrong database key (unexpected suffix %d)", ids)
	}
	if len(m.state.metadataVoters.GetNodeIds()) == 0 {
		return corruptErrorf("the metadata Raft group has no voters")
	}

	for _, n := range m.state.metadataVoters.GetNodeIds() {
		m.nodeHandler.reserveNodeID(n)
	}
	return nil
}

// loadPartition loads the record of a partition that has had a replica move. That record overrides
// the partition's original placement in the topic record.
func (m *stateLoader) loadPartition(ids []uint64, value []byte) error {
	p := new(metav1.Partition)
	if err := decodeStoredMessage(value, p); err != nil {
		return err
	}
	if !slices.Equal(ids, []uint64{p.GetGroupId()}) {
		return corruptErrorf("the replica assignment of Raft group %d is stored under the wrong database key, %d",
			p.GetGroupId(), ids)
	}

	created := m.state.partition(raftcore.GroupID(p.GetGroupId()))
	if created == nil || p.GetTargetId() == 0 {
		return corruptErrorf("a replica assignment is stored for Raft group %d, which does not exist", p.GetGroupId())
	}

	for _, r := range replicasNotPendingRemoval(p) {
		if r.GetReplicaId() == 0 || r.GetReplicaId() >= p.GetNextReplicaId() {
			return corruptErrorf("Raft group %d lists replica ID %d, which was never allocated",
				p.GetGroupId(), r.GetReplicaId())
		}
	}

	t, n, _ := m.state.Partition(raftcore.GroupID(p.GetGroupId()))
	t.Partitions[n] = p // safe to modify: the topic is not shared yet
	m.state.movedRaftGroups = append(m.state.movedRaftGroups, raftcore.GroupID(p.GetGroupId()))
	return nil
}

func (m *stateLoader) loadReplicaRemoval(ids []uint64, value []byte) error {
	var r metav1.Removal
	if err := decodeStoredMessage(value, &r); err != nil {
		return err
	}

	if !slices.Equal(ids, []uint64{r.GetNodeId(), r.GetGroupId(), r.GetReplicaId()}) {
		return corruptErrorf(
			"the request to delete replica %d (Raft group %d, node %d) is stored under the wrong database key, %d",
			r.GetReplicaId(), r.GetGroupId(), r.GetNodeId(), ids)
	}

	node := raftcore.NodeID(r.GetNodeId())
	if _, ok := m.state.Node(node); !ok {
		return corruptErrorf("node %d has a pending replica removal but is not a cluster member", node)
	}
	if m.state.pendingReplicaRemovals == nil {
		m.state.pendingReplicaRemovals = map[raftcore.NodeID][]Removal{}
	}

	m.state.pendingReplicaRemovals[node] = append(m.state.pendingReplicaRemovals[node], Removal{
		raftcore.GroupID(r.GetGroupId()),
		raftcore.ReplicaID(r.GetReplicaId()),
	})
	return nil
}

// computeNodeLoads counts the replicas and preferred leaders on each node. It also checks that
// every replica is on a current or removed node.
func (m *stateLoader) computeNodeLoads() error {
	for t := range m.state.TopicsAndCoordinators {
		for _, p := range t.GetPartitions() {
			for _, r := range replicasNotPendingRemoval(p) {
				id := raftcore.NodeID(r.GetNodeId())
				_, member := m.state.Node(id)
				if _, removed := m.state.Removed(id); !member && !removed {
					return corruptErrorf("Raft group %d has a replica on unknown node %d", p.GetGroupId(), id)
				}
			}
			m.nodeLoads.adjustLoadForPartition(p, 1)
		}
	}
	return nil
}

func (m *stateLoader) loadTopic(ids []uint64, value []byte) error {
	t := new(metav1.Topic)
	if err := decodeStoredMessage(value, t); err != nil {
		return err
	}
	if err := ValidateTopic(t.GetName(), uint32(len(t.GetPartitions())), t.GetReplicas()); err != nil ||
		!slices.Equal(ids, []uint64{t.GetTopicId()}) {
		return corruptRecordError("topic", t.GetTopicId(), ids, err)
	}

	_, twice := m.topicIDByCreateRequest[string(t.GetRequestId())]
	if twice || len(t.GetRequestId()) != RequestIDBytes {
		return corruptErrorf("the stored record of topic %d has an invalid CreateTopic request ID, %x",
			t.GetTopicId(), t.GetRequestId())
	}

	if err := validateOffsetRange(t.GetFirstOffsets()); err != nil ||
		len(t.GetFirstOffsets()) > len(t.GetPartitions()) {
		return corruptErrorf("the stored starting offsets of topic %d are invalid (%d partitions, offsets %d): %v",
			t.GetTopicId(), len(t.GetPartitions()), t.GetFirstOffsets(), err)
	}

	if err := m.checkTopic(t); err != nil {
		return err
	}
	if _, isTaken := m.state.TopicByName(t.GetName()); isTaken {
		return corruptErrorf("two stored topics have the same name, %s", t.GetName())
	}

	m.state.topics = m.state.topics.with(t)
	m.state.partitionCount += len(t.GetPartitions())
	m.topicIDByCreateRequest[string(t.GetRequestId())] = t.GetTopicId()
	return nil
}

// checkTopic checks that t is valid. Its topic ID and first Raft group ID must be higher than those
// of the previously loaded topic.
func (m *stateLoader) checkTopic(t *metav1.Topic) error {
	lowest := initialIDAllocators
	if last, ok := m.state.topics.byID.Floor(math.MaxUint64); ok {
		lowest = Allocators{
			Topic: last.GetTopicId() + 1,
			Group: raftcore.GroupID(last.GetPartitions()[0].GetGroupId()) + 1,
		}
	}

	if t.GetTopicId() < lowest.Topic || t.GetTopicId() >= m.state.idAllocators.Topic {
		return corruptErrorf("stored topic ID %d is outside the expected range %d to %d",
			t.GetTopicId(), lowest.Topic, m.state.idAllocators.Topic-1)
	}

	if raftcore.GroupID(t.GetPartitions()[0].GetGroupId()) < lowest.Group {
		return corruptErrorf(
			"stored Raft group IDs are out of order: "+
				"partition 0 of topic %d must have a Raft group ID of at least %d", t.GetTopicId(), lowest.Group)
	}

	for i, p := range t.GetPartitions() {
		if i > 0 && p.GetGroupId() <= t.GetPartitions()[i-1].GetGroupId() {
			return corruptErrorf("stored Raft group IDs are out of order: topic %d partition %d has ID %d, "+
				"which must be higher than the previous partition's ID", t.GetTopicId(), i, p.GetGroupId())
		}
		if err := checkReplicas(p); err != nil {
			return err
		}
	}

	return nil
}

// checkReplicas checks that p has a valid number of replicas, with distinct IDs and on distinct
// nodes.
func checkReplicas(p *metav1.Partition) error {
	if n := len(p.GetReplicas()); n == 0 || n > ReplicasMax {
		return corruptErrorf("Raft group %d has an invalid replica count of %d", p.GetGroupId(), n)
	}

	for i, r := range p.GetReplicas() {
		clashes := func(other *metav1.Replica) bool {
			return other.GetNodeId() == r.GetNodeId() || other.GetReplicaId() == r.GetReplicaId()
		}
		if r.GetReplicaId() == 0 || slices.ContainsFunc(p.GetReplicas()[:i], clashes) {
			return corruptErrorf("Raft group %d lists replica %d on node %d twice",
				p.GetGroupId(), r.GetReplicaId(), r.GetNodeId())
		}
	}

	return nil
}
