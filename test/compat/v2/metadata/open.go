package metadata

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// Open loads a machine from the records that Apply has stored under prefix.
func Open(v store.View, prefix []byte) (*Machine, error) {
	m := &Machine{keyPrefix: bytes.Clone(prefix), state: EmptyState(), topicByRequestID: map[string]uint64{}}
	if err := m.loadNextIDs(v); err != nil {
		return nil, err
	}
	for _, part := range []struct {
		space byte
		add   func(ids []uint64, value []byte) error
	}{
		{nodeKeySpace, m.loadNode}, {removedNodeKeySpace, m.loadRemovedNode}, {votersKeySpace, m.loadMetadataVoters},
		{topicKeySpace, m.loadTopic}, {partitionKeySpace, m.loadPartition}, {replicaRemovalKeySpace, m.loadReplicaRemoval},
	} {
		if err := m.loadKeySpace(v, part.space, part.add); err != nil {
			return nil, err
		}
	}
	m.state.topicsByName = slices.SortedFunc(slices.Values(m.state.topics), func(a, b *metav1.Topic) int {
		return compareTopicName(a, b.GetName())
	})
	for i := 1; i < len(m.state.topicsByName); i++ {
		if name := m.state.topicsByName[i].GetName(); name == m.state.topicsByName[i-1].GetName() {
			return nil, corruptError("two topics are called %s", name)
		}
	}
	return m, m.computeNodeLoads()
}

func (m *Machine) loadNextIDs(v store.View) error {
	value, err := v.Get(m.storeKey(allocatorKeySpace, nil))
	if errors.Is(err, store.ErrNotFound) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("metadata: allocators: %w", err)
	}
	var a metav1.Allocators
	if err := decode(value, &a); err != nil {
		return fmt.Errorf("allocators: %w", err)
	}
	// Older builds did not store the next node ID, so it may be 0.
	node := max(raftcore.NodeID(a.GetNodeId()), firstIDs.Node)
	next := NextIDs{a.GetTopicId(), raftcore.GroupID(a.GetGroupId()), a.GetProducerId(), node}
	// Every topic has at least one Raft group, so there cannot be more topics than Raft groups.
	groups := next.Group - firstIDs.Group
	if next.Group < firstIDs.Group || next.Topic < firstIDs.Topic || next.Topic-firstIDs.Topic > uint64(groups) || next.Producer < firstIDs.Producer {
		return corruptError("allocators %+v", next)
	}
	m.state.nextIDs = next
	return nil
}

// loadKeySpace calls add for each record in a key space, in key order, with the IDs encoded in its
// key.
func (m *Machine) loadKeySpace(v store.View, space byte, add func(ids []uint64, value []byte) error) error {
	var bad error
	err := v.Scan(m.storeKey(space, nil), m.storeKey(space+1, nil), false, func(key, value []byte) bool {
		rest := key[len(m.keyPrefix)+1:]
		var ids []uint64
		for ; len(rest) >= 8; rest = rest[8:] {
			ids = append(ids, binary.BigEndian.Uint64(rest))
		}
		if bad = add(ids, value); len(rest) > 0 {
			bad = corruptError("it has %d bytes", len(key))
		}
		if bad != nil {
			bad = fmt.Errorf("key %x: %w", key, bad)
		}
		return bad == nil
	})
	if err != nil {
		return fmt.Errorf("metadata: space %d: %w", space, err)
	}
	return bad
}

func decode(value []byte, msg proto.Message) error {
	if len(value) == 0 || value[0] != formatVersion {
		return corruptError("value of an unknown version")
	}
	if err := proto.Unmarshal(value[1:], msg); err != nil {
		return corruptError("%v", err)
	}
	return nil
}

func (m *Machine) loadNode(ids []uint64, value []byte) error {
	n := new(metav1.Node)
	if err := decode(value, n); err != nil {
		return err
	}
	if err := ValidateNodeFields(n); err != nil || n.GetNodeId() == 0 || !slices.Equal(ids, []uint64{n.GetNodeId()}) {
		return corruptError("node %d under the key of node %d: %v", n.GetNodeId(), ids, err)
	} // Start number 0 is valid: the node has joined but not started since.
	m.state.nodes = append(m.state.nodes, n)
	m.nodeLoads.putNode(n)
	m.markNodeIDUsed(n.GetNodeId())
	return nil
}

func (m *Machine) loadRemovedNode(ids []uint64, value []byte) error {
	n := new(metav1.RemovedNode)
	if err := decode(value, n); err != nil {
		return err
	}
	if !slices.Equal(ids, []uint64{n.GetNodeId()}) {
		return corruptError("removed node %d under the key of node %d", n.GetNodeId(), ids)
	}
	if _, member := m.state.Node(raftcore.NodeID(n.GetNodeId())); member {
		return corruptError("node %d is a member and removed", n.GetNodeId())
	}
	m.state.removedNodes = append(m.state.removedNodes, n)
	m.markNodeIDUsed(n.GetNodeId())
	return nil
}

func (m *Machine) loadMetadataVoters(ids []uint64, value []byte) error {
	m.state.metadataVoters = new(metav1.MetadataVoters)
	if err := decode(value, m.state.metadataVoters); err != nil {
		return err
	}
	if len(ids) > 0 {
		return corruptError("voters under the key %d", ids)
	}
	if len(m.state.metadataVoters.GetNodeIds()) == 0 {
		return corruptError("nobody votes in the metadata group")
	}
	for _, n := range m.state.metadataVoters.GetNodeIds() {
		m.markNodeIDUsed(n)
	}
	return nil
}

