package main

import (
	"errors"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
)

// diskSpaceFaults fills disks, and checks that leaders reject appends while a majority of disks is
// full.
type diskSpaceFaults struct{ sim *simulation }

// errDiskFull is the simulated response to an append that is rejected for lack of disk space.
var errDiskFull = errors.New("the disk is nearly full")

// fillMostDisksPerMille is the chance that most disks fill up together, as they do under evenly
// spread load.
const fillMostDisksPerMille = 500

// fillDisks makes n's disk, or all other disks, nearly full for a while: too full for client
// appends, and sometimes for replication too.
func (ds *diskSpaceFaults) fillDisks(n *node) {
	sim := ds.sim
	level, length := actors.SpaceLow, sim.randomDuration(100*time.Millisecond, 5*time.Second)
	if sim.chance(400) {
		level = actors.SpaceShort
	}
	if !sim.chance(fillMostDisksPerMille) {
		ds.fillOneDisk(n, level, length)
		return
	}
	length += spaceGossipDelayMax // long enough for n to learn of all the full disks
	for _, m := range sim.nodes { // all but n, which may be a leader
		if m != n {
			ds.fillOneDisk(m, level, length)
		}
	}
}

func (ds *diskSpaceFaults) fillOneDisk(n *node, level actors.SpaceLevel, length time.Duration) {
	sim := ds.sim
	if n.space.Level() == actors.SpaceEnough {
		n.diskFullSince = sim.loop.now
	}
	n.space.Set(level)
	sim.recordFault(fullDisk, "node %d's disk has little room, %v, for %v", n.id, level, length)
	epoch := sim.network.healEpoch
	sim.loop.after(length, func() {
		if epoch == sim.network.healEpoch {
			n.freeDiskSpace()
		}
	})
}

// freeDiskSpace ends a full-disk fault.
func (n *node) freeDiskSpace() { n.space.Set(actors.SpaceEnough) }

// rejectsAppend mimics the gRPC service's disk space check: a leader rejects an append if its own
// disk or a majority of the voters' disks is full. It returns false on a follower, which does not
// forward appends in the simulation.
func (ds *diskSpaceFaults) rejectsAppend(n *node, g raftcore.GroupID) bool {
	s := n.status(g)
	if s == nil || s.Role != raftcore.Leader {
		return false
	}
	if h, _ := n.core.Table().Hosted(g); n.core.RoomFor(h) != nil {
		ds.sim.recordFault(rejectedDiskFull, "")
		return true
	}
	ds.checkAdmission(n, s)
	return false
}

// spaceGossipDelayMax bounds how long connected peers take to learn of a full disk. A node sends
// its free space level on every tick, and the network never loses all of these frames for so long.
const spaceGossipDelayMax = 2 * electionTimeout

// upLongEnoughToGossip reports whether the node has run long enough to exchange disk space levels
// with its peers.
func (n *node) upLongEnoughToGossip() bool {
	return n.up && !n.paused && n.sim.loop.now-n.healthySince >= spaceGossipDelayMax
}

// hasInMetadata reports whether n's metadata includes node m. A node that has just joined has no
// peers in its metadata, so it sends its free space level to none.
func (n *node) hasInMetadata(m *node) bool {
	_, ok := n.core.Table().Meta.Node(raftcore.NodeID(m.id))
	return ok
}

// checkAdmission fails if a leader admits an append although it has had time to learn that a
// majority of disks is nearly full.
func (ds *diskSpaceFaults) checkAdmission(n *node, s *actors.Status) {
	sim := ds.sim
	if sim.network.hasCuts() || sim.loop.now-sim.network.connectedSince < spaceGossipDelayMax || !n.upLongEnoughToGossip() {
		return
	}
	full := 0
	for _, id := range s.Voters {
		if m := sim.node(id); m != nil && m.upLongEnoughToGossip() && m.hasInMetadata(n) && m.space.Level() != actors.SpaceEnough && sim.loop.now-m.diskFullSince >= spaceGossipDelayMax {
			full++
		}
	}
	if full > len(s.Voters)/2 {
		sim.failf("an append is let in though a majority of disks is full", "node %d, group %d: %d of %d voters", n.id, s.Group, full, len(s.Voters))
	}
}
