package main

import (
	"fmt"
	"maps"
	"slices"
	"time"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/diskspace"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

const (
	// A replica may store replicaPercentMax of its live data, plus replicaExtraBytesMax. The first
	// allows for the headers and index rows of the records. The second allows for the entries of
	// elections and moves, and for a batch that a retry has put into the log twice.
	replicaPercentMax    = 110
	replicaExtraBytesMax = 32 << 10

	// A store's files may take storePercentMax of its keys and values, plus two journal segments,
	// plus 1/spareSpaceDivisor of the free space above the Background threshold.
	storePercentMax   = 125
	spareSpaceDivisor = 8

	// reclaimTimeout is how long a healthy cluster may take to free the space of dead data.
	reclaimTimeout = 2 * time.Minute
)

// diskSpaceChecker checks that background work does not fill a disk, and that dead data is freed.
type diskSpaceChecker struct {
	sim *simulation
	// forbidsLowDisk is true while no client writes and no fault fills a disk.
	forbidsLowDisk bool
	// exemptNodes lists the nodes that have been sent a snapshot without which a Raft group cannot
	// commit. Such a snapshot may fill a disk beyond the mark, but must leave half of Critical free.
	exemptNodes []*node
}

// onSnapshotChunk exempts n if the snapshot is needed for a quorum and does not fit above Low.
func (c *diskSpaceChecker) onSnapshotChunk(n *node, req *raftv1.InstallSnapshotRequest) {
	if c.forbidsLowDisk && req.GetNeededForQuorum() && req.GetOffset() == 0 &&
		req.GetStoredBytes() > n.diskSpace.BytesUntilNextLevel() {
		c.exemptNodes = append(c.exemptNodes, n)
	}
}

// checkNotLow fails the simulation if background work has filled the disk so far that its node
// rejects appends.
func (c *diskSpaceChecker) checkNotLow(v *volume) {
	if !c.forbidsLowDisk || !v.isLow() {
		return
	}
	if slices.Contains(c.exemptNodes, v.node) && v.freeBytes() >= diskspace.ThresholdsFor(v.capacityBytes).Critical/2 {
		return
	}

	c.sim.failf("background work fills a disk",
		"%v has %d of %d bytes free; its store takes %d bytes for %d of data, by Raft group %v",
		v.node, v.freeBytes(), v.capacityBytes, v.storeBytes(), v.node.memStore.Bytes(), c.bytesByGroup(v.node))
}

// awaitReclaimed waits until every replica and every store is within its bound. The bounds assume
// records of at least 4 KiB. liveBytes returns the size of a partition's readable records.
func (c *diskSpaceChecker) awaitReclaimed(liveBytes func(*observedPartition) int) {
	loop := &c.sim.eventLoop
	deadline := loop.now + reclaimTimeout

	for c.sim.violation == nil {
		excess := c.describeExcess(liveBytes)
		if excess == "" {
			return
		}
		if loop.now >= deadline {
			c.sim.failf("disk space is not reclaimed", "after %v, %s", reclaimTimeout, excess)
		}
		loop.runUntil(loop.now + electionTimeout)
	}
}

// describeExcess describes a replica or a store that exceeds its bound, or returns "".
func (c *diskSpaceChecker) describeExcess(liveBytes func(*observedPartition) int) string {
	for _, n := range c.sim.nodes {
		stored := c.bytesByGroup(n)
		for _, g := range slices.Sorted(maps.Keys(stored)) {
			p := c.sim.recordChecker.partitionByGroup[g]
			if p != nil && stored[g] > liveBytes(p)*replicaPercentMax/100+replicaExtraBytesMax {
				return fmt.Sprintf("%v stores %d bytes of group %d for %d live bytes", n, stored[g], g, liveBytes(p))
			}
		}
	}

	for _, n := range c.sim.nodes {
		data := uint64(n.memStore.Bytes())
		files := n.volume.storeBytes()
		spare := n.volume.spareBytes()
		if n.volume.isLow() {
			return fmt.Sprintf("the disk of %v is still low", n)
		}
		if files > data*storePercentMax/100+2*journalSegmentBytes+spare/spareSpaceDivisor {
			return fmt.Sprintf("the store of %v takes %d bytes for %d of data, with %d to spare", n, files, data, spare)
		}
	}

	return ""
}

// bytesByGroup returns the size of the keys and values of each Raft group on a node, including
// staged snapshots.
func (c *diskSpaceChecker) bytesByGroup(n *node) map[raftcore.GroupID]int {
	v, err := n.memStore.View()
	if err != nil {
		c.sim.failf("the store can't be read", "%v: %v", n, err)
		return nil
	}

	sizes := map[raftcore.GroupID]int{}
	forEachKV(c.sim, v, func(key, value []byte) {
		if g, _, ok := store.RaftGroupOfKey(key); ok {
			sizes[g] += len(key) + len(value)
		}
	})
	return sizes
}
