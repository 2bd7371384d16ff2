package metadata

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/proto/lineage"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// registerNode records that a node has started. After bootstrap, a new node must have joined
// through joinNode first, so it cannot become a member just by claiming an ID. Voters of the
// metadata Raft group are exempt.
func (m *Machine) registerNode(c *metav1.RegisterNode, b *store.Batch) raftcore.Outcome {
	n := c.GetNode()
	if err := ValidateNode(n); err != nil {
		return refusedOutcome(err)
	}
	if err := ValidateBootIDs(n, c.GetEarlierBootIds()); err != nil {
		return refusedOutcome(err)
	}
	known, ok := m.state.Node(raftcore.NodeID(n.GetNodeId()))
	if err := m.validateRegistration(known, n, c.GetEarlierBootIds()); err != nil {
		return refusedOutcome(err)
	}
	if n.State = known.GetState(); ok && proto.Equal(known, n) {
		return raftcore.Outcome{Value: known}
	}
	m.putNode(n, b)
	return raftcore.Outcome{Value: n}
}

// validateRegistration checks a node's registration against its existing record, known, which is
// nil for a new node.
func (m *Machine) validateRegistration(known, n *metav1.Node, earlierBootIDs [][]byte) error {
	id := raftcore.NodeID(n.GetNodeId())
	_, removed := m.state.RemovedNode(id)
	switch {
	case removed:
		return fmt.Errorf("%w: node %d", ErrNodeRemoved, id)
	case known == nil && len(m.state.nodes) == NodesMax:
		return &LimitError{"nodes", NodesMax}
	case known == nil && m.state.metadataVoters != nil && !m.isMetadataVoter(n.GetNodeId()):
		return fmt.Errorf("%w: node %d has not joined", ErrUnknownNode, id)
	case known == nil:
		return nil
	case known.GetStoreId() != n.GetStoreId():
		// Keep the recorded store ID out of the error, because a caller who knows it could register
		// as this node.
		return fmt.Errorf("%w: node %d came with %s", ErrStoreChanged, id, n.GetStoreId())
	case known.GetStartNumber() > n.GetStartNumber():
		return fmt.Errorf("%w: node %d came with %d, it had %d", ErrStaleStart, id, n.GetStartNumber(), known.GetStartNumber())
	case !bootHistoryOf(n, earlierBootIDs).Follows(bootHistoryOf(known, nil)):
		return fmt.Errorf("%w: node %d, start number %d was another one than start number %d follows from", ErrStoreCopied, id, known.GetStartNumber(), n.GetStartNumber())
	}
	return nil
}

func bootHistoryOf(n *metav1.Node, earlierBootIDs [][]byte) lineage.Start {
	return lineage.Start{Number: n.GetStartNumber(), ID: n.GetBootId(), Earlier: earlierBootIDs}
}

// putNode stores a node. A new node becomes a learner of the metadata group, unless it is a
// recorded voter.
func (m *Machine) putNode(n *metav1.Node, b *store.Batch) {
	_, known := m.state.Node(raftcore.NodeID(n.GetNodeId()))
	m.state = m.state.withNode(n)
	m.nodeLoads.putNode(n)
	m.markNodeIDUsed(n.GetNodeId())
	putProtoInBatch(b, m.storeKeyForIDs(nodeKeySpace, n.GetNodeId()), n)
	if !known && m.state.metadataVoters != nil {
		m.putMetadataVoters(m.state.metadataVoters.GetNodeIds(), b)
	}
}

// markNodeIDUsed advances the node ID allocator past id.
func (m *Machine) markNodeIDUsed(id uint64) {
	if a := m.state.nextIDs; uint64(a.Node) <= id {
		a.Node = raftcore.NodeID(id + 1)
		m.state = m.state.withNextIDs(a)
	}
}

func (m *Machine) isMetadataVoter(node uint64) bool {
	return slices.Contains(m.state.metadataVoters.GetNodeIds(), node)
}

// putMetadataVoters stores the voters of the metadata Raft group and increments the group's
// membership version (TargetId). Callers also use it to increment the version when only the
// learners change.
func (m *Machine) putMetadataVoters(nodes []uint64, b *store.Batch) {
	v := &metav1.MetadataVoters{NodeIds: nodes, TargetId: m.state.metadataVoters.GetTargetId() + 1}
	m.state = m.state.withMetadataVoters(v)
	for _, n := range nodes {
		m.markNodeIDUsed(n)
	}
	putProtoInBatch(b, m.storeKey(votersKeySpace, nil), v)
}

// joinNode adds a node to the cluster under a new ID. A repeated request with the same store ID
// returns the same node ID.
func (m *Machine) joinNode(n *metav1.Node, b *store.Batch) raftcore.Outcome {
	if err := ValidateNodeFields(n); err != nil {
		return refusedOutcome(err)
	}
	for _, known := range m.state.nodes {
		if known.GetStoreId() == n.GetStoreId() {
			return raftcore.Outcome{Verdict: raftcore.Duplicate, Value: known}
		}
	}
	for _, removedNode := range m.state.removedNodes {
		if removedNode.GetStoreId() == n.GetStoreId() {
			return refusedOutcome(fmt.Errorf("%w: its store was node %d's", ErrNodeRemoved, removedNode.GetNodeId()))
		}
	}
	switch {
	case m.state.metadataVoters == nil:
		return refusedOutcome(ErrVotersUnknown)
	case len(m.state.nodes) == NodesMax:
		return refusedOutcome(&LimitError{"nodes", NodesMax})
	}
	n.NodeId, n.StartNumber, n.State = uint64(m.state.nextIDs.Node), 0, metav1.NodeState_NODE_STATE_UNSPECIFIED
	m.putNode(n, b)
	return raftcore.Outcome{Value: n}
}

