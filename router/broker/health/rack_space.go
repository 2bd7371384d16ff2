package health

import (
	"fmt"
	"slices"

	"github.com/multiraftd/multiraftd/internal/healthkind"
	"github.com/multiraftd/multiraftd/internal/units"
	"github.com/multiraftd/multiraftd/internal/usertext"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/diskspace"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// rackSpaceNotes returns the result of RackSpaceNotes for all racks.
func (c *ClusterView) rackSpaceNotes() []*multiraftv1.HealthReason {
	return c.RackSpaceNotes(metadata.NewRackLayout(c.nodes).Racks()...)
}

// RackSpaceNotes returns a note for each of the racks whose replicas the other racks lack the disk
// space to rebuild. It skips a rack that is already down, because the controller reports that case.
func (c *ClusterView) RackSpaceNotes(racks ...string) []*multiraftv1.HealthReason {
	layout := metadata.NewRackLayout(c.nodes)
	running := c.eligibleNodesForReplica(nil)
	sizes := c.replicaBytesByGroup()

	var notes FindingList
	for _, rack := range racks {
		if rack == "" || layout.CountInRack(running, rack) == 0 {
			continue
		}

		unplaced := c.replicasWithoutRoom(layout, rack, sizes)
		if len(unplaced) == 0 {
			continue
		}

		var bytes uint64
		largest := unplaced[0]
		for _, g := range unplaced {
			bytes += sizes[g.id]
			if sizes[g.id] > sizes[largest.id] {
				largest = g
			}
		}

		notes.Add(
			OfKind(healthkind.RackRebuildLacksSpace),
			fmt.Sprintf("the other racks lack the disk space to rebuild the replicas of rack %s",
				usertext.Printable(rack)),
			fmt.Sprintf("if the rack stays down for longer than --replace-after, about %s (%s in total) would not be "+
				"rebuilt, and would stay missing until the rack is back. The largest belongs to %s",
				units.FormatCount(len(unplaced), "replica"), units.FormatSizeRoundedUp(bytes), largest.displayName),
			"to restore the replication factor during a long outage, enlarge the disks in the other racks, or add "+
				"nodes there: "+c.platform.AddNode(c.addrForJoinCommand(0), "RACK"))
	}

	return notes.findingsWithOverflowSummary()
}

// replicaBytesByGroup returns the disk space of each Raft group's largest replica.
func (c *ClusterView) replicaBytesByGroup() map[raftcore.GroupID]uint64 {
	sizes := map[raftcore.GroupID]uint64{}
	for _, status := range c.statusByNode { // the order does not matter for a maximum
		for _, r := range status.GetReplicas() {
			g := raftcore.GroupID(r.GetGroupId())
			bytes := diskspace.ReplicaBytes(r.GetRecordBytes(), r.GetDeadBytes(), r.GetFirstIndex(), r.GetLastIndex())
			sizes[g] = max(sizes[g], bytes)
		}
	}
	return sizes
}

// replicasWithoutRoom simulates the replacement of a rack's replicas, and returns the Raft group of
// each replica that fits nowhere. It omits the replicas that more space would not help: those of a
// Raft group that would lose its quorum, or that has no spare node.
func (c *ClusterView) replicasWithoutRoom(
	layout metadata.RackLayout, rack string, sizes map[raftcore.GroupID]uint64,
) (unplaced []*raftGroupState) {
	disks := c.disksAfterMoves(sizes)

	for i := range c.raftGroups {
		g := &c.raftGroups[i]
		nodes := g.placement.DesiredNodes()
		lost := layout.CountInRack(nodes, rack)
		if lost == 0 || 2*lost >= len(nodes) {
			continue
		}

		replica := diskspace.Replica{Bytes: sizes[g.id], IsCoordinator: g.placement.Coordinates()}
		spare := slices.DeleteFunc(c.eligibleNodesForReplica(nodes), func(n raftcore.NodeID) bool {
			return layout.Rack(n) == rack
		})

		for range min(lost, len(spare)) {
			best := -1
			for k, n := range spare {
				fits := disks[n].Shortfall(replica) == 0
				if fits && (best < 0 || disks[n].ReservedBytes < disks[spare[best]].ReservedBytes) {
					best = k
				}
			}

			if best < 0 {
				unplaced = append(unplaced, g)
				continue
			}

			disks[spare[best]].ReservedBytes += replica.Bytes
			spare = slices.Delete(spare, best, best+1)
		}
	}

	return unplaced
}

// disksAfterMoves returns each node's disk, with space reserved for the moves in progress.
func (c *ClusterView) disksAfterMoves(sizes map[raftcore.GroupID]uint64) map[raftcore.NodeID]*diskspace.Disk {
	disks := map[raftcore.NodeID]*diskspace.Disk{}
	for id, status := range c.statusByNode { // entries are independent: the order does not matter
		disks[id] = &diskspace.Disk{FreeBytes: status.GetDiskFreeBytes(), TotalBytes: status.GetDiskBytes()}
	}

	for i := range c.raftGroups {
		g := &c.raftGroups[i]
		for _, n := range g.placement.Open.Nodes() {
			if disks[n] != nil && !slices.Contains(g.voters, n) {
				disks[n].ReservedBytes += sizes[g.id]
			}
		}
	}

	return disks
}
