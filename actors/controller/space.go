package controller

import (
	"cmp"
	"maps"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/diskspace"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// spaceLedger tracks the disk space that is promised to replicas which are moving to a node. The
// controller's moves and an operator's moves all reserve their space here before they are proposed,
// so two moves cannot count on the same free bytes.
//
// A reservation covers the whole replica, even if part of it has arrived. That can delay the next
// move, but never overfills a disk. A new controller rebuilds the ledger from the metadata.
type spaceLedger struct {
	reservations  map[raftGroupNodeKey]reservation
	reservedBytes map[raftcore.NodeID]uint64 // sum of each node's reservations
	refusals      map[raftGroupNodeKey]refusal
	// lastRebuildTick holds when each node was last seen rebuilding a replica in place.
	lastRebuildTick map[raftcore.NodeID]int

	// The next fields are used to estimate the size of a replica that no leader has reported.
	largestReplicaBytes uint64
	partitionsPerNode   map[raftcore.NodeID]uint64
}

type reservation struct {
	bytes uint64
	// untilTick ends the reservation once the node's latest report is newer. An older report may
	// still count the replica's space as free.
	untilTick int
}

// refusal records that a node has refused a new replica's snapshot. The node knows the exact size,
// so its decision overrides the controller's estimate for a minute. Otherwise the controller would
// restart a canceled move immediately.
type refusal struct {
	requiredFreeBytes   uint64
	firstTick, lastTick int
}

func newSpaceLedger() spaceLedger {
	return spaceLedger{
		reservations:      map[raftGroupNodeKey]reservation{},
		reservedBytes:     map[raftcore.NodeID]uint64{},
		refusals:          map[raftGroupNodeKey]refusal{},
		lastRebuildTick:   map[raftcore.NodeID]int{},
		partitionsPerNode: map[raftcore.NodeID]uint64{},
	}
}

func (l *spaceLedger) put(key raftGroupNodeKey, r reservation) {
	l.remove(key)
	l.reservations[key] = r
	l.reservedBytes[key.node] += r.bytes
}

func (l *spaceLedger) remove(key raftGroupNodeKey) {
	l.reservedBytes[key.node] -= l.reservations[key].bytes
	delete(l.reservations, key)
}

// refreshSpaceLedger renews the reservations of the moves in progress, and ends the others.
func (c *controller) refreshSpaceLedger() {
	meta := c.latestClusterTick.ClusterMetadata

	var moving []metadata.Group
	c.space.largestReplicaBytes = 0
	clear(c.space.partitionsPerNode)
	meta.Groups(func(g metadata.Group) bool {
		if g.Moving {
			moving = append(moving, g)
		}
		if g.Coordinates() {
			return true
		}

		bytes, _ := c.reportedReplicaBytes(g.ID)
		c.space.largestReplicaBytes = max(c.space.largestReplicaBytes, bytes)
		for _, m := range g.Current {
			c.space.partitionsPerNode[m.Node]++
		}
		return true
	})

	for _, g := range moving {
		c.renewReservations(g)
	}

	maps.DeleteFunc(c.space.refusals, func(_ raftGroupNodeKey, r refusal) bool {
		return c.nowTicks-r.lastTick >= c.cfg.MinuteTicks
	})

	for key, r := range c.space.reservations { // entries are independent: the order does not matter
		_, member := meta.Node(key.node)
		latest := c.nodeReports[key.node]
		if !member || latest != nil && latest.receivedTick > r.untilTick {
			c.space.remove(key)
		}
	}
}

func (c *controller) renewReservations(g metadata.Group) {
	for _, m := range g.Open.Voters {
		if slices.Contains(g.Current, m) {
			continue
		}

		key := raftGroupNodeKey{g.ID, m.Node}
		missing := c.bytesMissingForSnapshot(g, m)
		if missing > 0 {
			firstTick := cmp.Or(c.space.refusals[key].firstTick, c.nowTicks)
			c.space.refusals[key] = refusal{c.reportedDisk(m.Node).FreeBytes + missing, firstTick, c.nowTicks}
		}

		if isRebuild(g, m) && (c.leaderReport(g.ID) == nil || slices.Contains(c.arrivingReplicas(g), m)) {
			c.space.lastRebuildTick[m.Node] = c.nowTicks
		}

		// A replica that refuses its snapshot must not keep smaller ones out. A rebuild is different:
		// it refuses until its old copy is freed, and then needs that space.
		if missing > 0 && !isRebuild(g, m) {
			c.space.remove(key)
		} else {
			c.space.put(key, reservation{c.replicaSize(g).Bytes, c.nowTicks + c.cfg.ElectionTicks})
		}
	}
}

// isRebuild reports whether m replaces another replica of g on the same node.
func isRebuild(g metadata.Group, m metadata.Member) bool {
	return slices.ContainsFunc(g.Current, func(old metadata.Member) bool {
		return old.Node == m.Node && old.ID != m.ID
	})
}

// bytesMissingForSnapshot returns 0 unless the replica m refuses its snapshot for lack of space.
func (c *controller) bytesMissingForSnapshot(g metadata.Group, m metadata.Member) uint64 {
	if report := c.leaderReport(g.ID); report != nil {
		for _, r := range report.GetSnapshotRefusals() {
			if r.GetReplicaId() == uint64(m.ID) {
				return r.GetMissingBytes()
			}
		}
	}
	return 0
}

// reserveSpace reserves space on the nodes that get a new replica if g moves to them. The
// reservation lasts until the proposed move has had time to appear in the metadata.
func (c *controller) reserveSpace(g metadata.Group, nodes []raftcore.NodeID) {
	r := reservation{c.replicaSize(g).Bytes, c.nowTicks + proposalExpiryElectionTimeouts*c.cfg.ElectionTicks}
	for _, n := range nodesWithoutReplica(g, nodes) {
		c.space.put(raftGroupNodeKey{g.ID, n}, r)
	}
}

// nodesWithoutReplica returns the nodes that neither have a replica of g nor are receiving one.
func nodesWithoutReplica(g metadata.Group, nodes []raftcore.NodeID) []raftcore.NodeID {
	for _, m := range slices.Concat(g.Current, g.Open.Voters) {
		nodes = withoutNode(nodes, m.Node)
	}
	return nodes
}

// arrivingReplicas returns the replicas of a move that g's leader does not report as voters yet. It
// returns nil if g has no leader.
func (c *controller) arrivingReplicas(g metadata.Group) []metadata.Member {
	report := c.leaderReport(g.ID)
	if report == nil {
		return nil
	}

	return slices.DeleteFunc(slices.Clone(g.Open.Voters), func(m metadata.Member) bool {
		return slices.Contains(report.GetConfState().GetVoters(), uint64(m.ID))
	})
}

// reportedReplicaBytes returns the disk space of a replica of g according to its latest leader.
func (c *controller) reportedReplicaBytes(g raftcore.GroupID) (bytes uint64, known bool) {
	report := c.leaderReports[g]
	if report == nil {
		return 0, false
	}

	return max(report.GetReplicaBytes(), report.GetBytes()), true
}

// replicaSize returns the disk space that a new replica of g needs. A partition of unknown size is
// assumed to be as large as the largest known one, or as the average one on its nodes' disks.
func (c *controller) replicaSize(g metadata.Group) diskspace.Replica {
	bytes, known := c.reportedReplicaBytes(g.ID)
	if known || g.Coordinates() {
		return diskspace.Replica{Bytes: bytes, IsCoordinator: g.Coordinates()}
	}

	bytes = c.space.largestReplicaBytes
	for _, m := range g.Current {
		disk := c.reportedDisk(m.Node)
		used := disk.TotalBytes - min(disk.TotalBytes, disk.FreeBytes)
		bytes = max(bytes, used/max(1, c.space.partitionsPerNode[m.Node]))
	}

	return diskspace.Replica{Bytes: bytes}
}

// reportedDisk returns a node's disk as last reported, without reservations.
func (c *controller) reportedDisk(n raftcore.NodeID) diskspace.Disk {
	latest := c.nodeReports[n]
	if latest == nil {
		return diskspace.Disk{}
	}

	return diskspace.Disk{FreeBytes: latest.report.GetDiskFreeBytes(), TotalBytes: latest.report.GetDiskBytes()}
}

// diskFor returns a node's disk with the reservations of all Raft groups except g.
func (c *controller) diskFor(g raftcore.GroupID, n raftcore.NodeID) diskspace.Disk {
	disk := c.reportedDisk(n)
	disk.ReservedBytes = c.space.reservedBytes[n] - c.space.reservations[raftGroupNodeKey{g, n}].bytes

	return disk
}

// shortfall returns how many bytes node n lacks for a new replica of g, or 0 if the replica fits.
func (c *controller) shortfall(g metadata.Group, n raftcore.NodeID) uint64 {
	return max(c.diskFor(g.ID, n).Shortfall(c.replicaSize(g)), c.lastingShortfall(g, n))
}

// lastingShortfall is like shortfall, but ignores the moves in progress. If the result is not 0,
// waiting for those moves does not help.
func (c *controller) lastingShortfall(g metadata.Group, n raftcore.NodeID) uint64 {
	disk := c.reportedDisk(n)
	required := c.space.refusals[raftGroupNodeKey{g.ID, n}].requiredFreeBytes

	return max(disk.Shortfall(c.replicaSize(g)), c.bytesUntilAppendsResume(n), required-min(required, disk.FreeBytes))
}

// isOutOfSpace reports whether the arriving replica m cannot be completed. Part of it may be on the
// disk already, so its size is not counted again: only its node knows how much is still to come.
func (c *controller) isOutOfSpace(g metadata.Group, m metadata.Member) bool {
	nothingFits := c.reportedDisk(m.Node).Shortfall(diskspace.Replica{}) > 0 || c.bytesUntilAppendsResume(m.Node) > 0

	return nothingFits || c.bytesMissingForSnapshot(g, m) > 0
}

// bytesUntilAppendsResume returns 0 unless node n rejects appends for lack of space.
func (c *controller) bytesUntilAppendsResume(n raftcore.NodeID) uint64 {
	if !c.recentNodeReport(n).GetDiskFull() {
		return 0
	}

	disk := c.reportedDisk(n)
	resume := diskspace.ThresholdsFor(disk.TotalBytes).Resume

	return max(1, resume-min(resume, disk.FreeBytes))
}

// nodesLowOnSpace returns the nodes that new partitions should avoid, by ascending free space.
func (c *controller) nodesLowOnSpace() (nodes []raftcore.NodeID) {
	for _, n := range c.latestClusterTick.ClusterMetadata.Nodes() {
		id := raftcore.NodeID(n.GetNodeId())
		if c.diskFor(0, id).IsScarce() || c.bytesUntilAppendsResume(id) > 0 {
			nodes = append(nodes, id)
		}
	}

	slices.SortStableFunc(nodes, func(a, b raftcore.NodeID) int {
		return cmp.Compare(c.reportedDisk(a).FreeBytes, c.reportedDisk(b).FreeBytes)
	})
	return nodes
}

func (c *controller) publishNodesLowOnSpace(nodes []raftcore.NodeID) {
	if c.cfg.Findings != nil {
		c.cfg.Findings.NodesLowOnSpace.Store(&nodes)
	}
}
