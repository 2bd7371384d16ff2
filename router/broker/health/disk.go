package health

import (
	"fmt"
	"slices"

	"github.com/multiraftd/multiraftd/internal/healthkind"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

func isNearlyFull(level multiraftv1.DiskSpace) bool {
	return level == multiraftv1.DiskSpace_DISK_SPACE_LOW || level == multiraftv1.DiskSpace_DISK_SPACE_SHORT
}

// diskProblems returns a health problem for each node whose disk has stalled or is nearly full.
func (c *ClusterView) diskProblems() []*multiraftv1.HealthReason {
	var full, stalled FindingList
	for _, n := range c.nodes {
		resp := c.statusByNode[raftcore.NodeID(n.GetNodeId())]
		level := resp.GetDiskSpace()
		if isNearlyFull(level) {
			why := fmt.Sprintf("only %d MiB of %d MiB are free. Partition leadership moves to other nodes. "+
				"Appends to a partition fail with DISK_FULL unless a majority of its replicas has free space",
				resp.GetDiskFreeBytes()>>20, resp.GetDiskBytes()>>20)
			if level == multiraftv1.DiskSpace_DISK_SPACE_SHORT {
				why += ". Free space is so low that the node has deleted its reserve file (disk space set aside for " +
					"emergencies). The node's replicas are falling behind their leaders"
			}

			usage := c.diskUsageOf(raftcore.NodeID(n.GetNodeId()))
			full.Add(ofNode(healthkind.DiskNearlyFull, n.GetNodeId()),
				fmt.Sprintf("the disk of node %d is nearly full", n.GetNodeId()), why+". "+usage.cause(),
				"enlarge the disk, delete files outside the data directory and any before-recovery-* copy inside it, "+
					"or run mrctl topic delete NAME --now. "+usage.remedy())
		}

		i := slices.IndexFunc(resp.GetReplicas(), (*multiraftv1.ReplicaStatus).GetStalled)
		if i >= 0 {
			stalled.Add(ofNode(healthkind.DiskStalled, n.GetNodeId()),
				fmt.Sprintf("the disk of node %d has stalled", n.GetNodeId()),
				fmt.Sprintf("an fsync for Raft group %d is taking longer than the election timeout, "+
					"so the node is transferring leadership to other nodes", resp.GetReplicas()[i].GetGroupId()),
				fmt.Sprintf("check the disk of node %d (iostat -x, dmesg). If the disk does not recover, "+
					"stop the node; partitions stay available while a majority of their replicas is up", n.GetNodeId()))
		}
	}
	return slices.Concat(stalled.findingsWithOverflowSummary(), full.findingsWithOverflowSummary())
}
