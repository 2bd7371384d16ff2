package health

import (
	"slices"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// leaderlessRechecksMax limits how many leaderless Raft groups the health check queries a second
// time, in case they were only transferring leadership. The controller runs fewer transfers than
// this at a time. If more Raft groups are leaderless, transfers cannot be the cause, and none is
// queried again.
const leaderlessRechecksMax = 64

// LeaderlessGroupsToRecheck returns the Raft groups that appear leaderless although a majority of
// their replicas is running. The caller should query them again, because a leadership transfer can
// cause this. The new leader may respond to the status query before the transfer, and the old
// leader after it, so that neither reports being the leader.
//
// A leader also reports its followers as lagging until they first respond. The result therefore
// includes Raft groups in which a running voter lags, as far as the limit allows.
func (c *ClusterView) LeaderlessGroupsToRecheck() (groups []uint64) {
	for _, g := range c.raftGroups {
		if g.leader == 0 && 2*len(g.nodesWithoutRunningReplica) < len(g.assignedNodes) {
			groups = append(groups, uint64(g.id))
		}
	}

	if len(groups) > leaderlessRechecksMax {
		return nil
	}

	for _, g := range c.raftGroups {
		lags := slices.ContainsFunc(g.laggingNodes, func(n raftcore.NodeID) bool {
			return slices.Contains(g.voters, n) && !slices.Contains(g.nodesWithoutRunningReplica, n)
		})
		if lags && len(groups) < leaderlessRechecksMax {
			groups = append(groups, uint64(g.id))
		}
	}

	return groups
}

// UpdateReplicaStatuses updates the replica statuses of the given Raft groups after a second status
// query. The newer map holds each node's second response. A node without a second response keeps
// its old statuses.
func (in ClusterViewInput) UpdateReplicaStatuses(
	groups []uint64, newer map[raftcore.NodeID]*multiraftv1.NodeStatusResponse,
) {
	for _, n := range in.Nodes {
		if status := in.StatusByNode[n]; status != nil && newer[n] != nil {
			status.Replicas = slices.DeleteFunc(status.Replicas, func(r *multiraftv1.ReplicaStatus) bool {
				return slices.Contains(groups, r.GetGroupId())
			})
			status.Replicas = append(status.Replicas, newer[n].GetReplicas()...)
		}
	}
}
