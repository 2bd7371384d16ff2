package metadata

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/internal/lineage"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// nodeCommandHandler applies the commands that register, add, drain and remove nodes.
type nodeCommandHandler struct {
	*machineState
}

// registerNode records that a node has started. While the cluster is bootstrapping, it accepts any
// node ID. Once the voters of the metadata Raft group are recorded, it accepts only those voters
// and the nodes that joinNode has added. A node thus cannot become a member just by claiming an ID.
func (m *nodeCommandHandler) registerNode(c *metav1.RegisterNode, b *store.Batch) raftcore.Outcome {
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
	if err := m.checkNodeVersion(n); err != nil {
		return refusedOutcome(err)
	}

	n.State = known.GetState()
	n.Demotion = known.GetDemotion()
	if ok && proto.Equal(known, n) {
		return raftcore.Outcome{Value: known}
	}

	m.putNode(n, b)
	return raftcore.Outcome{Value: n}
}

// validateRegistration checks whether node n may register with the cluster. The first parameter is
// the node's existing record, or nil for a new node.
func (m *nodeCommandHandler) validateRegistration(known, n *metav1.Node, earlierBootIDs [][]byte) error {
	id := raftcore.NodeID(n.GetNodeId())
	_, removed := m.state.Removed(id)
	switch {
	case removed:
		return fmt.Errorf("%w: node %d", ErrNodeRemoved, id)
	case known == nil && len(m.state.nodes) == NodesMax:
		return &LimitError{"nodes", NodesMax}
	case known == nil && m.state.metadataVoters != nil && !m.isMetadataVoter(n.GetNodeId()):
		return fmt.Errorf("%w: node %d has not joined the cluster", ErrUnknownNode, id)
	case known == nil:
		return nil
	case known.GetStoreId() != n.GetStoreId():
		// The error omits the recorded data directory ID. That ID is a secret: it is all that is
		// needed to register as this node.
		return fmt.Errorf("%w: node %d now has data directory ID %s, which is not the ID that the cluster recorded",
			ErrDataDirChanged, id, n.GetStoreId())
	case known.GetStartNumber() > n.GetStartNumber():
		return fmt.Errorf("%w: according to its data directory, node %d has started %d times, but the cluster has "+
			"already recorded %d starts", ErrDataDirOutdated, id, n.GetStartNumber(), known.GetStartNumber())
	case !nodeBootHistory(n, earlierBootIDs).Follows(nodeBootHistory(known, nil)):
		return fmt.Errorf("%w: node %d has also run from another copy of this data directory (the other copy was "+
			"started %d times, this copy %d times)", ErrDataDirCopied, id, known.GetStartNumber(), n.GetStartNumber())
	}
	return nil
}

func nodeBootHistory(n *metav1.Node, earlierBootIDs [][]byte) lineage.Start {
	return lineage.Start{Number: n.GetStartNumber(), ID: n.GetBootId(), Earlier: earlierBootIDs}
}

// putNode stores a node. A new node becomes a learner of the metadata Raft group, unless it is
// already recorded as a voter.
func (m *nodeCommandHandler) putNode(n *metav1.Node, b *store.Batch) {
	_, known := m.state.Node(raftcore.NodeID(n.GetNodeId()))
	m.state = withNode(m.state, n)
	m.nodeLoads.upsertNode(n)
	m.reserveNodeID(n.GetNodeId())
	putProtoMessage(b, m.storeKeyForIDs(nodeKeySpace, n.GetNodeId()), n)
	if !known && m.state.metadataVoters != nil {
		m.putMetadataVoters(m.state.metadataVoters.GetNodeIds(), b)
	}
}

// reserveNodeID advances the node ID allocator past id.
func (m *nodeCommandHandler) reserveNodeID(id uint64) {
	if a := m.state.idAllocators; uint64(a.Node) <= id {
		a.Node = raftcore.NodeID(id + 1)
		m.state = withIDAllocators(m.state, a)
	}
}

func (m *nodeCommandHandler) isMetadataVoter(node uint64) bool {
	return slices.Contains(m.state.metadataVoters.GetNodeIds(), node)
}

// putMetadataVoters stores the voters of the metadata Raft group, and increments TargetId. TargetId
// is the revision number of that Raft group's desired membership, which includes the learners. So
// call putMetadataVoters after a change of the learners too.
func (m *nodeCommandHandler) putMetadataVoters(nodes []uint64, b *store.Batch) {
	v := &metav1.MetadataVoters{NodeIds: nodes, TargetId: m.state.metadataVoters.GetTargetId() + 1}
	m.state = withMetadataVoters(m.state, v)
	for _, n := range nodes {
		m.reserveNodeID(n)
	}
	putProtoMessage(b, m.storeKey(votersKeySpace, nil), v)
}

