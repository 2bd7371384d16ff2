package metadata

import (
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// NodesToAvoid returns the Away field of a command that creates partitions with the given
// replication factor: the unavailable nodes, and the nodes in lowOnSpace that the partitions can do
// without. lowOnSpace lists the fullest node first.
//
// A node that is low on space stays in use if the replicas would otherwise be spread less evenly
// over the racks. The proposer makes this choice, so every build applies the command alike.
func (s *State) NodesToAvoid(replicas int, unavailable []uint64, lowOnSpace []raftcore.NodeID) []uint64 {
	usable := slices.DeleteFunc(slices.Clone(s.Nodes()), func(n *metav1.Node) bool {
		return n.GetState() == metav1.NodeState_NODE_STATE_DRAINING || slices.Contains(unavailable, n.GetNodeId())
	})
	withRoom := withoutNodes(usable, lowOnSpace...)
	if 2*len(withRoom) <= replicas {
		// Every partition depends on a full disk anyway, so let all of these disks share the load.
		return unavailable
	}

	spread := rackSpread(usable, replicas)
	avoided := slices.Clone(unavailable)
	for _, id := range lowOnSpace {
		rest := withoutNodes(usable, id)
		if len(rest) < len(usable) && slices.Equal(rackSpread(rest, replicas), spread) {
			usable = rest
			avoided = append(avoided, uint64(id))
		}
	}

	return avoided
}

func withoutNodes(nodes []*metav1.Node, ids ...raftcore.NodeID) []*metav1.Node {
	return slices.DeleteFunc(slices.Clone(nodes), func(n *metav1.Node) bool {
		return slices.Contains(ids, raftcore.NodeID(n.GetNodeId()))
	})
}

// rackSpread describes the most even placement of replicas on the nodes. For each replica, it
// returns how many earlier replicas are in the same rack.
func rackSpread(nodes []*metav1.Node, replicas int) []int {
	var spread []int
	inRack := map[string]int{}
	for _, n := range nodes {
		spread = append(spread, inRack[n.GetRack()])
		inRack[n.GetRack()]++
	}

	slices.Sort(spread)
	return spread[:min(replicas, len(spread))]
}
