package metadata

import (
	"cmp"
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// nodeLoad holds the properties of a node that replica placement depends on.
type nodeLoad struct {
	node                 uint64
	rack                 string
	draining             bool // a draining node gets no new replicas
	replicaCount         int
	preferredLeaderCount int // number of partitions of which the node is the preferred leader
}

// nodeLoads holds the load of every node, sorted by node ID.
type nodeLoads []nodeLoad

func (h nodeLoads) find(node uint64) (int, bool) {
	return slices.BinarySearchFunc(h, node, func(h nodeLoad, node uint64) int { return cmp.Compare(h.node, node) })
}

// upsertNode adds a node, or updates its rack and draining state.
func (h *nodeLoads) upsertNode(n *metav1.Node) {
	i, ok := h.find(n.GetNodeId())
	if !ok {
		*h = slices.Insert(*h, i, nodeLoad{node: n.GetNodeId()})
	}
	(*h)[i].rack, (*h)[i].draining = n.GetRack(), n.GetState() == metav1.NodeState_NODE_STATE_DRAINING
}

// removeNode removes a node, even if it still has replicas.
func (h *nodeLoads) removeNode(node uint64) {
	*h = slices.DeleteFunc(*h, func(h nodeLoad) bool { return h.node == node })
}

// countNonDrainingNodes returns the number of nodes that accept new replicas.
func (h nodeLoads) countNonDrainingNodes() (n int) {
	for i := range h {
		if !h[i].draining {
			n++
		}
	}
	return n
}

// adjustLoadForPartition adds a partition's desired replicas to the load of their nodes if sign is
// 1, and subtracts them if sign is -1. Replicas on removed nodes are ignored.
func (h nodeLoads) adjustLoadForPartition(p *metav1.Partition, sign int) {
	for k, r := range desiredReplicas(p) {
		i, ok := h.find(r.GetNodeId())
		if !ok {
			continue
		}
		h[i].replicaCount += sign
		if k == 0 {
			h[i].preferredLeaderCount += sign
		}
	}
}

// placeReplicas chooses the nodes for new partitions and adds the replicas to the nodes' load. The
// caller must ensure that enough nodes are available. Unreachable nodes are chosen last. An
// unreachable node becomes the preferred leader only if all chosen nodes are unreachable.
func (h nodeLoads) placeReplicas(
	first raftcore.GroupID, partitions, replicas int, unreachableNodes []uint64,
) []*metav1.Partition {
	placed := make([]*metav1.Partition, partitions)
	for i := range placed {
		p := &metav1.Partition{GroupId: uint64(first) + uint64(i)}
		for k, chosen := range h.chooseNodes(replicas, unreachableNodes) {
			p.Replicas = append(p.Replicas, &metav1.Replica{ReplicaId: uint64(k + 1), NodeId: h[chosen].node})
		}
		placed[i] = p
	}
	return placed
}

// chooseNodes picks the nodes for one partition and increases their load. It returns their indexes
// in h, with the preferred leader first.
func (h nodeLoads) chooseNodes(replicas int, unreachableNodes []uint64) []int {
	chosen := make([]int, 0, replicas)
	// racks counts the chosen replicas per rack. It is never iterated, so map order has no effect.
	racks := make(map[string]int, replicas)
	for range replicas {
		best := h.bestNodeForReplica(chosen, racks, unreachableNodes)
		racks[h[best].rack]++
		h[best].replicaCount++
		chosen = append(chosen, best)
	}

	leader := slices.MinFunc(chosen, func(a, b int) int {
		return cmp.Or(h.compareReachability(a, b, unreachableNodes),
			cmp.Compare(h[a].preferredLeaderCount, h[b].preferredLeaderCount), cmp.Compare(a, b))
	})
	h[leader].preferredLeaderCount++
	at := slices.Index(chosen, leader)
	return slices.Insert(slices.Delete(chosen, at, at+1), 0, leader)
}

// compareReachability compares the nodes at indexes a and b so that unreachable nodes sort last.
func (h nodeLoads) compareReachability(a, b int, unreachableNodes []uint64) int {
	switch aUnreachable := slices.Contains(unreachableNodes, h[a].node); {
	case aUnreachable == slices.Contains(unreachableNodes, h[b].node):
		return 0
	case aUnreachable:
		return 1
	default:
		return -1
	}
}

// bestNodeForReplica returns the index of the best node for a partition's next replica. It skips
// draining nodes and nodes that are already chosen. It prefers, in this order: a reachable node,
// the rack with the fewest replicas of this partition, the lowest load, and the lowest node ID.
func (h nodeLoads) bestNodeForReplica(chosen []int, replicasPerRack map[string]int, unreachableNodes []uint64) int {
	best := -1
	for i := range h {
		if h[i].draining || slices.Contains(chosen, i) {
			continue
		}

		if best < 0 ||
			cmp.Or(h.compareReachability(i, best, unreachableNodes),
				cmp.Compare(replicasPerRack[h[i].rack], replicasPerRack[h[best].rack]),
				cmp.Compare(h[i].replicaCount, h[best].replicaCount)) < 0 {
			best = i
		}
	}
	return best
}
