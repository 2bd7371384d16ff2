package controller

import (
	"maps"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// restorePinnedLeaders returns the leadership of pinned partitions to their first replicas, and
// exempts the partitions that are already led there from leader balancing. leaders holds the leader
// count of each node that may receive leaders, and is updated.
func (l *leaderPlanner) restorePinnedLeaders(leaders map[raftcore.NodeID]int) (transfers int) {
	for _, from := range slices.Sorted(maps.Keys(l.raftGroupsByLeaderNode)) {
		movable := l.raftGroupsByLeaderNode[from][:0]

		for _, id := range l.raftGroupsByLeaderNode[from] {
			to := l.pinnedLeaderNode(id)
			_, mayLead := leaders[to]
			if mayLead && to == from {
				continue
			}

			movable = append(movable, id)
			if !mayLead || transfers >= l.controller.cfg.Plan.Balance {
				continue
			}

			replica, _ := l.successorOn(id, to)
			if replica == 0 {
				continue
			}

			l.moveLeader(l.controller.leaderReport(id), replica, to)
			transfers++

			leaders[to]++
			if leaders[from] > 0 {
				leaders[from]--
			}
		}

		l.raftGroupsByLeaderNode[from] = movable
	}

	return transfers
}

// pinnedLeaderNode returns the node of a pinned partition's first replica, or 0 for any other Raft
// group.
func (l *leaderPlanner) pinnedLeaderNode(id raftcore.GroupID) raftcore.NodeID {
	t, n, ok := l.clusterMetadata.Partition(id)
	if !ok || !t.GetPartitions()[n].GetPinned() {
		return 0
	}

	return metadata.RaftGroupOfPartition(t.GetPartitions()[n]).Current[0].Node
}