// loadPartition loads the record of a partition that has been moved. That record overrides the
// partition's entry in the topic record.
func (m *Machine) loadPartition(ids []uint64, value []byte) error {
	p := new(metav1.Partition)
	if err := decode(value, p); err != nil {
		return err
	}
	if !slices.Equal(ids, []uint64{p.GetGroupId()}) {
		return corruptError("group %d under the key of group %d", p.GetGroupId(), ids)
	}
	created := m.state.partition(raftcore.GroupID(p.GetGroupId()))
	if created == nil || p.GetTargetId() == 0 {
		return corruptError("group %d has changed but does not exist", p.GetGroupId())
	}
	for _, r := range placedReplicas(p) {
		if r.GetReplicaId() == 0 || r.GetReplicaId() >= p.GetNextReplicaId() {
			return corruptError("group %d: replica %d was not given out", p.GetGroupId(), r.GetReplicaId())
		}
	}
	t, n, _ := m.state.PartitionOfRaftGroup(raftcore.GroupID(p.GetGroupId()))
	t.Partitions[n] = p // safe to modify: the topic is not shared yet
	m.state.movedRaftGroups = append(m.state.movedRaftGroups, raftcore.GroupID(p.GetGroupId()))
	return nil
}

func (m *Machine) loadReplicaRemoval(ids []uint64, value []byte) error {
	var r metav1.Removal
	if err := decode(value, &r); err != nil {
		return err
	}
	if !slices.Equal(ids, []uint64{r.GetNodeId(), r.GetGroupId(), r.GetReplicaId()}) {
		return corruptError("a removal of replica %d of group %d on node %d under the key %d", r.GetReplicaId(), r.GetGroupId(), r.GetNodeId(), ids)
	}
	node := raftcore.NodeID(r.GetNodeId())
	if _, ok := m.state.Node(node); !ok {
		return corruptError("node %d has to delete a replica and is no member", node)
	}
	if m.state.pendingReplicaRemovals == nil {
		m.state.pendingReplicaRemovals = map[raftcore.NodeID][]ReplicaRemoval{}
	}
	m.state.pendingReplicaRemovals[node] = append(m.state.pendingReplicaRemovals[node], ReplicaRemoval{raftcore.GroupID(r.GetGroupId()), raftcore.ReplicaID(r.GetReplicaId())})
	return nil
}

// computeNodeLoads computes each node's load, and checks that every replica is on a current or
// removed node.
func (m *Machine) computeNodeLoads() error {
	for _, t := range m.state.topics {
		for _, p := range t.GetPartitions() {
			for _, r := range placedReplicas(p) {
				id := raftcore.NodeID(r.GetNodeId())
				_, member := m.state.Node(id)
				if _, removed := m.state.RemovedNode(id); !member && !removed {
					return corruptError("group %d has a replica on unknown node %d", p.GetGroupId(), id)
				}
			}
			m.nodeLoads.adjustReplicaCounts(p, 1)
		}
	}
	return nil
}

func (m *Machine) loadTopic(ids []uint64, value []byte) error {
	t := new(metav1.Topic)
	if err := decode(value, t); err != nil {
		return err
	}
	if err := ValidateTopic(t.GetName(), uint32(len(t.GetPartitions())), t.GetReplicas()); err != nil || !slices.Equal(ids, []uint64{t.GetTopicId()}) {
		return corruptError("topic %d under the key of topic %d: %v", t.GetTopicId(), ids, err)
	}
	if _, twice := m.topicByRequestID[string(t.GetRequestId())]; twice || len(t.GetRequestId()) != RequestIDBytes {
		return corruptError("topic %d was created by request %x", t.GetTopicId(), t.GetRequestId())
	}
	if err := m.validateLoadedTopic(t); err != nil {
		return err
	}
	m.state.topics = append(m.state.topics, t)
	m.state.partitionCount += len(t.GetPartitions())
	m.topicByRequestID[string(t.GetRequestId())] = t.GetTopicId()
	return nil
}

// validateLoadedTopic checks that t is valid and that its IDs follow those of the topics loaded so
// far.
func (m *Machine) validateLoadedTopic(t *metav1.Topic) error {
	lowest := firstIDs
	if n := len(m.state.topics); n > 0 {
		last := m.state.topics[n-1]
		lowest = NextIDs{Topic: last.GetTopicId() + 1, Group: firstRaftGroupID(last) + raftcore.GroupID(len(last.GetPartitions()))}
	}
	if t.GetTopicId() < lowest.Topic || t.GetTopicId() >= m.state.nextIDs.Topic {
		return corruptError("topic %d where %d to %d are possible", t.GetTopicId(), lowest.Topic, m.state.nextIDs.Topic-1)
	}
	if firstRaftGroupID(t) < lowest.Group {
		return corruptError("topic %d does not begin at group %d or after it", t.GetTopicId(), lowest.Group)
	}
	for i, p := range t.GetPartitions() {
		group := raftcore.GroupID(p.GetGroupId())
		if group != firstRaftGroupID(t)+raftcore.GroupID(i) || group >= m.state.nextIDs.Group {
			return corruptError("topic %d: partition %d is group %d", t.GetTopicId(), i, group)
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
		return corruptError("group %d has %d replicas", p.GetGroupId(), n)
	}
	for i, r := range p.GetReplicas() {
		clashes := func(other *metav1.Replica) bool {
			return other.GetNodeId() == r.GetNodeId() || other.GetReplicaId() == r.GetReplicaId()
		}
		if r.GetReplicaId() == 0 || slices.ContainsFunc(p.GetReplicas()[:i], clashes) {
			return corruptError("group %d has replica %d on node %d twice", p.GetGroupId(), r.GetReplicaId(), r.GetNodeId())
		}
	}
	return nil
}
