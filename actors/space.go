package actors

import (
	"sync/atomic"

	"github.com/multiraftd/multiraftd/raftcore/diskspace"
	"github.com/multiraftd/multiraftd/raftcore/store/diskbudget"
)

// SpaceLevel classifies the free space on a node's disk.
type SpaceLevel int32

// Levels of free disk space, from most to least.
const (
	DiskSpaceEnough SpaceLevel = iota
	// DiskSpaceLow means that client appends are rejected. The remaining space is reserved for
	// operations that free space: truncations, deletions and the store's background work.
	DiskSpaceLow
	// DiskSpaceCritical means that the disk is nearly full, and the next large write may fail.
	// Followers accept only small appends. Leaders truncate their logs even while they are sending
	// snapshots.
	DiskSpaceCritical
)

var spaceLevelNames = [...]string{"enough", "low", "short"}

func (l SpaceLevel) String() string { return spaceLevelNames[l] }

// Space holds the free space of the node's disk. The disk monitor writes it, and actors and
// services read it.
type Space struct {
	level                 atomic.Int32
	freeBytes, totalBytes atomic.Uint64
	garbageBytes          atomic.Uint64
	snapshotsBeingSent    atomic.Int32
	// wantedMeasurementsLeft counts down the measurements during which IsWanted is true.
	wantedMeasurementsLeft atomic.Int32
	// pauseMeasurements counts the measurements since the start or the last append without room.
	pauseMeasurements atomic.Int32
	incomingSnapshots snapshotReservations
}

// Update publishes a measurement of the disk, and returns the resulting level. Returning to a
// better level requires more free space than the threshold, so that the level does not flap.
func (s *Space) Update(free, total uint64) SpaceLevel {
	thresholds := diskspace.ThresholdsFor(total)
	was := s.Level()

	level := DiskSpaceEnough
	switch {
	case free < thresholds.Critical, was == DiskSpaceCritical && free < 2*thresholds.Critical:
		level = DiskSpaceCritical
	case free < thresholds.Low, was != DiskSpaceEnough && free < thresholds.Resume:
		level = DiskSpaceLow
	}

	s.SetBytes(free, total)
	s.Set(level)
	return level
}

// Set publishes the disk's current free space level.
func (s *Space) Set(l SpaceLevel) { s.level.Store(int32(l)) }

// SetBytes publishes the free and total bytes. It does not change the level.
func (s *Space) SetBytes(free, total uint64) {
	s.freeBytes.Store(free)
	s.totalBytes.Store(total)
	s.incomingSnapshots.unmeasuredBytes.Store(0)
	if s.pauseMeasurements.Load() < measurementsPerAppendWithoutRoom {
		s.pauseMeasurements.Add(1)
	}
	if s.IsWanted() {
		s.wantedMeasurementsLeft.Add(-1)
	}
}

// Bytes returns the disk's free and total bytes, as last passed to SetBytes. It returns 0, 0 for a
// nil Space.
func (s *Space) Bytes() (free, total uint64) {
	if s == nil {
		return 0, 0
	}
	return s.freeBytes.Load(), s.totalBytes.Load()
}

// Level returns the latest level, or DiskSpaceEnough for a nil Space.
func (s *Space) Level() SpaceLevel {
	if s == nil {
		return DiskSpaceEnough
	}
	return SpaceLevel(s.level.Load())
}

// isExhausted reports whether the remaining space must be kept for the store's own writes.
func (s *Space) isExhausted() bool {
	free, total := s.Bytes()
	return free < diskspace.ThresholdsFor(total).Critical/4
}

// ReclaimPriority returns the disk budget's priority for reads that lead to freeing space.
func (s *Space) ReclaimPriority() diskbudget.Priority {
	if s.IsScarce() {
		return diskbudget.Urgent
	}
	return diskbudget.Normal
}

// IsScarce reports whether the disk is so full that the node must free space eagerly.
func (s *Space) IsScarce() bool {
	free, total := s.Bytes()
	return s.Level() != DiskSpaceEnough || free < diskspace.ThresholdsFor(total).Background
}

// BeginSnapshotSend records that an outgoing snapshot has opened a view of the store. Deleted data
// stays on the disk until the matching call of EndSnapshotSend.
func (s *Space) BeginSnapshotSend() {
	if s != nil {
		s.snapshotsBeingSent.Add(1)
	}
}

// EndSnapshotSend records that an outgoing snapshot has closed its view of the store.
func (s *Space) EndSnapshotSend() {
	if s != nil {
		s.snapshotsBeingSent.Add(-1)
	}
}

// spaceWantedMeasurements is how long space counts as wanted after a snapshot was refused. A node
// measures its disk ten times per second.
const spaceWantedMeasurements = 100

// measurementsPerAppendWithoutRoom gives the journal time to free what such an append replaces.
const measurementsPerAppendWithoutRoom = 30

// allowAppendWithoutRoom limits how often the followers on a node, taken together, accept missed
// packs for which the disk has no room. A node also pauses after it starts. Otherwise one that
// keeps restarting would fill its disk before it ever collects garbage.
func (s *Space) allowAppendWithoutRoom() bool {
	return s.pauseMeasurements.CompareAndSwap(measurementsPerAppendWithoutRoom, 0)
}

// IsWanted implements engine.DiskSpace.
func (s *Space) IsWanted() bool { return s.wantedMeasurementsLeft.Load() > 0 }

// SetGarbageBytes implements engine.DiskSpace.
func (s *Space) SetGarbageBytes(bytes uint64) { s.garbageBytes.Store(bytes) }

// GarbageBytes returns the size of the deleted data that the journal has yet to free.
func (s *Space) GarbageBytes() uint64 {
	if s == nil {
		return 0
	}
	return s.garbageBytes.Load()
}

// BytesUntilNextLevel returns how many bytes can be written before the level gets worse, or before
// a critically full disk has no space left. Reserved space counts as used.
func (s *Space) BytesUntilNextLevel() uint64 {
	free, total := s.Bytes()
	free -= min(free, s.incomingSnapshots.totalBytes())
	thresholds := diskspace.ThresholdsFor(total)

	switch s.Level() {
	case DiskSpaceEnough:
		return free - min(free, thresholds.Low)
	case DiskSpaceLow:
		return free - min(free, thresholds.Critical)
	default:
		return free
	}
}

// CompactionRoom returns how much disk space compaction may use temporarily: all space above the
// background threshold, and a quarter of the rest that remains until the next level. ok is false if
// the disk has not been measured or is critically full.
func (s *Space) CompactionRoom() (bytes uint64, ok bool) {
	free, total := s.Bytes()
	if total == 0 || s.Level() == DiskSpaceCritical {
		return 0, false
	}

	untilNextLevel := s.BytesUntilNextLevel()
	thresholds := diskspace.ThresholdsFor(total)
	above := func(threshold uint64) uint64 { return min(untilNextLevel, free-min(free, threshold)) }

	// No space comes back until the outgoing snapshots end, so stop well before writes would.
	if s.snapshotsBeingSent.Load() > 0 {
		return above((thresholds.Background + thresholds.Resume) / 2), true
	}

	spare := above(thresholds.Background)
	return spare + (untilNextLevel-spare)/4, true
}