// joinNode adds a node to the cluster under a new ID. A retry from the same data directory returns
// the same node ID.
func (m *nodeCommandHandler) joinNode(n *metav1.Node, b *store.Batch) raftcore.Outcome {
	if err := ValidateNodeFields(n); err != nil {
		return refusedOutcome(err)
	}

	for _, known := range m.state.nodes {
		if known.GetStoreId() == n.GetStoreId() {
			return raftcore.Outcome{Verdict: raftcore.Duplicate, Value: known}
		}
	}

	for _, gone := range m.state.removedNodes {
		if gone.GetStoreId() == n.GetStoreId() {
			return refusedOutcome(fmt.Errorf("%w: the data directory belongs to removed node %d and cannot join again",
				ErrNodeRemoved, gone.GetNodeId()))
		}
	}

	switch {
	case m.state.metadataVoters == nil:
		return refusedOutcome(ErrMetadataVotersUnknown)
	case len(m.state.nodes) == NodesMax:
		return refusedOutcome(&LimitError{"nodes", NodesMax})
	}

	if err := m.checkNodeVersion(n); err != nil {
		return refusedOutcome(err)
	}

	n.NodeId = uint64(m.state.idAllocators.Node)
	n.StartNumber = 0
	n.State = metav1.NodeState_NODE_STATE_UNSPECIFIED
	n.Demotion = metav1.Demotion_DEMOTION_UNSPECIFIED
	m.putNode(n, b)
	return raftcore.Outcome{Value: n}
}

func (m *nodeCommandHandler) setNodeState(c *metav1.SetNodeState, b *store.Batch) raftcore.Outcome {
	known, err := m.lookupCurrentNode(c.GetNodeId())
	if err != nil {
		return refusedOutcome(err)
	}
	if _, ok := metav1.NodeState_name[int32(c.GetState())]; !ok {
		return refusedOutcome(invalidFieldErrorf("state", "%d is not a valid node state", c.GetState()))
	}
	if known.GetState() == c.GetState() {
		return raftcore.Outcome{Verdict: raftcore.Duplicate, Value: known}
	}

	n := proto.CloneOf(known)
	n.State = c.GetState()
	m.putNode(n, b)
	return raftcore.Outcome{Value: n}
}

// lookupCurrentNode returns the node with this ID, or an error if it is unknown or was removed.
func (m *nodeCommandHandler) lookupCurrentNode(id uint64) (*metav1.Node, error) {
	if n, ok := m.state.Node(raftcore.NodeID(id)); ok {
		return n, nil
	}
	if _, removed := m.state.Removed(raftcore.NodeID(id)); removed {
		return nil, fmt.Errorf("%w: node %d", ErrNodeRemoved, id)
	}
	return nil, fmt.Errorf("%w: node %d", ErrUnknownNode, id)
}

// removeNode permanently removes a node from the cluster and discards its pending replica removals.
func (m *nodeCommandHandler) removeNode(
	c *metav1.RemoveNode, entryVersion raftcore.Version, b *store.Batch,
) raftcore.Outcome {
	id := c.GetNodeId()
	if _, removed := m.state.Removed(raftcore.NodeID(id)); removed {
		return raftcore.Outcome{Verdict: raftcore.Duplicate}
	}

	_, err := m.lookupCurrentNode(id)
	if err == nil {
		err = m.validateRemoveNode(c, entryVersion)
	}
	if err != nil {
		return refusedOutcome(err)
	}

	m.markNodeRemoved(id, b)
	return raftcore.Outcome{}
}

// markNodeRemoved deletes the metadata about a node and marks the node as removed. The node must
// currently belong to the cluster.
func (m *nodeCommandHandler) markNodeRemoved(id uint64, b *store.Batch) {
	known, _ := m.state.Node(raftcore.NodeID(id))
	for _, r := range m.state.Removals(raftcore.NodeID(id)) {
		b.Delete(m.storeKeyForIDs(replicaRemovalKeySpace, id, uint64(r.Group), uint64(r.Replica)))
	}

	gone := &metav1.RemovedNode{NodeId: id, StoreId: known.GetStoreId()}
	m.state = withoutNode(m.state, gone)
	m.nodeLoads.removeNode(id)
	b.Delete(m.storeKeyForIDs(nodeKeySpace, id))
	putProtoMessage(b, m.storeKeyForIDs(removedNodeKeySpace, id), gone)
	if len(m.state.removedNodes) > RemovedNodeHistoryMax {
		m.discardOldestRemovedNode(b)
	}
	m.putMetadataVoters(withoutID(m.state.metadataVoters.GetNodeIds(), id), b)
}

// discardOldestRemovedNode makes room in the list of removed nodes, by deleting the record with the
// lowest node ID. That ID must still be rejected. So the function sets the Lower flag in the next
// record, which makes lower node IDs count as removed too.
//
// The deleted record also held the node's data directory ID, and losing it is safe. That ID is
// checked only when a node with an empty disk asks for a new node ID. A removed node that still has
// data presents its old node ID instead, and is rejected.
func (m *nodeCommandHandler) discardOldestRemovedNode(b *store.Batch) {
	oldest := m.state.removedNodes[0]
	next := proto.CloneOf(m.state.removedNodes[1])
	next.Lower = true
	m.state = withoutOldestRemovedNode(m.state, next)
	b.Delete(m.storeKeyForIDs(removedNodeKeySpace, oldest.GetNodeId()))
	putProtoMessage(b, m.storeKeyForIDs(removedNodeKeySpace, next.GetNodeId()), next)
}

func withoutID(ids []uint64, id uint64) []uint64 {
	return slices.DeleteFunc(slices.Clone(ids), func(other uint64) bool { return other == id })
}