func (m *Machine) setNodeState(c *metav1.SetNodeState, b *store.Batch) raftcore.Outcome {
	known, err := m.lookupClusterNode(c.GetNodeId())
	if err != nil {
		return refusedOutcome(err)
	}
	if _, ok := metav1.NodeState_name[int32(c.GetState())]; !ok {
		return refusedOutcome(invalidFieldError("state", "%d is not known", c.GetState()))
	}
	if known.GetState() == c.GetState() {
		return raftcore.Outcome{Verdict: raftcore.Duplicate, Value: known}
	}
	n := proto.CloneOf(known)
	n.State = c.GetState()
	m.putNode(n, b)
	return raftcore.Outcome{Value: n}
}

// lookupClusterNode returns the node with this ID, or an error if it is unknown or was removed.
func (m *Machine) lookupClusterNode(id uint64) (*metav1.Node, error) {
	if n, ok := m.state.Node(raftcore.NodeID(id)); ok {
		return n, nil
	}
	if _, removed := m.state.RemovedNode(raftcore.NodeID(id)); removed {
		return nil, fmt.Errorf("%w: node %d", ErrNodeRemoved, id)
	}
	return nil, fmt.Errorf("%w: node %d", ErrUnknownNode, id)
}

// removeNode permanently removes a node from the cluster and discards its pending replica removals.
func (m *Machine) removeNode(c *metav1.RemoveNode, b *store.Batch) raftcore.Outcome {
	id := c.GetNodeId()
	if _, removed := m.state.RemovedNode(raftcore.NodeID(id)); removed {
		return raftcore.Outcome{Verdict: raftcore.Duplicate}
	}
	known, err := m.lookupClusterNode(id)
	if err == nil {
		err = m.validateRemoveNode(c)
	}
	if err != nil {
		return refusedOutcome(err)
	}
	for _, r := range m.state.PendingReplicaRemovals(raftcore.NodeID(id)) {
		b.Delete(m.storeKeyForIDs(replicaRemovalKeySpace, id, uint64(r.Group), uint64(r.Replica)))
	}
	removedNode := &metav1.RemovedNode{NodeId: id, StoreId: known.GetStoreId()}
	m.state = m.state.withoutNode(removedNode)
	m.nodeLoads.dropNode(id)
	b.Delete(m.storeKeyForIDs(nodeKeySpace, id))
	putProtoInBatch(b, m.storeKeyForIDs(removedNodeKeySpace, id), removedNode)
	if len(m.state.removedNodes) > NodesRemovedMax {
		m.expireOldestRemovedNode(b)
	}
	m.putMetadataVoters(withoutID(m.state.metadataVoters.GetNodeIds(), id), b)
	return raftcore.Outcome{}
}

// expireOldestRemovedNode deletes the record of the removed node with the lowest ID. That node
// still counts as removed, because the next record gets the flag Lower, which covers all lower IDs.
//
// Losing the node's store ID is safe. The store ID is checked only when a node with an empty disk
// joins. A removed node that still has data is rejected by its node ID.
func (m *Machine) expireOldestRemovedNode(b *store.Batch) {
	oldest, next := m.state.removedNodes[0], proto.CloneOf(m.state.removedNodes[1])
	next.Lower = true
	m.state = m.state.withoutOldestRemovedNode(next)
	b.Delete(m.storeKeyForIDs(removedNodeKeySpace, oldest.GetNodeId()))
	putProtoInBatch(b, m.storeKeyForIDs(removedNodeKeySpace, next.GetNodeId()), next)
}

func (m *Machine) validateRemoveNode(c *metav1.RemoveNode) error {
	id := raftcore.NodeID(c.GetNodeId())
	votes := m.isMetadataVoter(c.GetNodeId())
	switch {
	case m.state.metadataVoters == nil:
		return ErrVotersUnknown
	case len(m.state.removedNodes) == NodesRemovedMax && !c.GetForget():
		return &LimitError{"removed nodes", NodesRemovedMax}
	case votes && len(m.state.metadataVoters.GetNodeIds()) == 1:
		return fmt.Errorf("%w: node %d is the only voter of the metadata group", ErrNodeInUse, id)
	case c.GetForce():
		return nil
	}
	replicas := 0
	for _, t := range m.state.topics {
		for _, p := range t.GetPartitions() {
			if slices.ContainsFunc(placedReplicas(p), func(r *metav1.Replica) bool { return r.GetNodeId() == uint64(id) }) {
				replicas++
			}
		}
	}
	if votes || replicas > 0 {
		return &NodeInUseError{Node: id, ReplicaCount: replicas, IsMetadataVoter: votes}
	}
	return nil
}

func withoutID(ids []uint64, id uint64) []uint64 {
	return slices.DeleteFunc(slices.Clone(ids), func(other uint64) bool { return other == id })
}
