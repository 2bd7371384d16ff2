package health

import (
	"slices"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// recheckedGroupsMax limits the result of GroupsToRecheck. The controller transfers fewer
// leaderships at a time, so more leaderless groups have another cause.
const recheckedGroupsMax = 64

// GroupsToRecheck returns the Raft groups that may only appear leaderless because their leadership
// was being transferred: a majority of their replicas is running. The nodes respond at different
// times, so the new leader can respond before the transfer and the old one after it.
func (c *ClusterView) GroupsToRecheck() (groups []uint64) {
	for _, g := range c.raftGroups {
		if g.leader == 0 && 2*len(g.nodesWithoutRunningReplica) < len(g.assignedNodes) {
			groups = append(groups, uint64(g.id))
		}
	}
	if len(groups) > recheckedGroupsMax {
		return nil
	}
	return groups
}

// UpdateReplicas replaces the statuses of the given Raft groups with those in newer responses. A
// node without a newer response keeps its statuses.
func (in ClusterViewInput) UpdateReplicas(groups []uint64, newer map[raftcore.NodeID]*multiraftv1.NodeStatusResponse) {
	for _, n := range in.Nodes {
		if status := in.StatusByNode[n]; status != nil && newer[n] != nil {
			status.Replicas = slices.DeleteFunc(status.Replicas, func(r *multiraftv1.ReplicaStatus) bool { return slices.Contains(groups, r.GetGroupId()) })
			status.Replicas = append(status.Replicas, newer[n].GetReplicas()...)
		}
	}
}
