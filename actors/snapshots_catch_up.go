package actors

import (
	"math"
	"slices"
	"sync/atomic"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/diskspace"
)

// heldLogBytesMin is how much obsolete Raft log a leader may keep for a copy, if its disk has the
// space. The limit of a larger replica is its size, which is enough for any copy that is faster
// than the writes.
const heldLogBytesMin = 1 << 30

// CopyStatus describes the current leader's work on the copy of a replica.
type CopyStatus struct {
	Replica       raftcore.ReplicaID
	SnapshotBytes uint64 // sent in all transfers
	Entries       uint64 // replicated after the snapshots
	Rounds        uint64 // complete transfers after which the replica asked for a newer snapshot
	Overruns      uint64 // snapshots whose later entries the leader could not keep
	LagEntries    uint64 // 0 while the replica needs a snapshot
}

// replicaCopy tracks a member on the leader, from its first snapshot transfer until it has caught up.
type replicaCopy struct {
	CopyStatus
	// goalIndex is the leader's applied index when the latest snapshot was installed.
	goalIndex      raftcore.Index
	lastMatch      raftcore.Index // 0 while the member needs a snapshot
	countedOverrun bool           // Overruns includes the latest snapshot
	sentBytes      atomic.Uint64  // the transfers add to it

	// The transfers skip the deleted records up to skippedIndex. recordBytes is the partition's size
	// when that index was set, or when the copy began.
	skippedIndex raftcore.Index
	recordBytes  int64
}

// trackCopy returns the copy to the given member, and starts tracking it if necessary.
func (o *outgoingSnapshots) trackCopy(id raftcore.ReplicaID) *replicaCopy {
	i := slices.IndexFunc(o.copies, func(c *replicaCopy) bool { return c.Replica == id })
	if i >= 0 {
		return o.copies[i]
	}

	c := &replicaCopy{CopyStatus: CopyStatus{Replica: id}}
	if o.records != nil {
		c.recordBytes = o.records.Bytes()
	}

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

// updateCopies removes the copies that have ended, and publishes the status of the others.
func (o *outgoingSnapshots) updateCopies(progress []raftcore.Progress) {
	// A learner may have received its snapshot from an earlier leader.
	for _, p := range progress {
		if !p.Voter && !p.InSync && o.targetMembership.Voters[p.Replica] != 0 {
			o.trackCopy(p.Replica)
		}
	}

	applied := o.appliedState.AppliedIndex
	o.copyStatuses = nil
	o.copies = slices.DeleteFunc(o.copies, func(c *replicaCopy) bool {
		p, isMember := findProgress(progress, c.Replica)
		return !isMember || p.CaughtUp(applied) && p.Match >= c.goalIndex
	})

	for _, c := range o.copies {
		p, _ := findProgress(progress, c.Replica)
		if s := o.transferTo(c.Replica); s != nil {
			s.source.isUrgent.Store(o.isNeededForQuorum(c.Replica))
			c.lastMatch, c.LagEntries = 0, 0
		} else if o.followsLog(p) {
			c.recordMatch(p.Match, applied)
		}

		c.SnapshotBytes = c.sentBytes.Load()
		if p.Active {
			o.copyStatuses = append(o.copyStatuses, c.CopyStatus)
		}
	}
}

func (c *replicaCopy) recordMatch(match, applied raftcore.Index) {
	if c.lastMatch > 0 && match > c.lastMatch {
		c.Entries += uint64(match - c.lastMatch)
	}
	c.lastMatch, c.LagEntries = match, uint64(applied-min(applied, match))
}

// skipDeletedRecords lets a copy skip the deleted records each time that the partition has shrunk by
// a quarter. Skipping needs a further snapshot, so a copy that skipped whatever retention deletes
// might never end.
func (o *outgoingSnapshots) skipDeletedRecords(c *replicaCopy) {
	if o.records != nil && o.records.Bytes() < c.recordBytes-c.recordBytes/4 {
		c.skippedIndex, c.recordBytes = o.records.Discarded(), o.records.Bytes()
	}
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
		o.skipDeletedRecords(c)
		switch floor := o.highestTruncatableIndex(c); {
		case fits:
			lowest = min(lowest, floor)
		case floor < to && !c.countedOverrun:
			c.countedOverrun = true
			c.Overruns++
			a.cfg.Logger.Warn("cannot keep the Raft log for a replica that is being copied: space limit reached",
				"group", a.cfg.Group, "node", a.nodeOf(c.Replica), "limit_bytes", a.heldLogBytesMax())
		}
	}
	return lowest
}

// highestTruncatableIndex returns the index after which a member that is being copied needs the log.
func (o *outgoingSnapshots) highestTruncatableIndex(c *replicaCopy) raftcore.Index {
	if s := o.transferTo(c.Replica); s != nil {
		return max(raftcore.Index(s.source.highestTruncatableIndex.Load()), c.skippedIndex)
	}

	// A corrupt entry that the other replicas have truncated cannot be repaired, and must go.
	p, _ := findProgress(o.raftCore.Progress(), c.Replica)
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
