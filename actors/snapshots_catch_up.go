package actors

import (
	"math"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/diskspace"
)

const (
	// heldLogBytesMin is how much obsolete Raft log a leader may keep for a copy, if its disk has the
	// room. The limit of a larger replica is its size, which is enough for any copy that is faster
	// than the writes.
	heldLogBytesMin = 1 << 30
	// copyLagCheckElectionTimeouts is the interval at which the lag after a snapshot is compared.
	copyLagCheckElectionTimeouts = 30
	// A copy is reported as falling behind after this many overruns, or checks with a growing lag.
	copyDelaysMax = 2
)

// replicaCopy tracks a member on the leader, from its first snapshot transfer until it has caught up.
type replicaCopy struct {
	replica raftcore.ReplicaID
	// goalIndex is the leader's applied index when the latest snapshot was installed.
	goalIndex raftcore.Index

	// overruns counts the snapshots whose later entries the leader could not keep.
	overruns       int
	countedOverrun bool // overruns includes the latest snapshot

	ticksSinceCheck int
	lagAtCheck      raftcore.Index
	lagIncreases    int // consecutive checks at which the lag had grown
}

// trackCopy returns the copy to the given member, and starts tracking it if necessary.
func (o *outgoingSnapshots) trackCopy(id raftcore.ReplicaID) *replicaCopy {
	i := slices.IndexFunc(o.copies, func(c *replicaCopy) bool { return c.replica == id })
	if i >= 0 {
		return o.copies[i]
	}

	c := &replicaCopy{replica: id}
	o.copies = append(o.copies, c)
	return c
}

func (o *outgoingSnapshots) transferTo(id raftcore.ReplicaID) *outgoingSnapshot {
	for _, s := range o.transfers {
		if s.source.toReplica == id {
			return s
		}
	}
	return nil
}

func findProgress(all []raftcore.Progress, id raftcore.ReplicaID) (raftcore.Progress, bool) {
	for _, p := range all {
		if p.Replica == id {
			return p, true
		}
	}
	return raftcore.Progress{}, false
}

// updateCopies removes the copies that have ended, and finds those that fall behind.
func (o *outgoingSnapshots) updateCopies(ticks int, progress []raftcore.Progress) {
	// A learner may have received its snapshot from an earlier leader.
	for _, p := range progress {
		if !p.Voter && !p.InSync && o.targetMembership.Voters[p.Replica] != 0 {
			o.trackCopy(p.Replica)
		}
	}

	applied := o.appliedState.AppliedIndex
	o.fallingBehind = nil
	o.copies = slices.DeleteFunc(o.copies, func(c *replicaCopy) bool {
		p, isMember := findProgress(progress, c.replica)
		return !isMember || p.CaughtUp(applied) && p.Match >= c.goalIndex
	})

	for _, c := range o.copies {
		p, _ := findProgress(progress, c.replica)
		if s := o.transferTo(c.replica); s != nil {
			s.source.isUrgent.Store(o.isNeededForQuorum(c.replica))
			c.ticksSinceCheck, c.lagAtCheck = 0, 0
		} else if o.followsLog(p) {
			c.checkLag(applied-min(applied, p.Match), ticks, copyLagCheckElectionTimeouts*o.cfg.ElectionTicks)
		}

		if p.Active && !p.InSync && max(c.overruns, c.lagIncreases) >= copyDelaysMax {
			o.fallingBehind = append(o.fallingBehind, c.replica)
		}
	}
}

func (c *replicaCopy) checkLag(lag raftcore.Index, ticks, intervalTicks int) {
	if c.lagAtCheck == 0 {
		c.lagAtCheck = lag
	}

	c.ticksSinceCheck += ticks
	if c.ticksSinceCheck < intervalTicks {
		return
	}

	if lag > c.lagAtCheck {
		c.lagIncreases++
	} else {
		c.lagIncreases, c.overruns = 0, 0
	}
	c.ticksSinceCheck, c.lagAtCheck = 0, lag
}

// followsLog reports whether a member responds and needs no snapshot.
func (o *outgoingSnapshots) followsLog(p raftcore.Progress) bool {
	return p.Active && p.Match >= o.appliedState.LastTruncated.Index
}

// keepEntriesForCopies lowers the given truncation index, so that the Raft log keeps the entries
// that members need during and after their snapshots, unless that takes too much space.
func (a *applier) keepEntriesForCopies(to raftcore.Index) raftcore.Index {
	o := a.outgoingSnapshots
	if len(o.copies) == 0 || to <= a.appliedState.LastTruncated.Index {
		return to
	}

	fits := a.obsoleteLogBytes(to) <= a.heldLogBytesMax()
	lowest := to
	for _, c := range o.copies {
		switch floor := o.highestTruncatableIndex(c.replica); {
		case fits:
			lowest = min(lowest, floor)
		case floor < to && !c.countedOverrun:
			c.countedOverrun = true
			c.overruns++
			a.cfg.Logger.Warn("cannot keep the Raft log for a replica that is being copied: space limit reached",
				"group", a.cfg.Group, "node", a.nodeOf(c.replica), "limit_bytes", a.heldLogBytesMax())
		}
	}
	return lowest
}

// highestTruncatableIndex returns the index after which a member that is being copied needs the log.
func (o *outgoingSnapshots) highestTruncatableIndex(id raftcore.ReplicaID) raftcore.Index {
	if s := o.transferTo(id); s != nil {
		return raftcore.Index(s.source.highestTruncatableIndex.Load())
	}

	// A corrupt entry that the other replicas have truncated cannot be repaired, and must go.
	p, _ := findProgress(o.raftCore.Progress(), id)
	if o.followsLog(p) && o.repairStatus().State == NoRepair {
		return p.Match
	}
	return math.MaxUint64
}

// obsoleteLogBytes estimates the space that truncating the log up to the given index would free.
func (a *applier) obsoleteLogBytes(to raftcore.Index) uint64 {
	truncated := a.appliedState.LastTruncated.Index
	bytes := a.log.DeadBytes()
	if sizes := &a.appliedEntrySizes; len(sizes.entrySizes) > 0 {
		bytes += int64(to-truncated) * int64(sizes.totalBytes/len(sizes.entrySizes))
	}

	return diskspace.ReplicaBytes(0, bytes, uint64(truncated)+1, uint64(to))
}

// heldLogBytesMax returns how much obsolete log may be kept. The limit shrinks as the disk fills, so
// that all leaders together stop before the node would reject appends.
func (a *applier) heldLogBytesMax() uint64 {
	limit := uint64(heldLogBytesMin)
	if a.records != nil {
		limit = max(limit, uint64(a.records.Bytes()))
	}

	switch a.cfg.Space.Level() {
	case DiskSpaceCritical:
		return 0
	case DiskSpaceLow:
		limit = catchUpBytesMin
	}

	if _, total := a.cfg.Space.Bytes(); total > 0 {
		limit = min(limit, a.cfg.Space.BytesUntilNextLevel()/2)
	}
	return limit
}
