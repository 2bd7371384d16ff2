package health

import (
	"slices"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// recheckedGroupsMax is the largest number of Raft groups that GroupsToRecheck returns. The
// controller transfers fewer leaderships than this at a time. If more Raft groups are leaderless,
// transfers are not the cause, and none is rechecked.
const recheckedGroupsMax = 64

// GroupsToRecheck returns the Raft groups for which no node reported a leader although a majority
// of the replicas is running. A leadership transfer can cause this, because nodes respond to the
// status query at different times. The new leader may respond before the transfer, and the old
// leader after it.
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

// UpdateReplicaStatuses replaces the replica statuses of the given Raft groups with the statuses in
// newer, which holds a second response from each node. A node that is missing from newer keeps its
// old statuses.
func (in ClusterViewInput) UpdateReplicaStatuses(groups []uint64, newer map[raftcore.NodeID]*multiraftv1.NodeStatusResponse) {
	for _, n := range in.Nodes {
		if status := in.StatusByNode[n]; status != nil && newer[n] != nil {
			status.Replicas = slices.DeleteFunc(status.Replicas, func(r *multiraftv1.ReplicaStatus) bool { return slices.Contains(groups, r.GetGroupId()) })
			status.Replicas = append(status.Replicas, newer[n].GetReplicas()...)
		}
	}
}
