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

func (h nodeLoads) indexOfNode(node uint64) (int, bool) {
	return slices.BinarySearchFunc(h, node, func(h nodeLoad, node uint64) int { return cmp.Compare(h.node, node) })
}

// putNode adds a node, or updates its rack and draining state.
func (h *nodeLoads) putNode(n *metav1.Node) {
	i, ok := h.indexOfNode(n.GetNodeId())
	if !ok {
		*h = slices.Insert(*h, i, nodeLoad{node: n.GetNodeId()})
	}
	(*h)[i].rack, (*h)[i].draining = n.GetRack(), n.GetState() == metav1.NodeState_NODE_STATE_DRAINING
}

// dropNode removes a node, even if it still has replicas.
func (h *nodeLoads) dropNode(node uint64) {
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

// adjustReplicaCounts updates the per-node replica and leader counts for partition p. delta is 1 to
// add the partition and -1 to subtract it. Replicas on removed nodes are ignored.
func (h nodeLoads) adjustReplicaCounts(p *metav1.Partition, delta int) {
	for k, r := range desiredReplicas(p) {
		i, ok := h.indexOfNode(r.GetNodeId())
		if !ok {
			continue
		}
		h[i].replicaCount += delta
		if k == 0 {
			h[i].preferredLeaderCount += delta
		}
	}
}

// placePartitions chooses the nodes for new partitions and updates their loads. The caller must
// ensure that enough nodes are available.
//
// Unreachable nodes are chosen last. They become the preferred leader only if all of a partition's
// nodes are unreachable.
func (h nodeLoads) placePartitions(first raftcore.GroupID, partitions, replicas int, unreachable []uint64) []*metav1.Partition {
	placed := make([]*metav1.Partition, partitions)
	for i := range placed {
		p := &metav1.Partition{GroupId: uint64(first) + uint64(i)}
		for k, chosen := range h.chooseNodes(replicas, unreachable) {
			p.Replicas = append(p.Replicas, &metav1.Replica{ReplicaId: uint64(k + 1), NodeId: h[chosen].node})
		}
		placed[i] = p
	}
	return placed
}

// chooseNodes picks the nodes for one partition and adds them to the load. It returns their indexes
// in h, with the preferred leader first.
func (h nodeLoads) chooseNodes(replicas int, unreachable []uint64) []int {
	chosen := make([]int, 0, replicas)
	racks := make(map[string]int, replicas) // replicas of this partition per rack
	for range replicas {
		best := h.bestNodeForReplica(chosen, racks, unreachable)
		racks[h[best].rack]++
		h[best].replicaCount++
		chosen = append(chosen, best)
	}
	leader := slices.MinFunc(chosen, func(a, b int) int {
		return cmp.Or(h.compareReachability(a, b, unreachable), cmp.Compare(h[a].preferredLeaderCount, h[b].preferredLeaderCount), cmp.Compare(a, b))
	})
	h[leader].preferredLeaderCount++
	at := slices.Index(chosen, leader)
	return slices.Insert(slices.Delete(chosen, at, at+1), 0, leader)
}

// compareReachability compares the nodes at indexes a and b so that unreachable nodes sort last.
func (h nodeLoads) compareReachability(a, b int, unreachable []uint64) int {
	switch isAway := slices.Contains(unreachable, h[a].node); {
	case isAway == slices.Contains(unreachable, h[b].node):
		return 0
	case isAway:
		return 1
	default:
		return -1
	}
}

// bestNodeForReplica returns the index of the best node that is neither draining nor already
// chosen. It prefers, in this order: a reachable node, the rack with the fewest replicas of this
// partition, the lowest load, and the lowest node ID.
func (h nodeLoads) bestNodeForReplica(chosen []int, racks map[string]int, unreachable []uint64) int {
	best := -1
	for i := range h {
		if h[i].draining || slices.Contains(chosen, i) {
			continue
		}
		if best < 0 || cmp.Or(h.compareReachability(i, best, unreachable), cmp.Compare(racks[h[i].rack], racks[h[best].rack]), cmp.Compare(h[i].replicaCount, h[best].replicaCount)) < 0 {
			best = i
		}
	}
	return best
}
