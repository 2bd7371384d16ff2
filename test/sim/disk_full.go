package main

import (
	"errors"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
)

// diskFullInjector fills disks, and checks that leaders reject appends while a majority of disks is
// full.
type diskFullInjector struct{ sim *simulation }

// errDiskFull is the simulated response to an append that is rejected for lack of disk space.
var errDiskFull = errors.New("the disk is nearly full")

// mostDisksFullPerMille is the chance that most disks fill up together, as they do under evenly
// spread load.
const mostDisksFullPerMille = 500

// fillDisks fills either n's disk or the disks of all other nodes for a while. A node with a full
// disk rejects client appends. Sometimes the disk is so full that the node also rejects replicated
// entries.
func (ds *diskFullInjector) fillDisks(n *node) {
	sim := ds.sim
	level := actors.DiskSpaceLow
	length := sim.randomDuration(100*time.Millisecond, 5*time.Second)
	if sim.randomBoolPerMille(400) {
		level = actors.DiskSpaceCritical
	}
	if !sim.randomBoolPerMille(mostDisksFullPerMille) {
		ds.fillOneDisk(n, level, length)
		return
	}

	length += diskFullReportDelayMax // Give n time to learn about all the full disks.
	// Fill every disk except n's. This tests a leader that has free space while a majority of its
	// voters has none.
	for _, m := range sim.nodes {
		if m != n {
			ds.fillOneDisk(m, level, length)
		}
	}
}

func (ds *diskFullInjector) fillOneDisk(n *node, level actors.SpaceLevel, length time.Duration) {
	sim := ds.sim
	if n.volume.injectedLevel == actors.DiskSpaceEnough {
		n.diskFullSince = sim.eventLoop.now
	}

	n.volume.injectLevel(level)
	sim.recordFault(fullDisk, "node %d's disk has little room, %v, for %v", n.id, level, length)
	epoch := sim.network.healAllFaultsCount
	sim.eventLoop.scheduleAfter(length, func() {
		if epoch == sim.network.healAllFaultsCount {
			n.endDiskFullFault()
		}
	})
}

// endDiskFullFault ends a full-disk fault.
func (n *node) endDiskFullFault() { n.volume.injectLevel(actors.DiskSpaceEnough) }

// rejectsAppend reports whether node n rejects an append to g for lack of disk space. As in the
// real gRPC service, a leader does so if its own disk or a majority of the voters' disks is full.
// The result is false on a follower, because simulated followers do not forward appends.
func (ds *diskFullInjector) rejectsAppend(n *node, g raftcore.GroupID) bool {
	s := n.status(g)
	if s == nil || s.Role != raftcore.Leader {
		return false
	}
	if h, _ := n.routerCore.Table().Replica(g); n.routerCore.RoomFor(h) != nil {
		ds.sim.recordFault(appendRejectedForFullDisk, "")
		return true
	}

	ds.checkAppendAdmission(n, s)
	return false
}

// diskFullReportDelayMax is the longest time that connected peers need to learn that a node's disk
// is full. The node reports its free disk space on every tick, so at least one report arrives
// within this time despite packet loss.
const diskFullReportDelayMax = 2 * electionTimeout

// hadTimeToReportDiskSpace reports whether the node has run long enough to exchange reports of free
// disk space with its peers.
func (n *node) hadTimeToReportDiskSpace() bool {
	return n.up && !n.paused && n.sim.eventLoop.now-n.healthySince >= diskFullReportDelayMax
}

// metadataListsNode reports whether n's metadata lists node m. A node reports its free disk space
// only to the nodes in its metadata. Right after a node has joined, its metadata is still empty.
func (n *node) metadataListsNode(m *node) bool {
	_, ok := n.routerCore.Table().Meta.Node(raftcore.NodeID(m.id))
	return ok
}

// checkAppendAdmission is called when a leader accepts an append. It fails the simulation if the
// leader has had time to learn that a majority of the voters' disks is nearly full.
func (ds *diskFullInjector) checkAppendAdmission(n *node, s *actors.Status) {
	sim := ds.sim
	if sim.network.hasBlockedLinks() || sim.eventLoop.now-sim.network.lastReconnectAt < diskFullReportDelayMax ||
		!n.hadTimeToReportDiskSpace() {
		return
	}

	full := 0
	for _, id := range s.Voters {
		m := sim.node(id)
		if m != nil && m.hadTimeToReportDiskSpace() && m.metadataListsNode(n) &&
			m.volume.injectedLevel != actors.DiskSpaceEnough &&
			sim.eventLoop.now-m.diskFullSince >= diskFullReportDelayMax {
			full++
		}
	}

	if full > len(s.Voters)/2 {
		sim.failf("an append is let in though a majority of disks is full", "node %d, group %d: %d of %d voters",
			n.id, s.Group, full, len(s.Voters))
	}
}
