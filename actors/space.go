package actors

import "sync/atomic"

// SpaceLevel classifies the free space on a node's disk.
type SpaceLevel int32

// Levels of free disk space, from most to least.
const (
	SpaceEnough SpaceLevel = iota
	// SpaceLow means that client appends are rejected. That reserves space for the operations that
	// free it: truncations, deletions and the store's background work.
	SpaceLow
	// SpaceShort means that the disk is nearly full, and the next large write may fail. Only small
	// appends from peers are accepted, and snapshots no longer delay truncation.
	SpaceShort
)

var spaceLevelNames = [...]string{"enough", "low", "short"}

func (l SpaceLevel) String() string { return spaceLevelNames[l] }

// Space holds the free space of the node's disk. The disk monitor writes it, and actors and
// services read it.
type Space struct {
	level       atomic.Int32
	free, total atomic.Uint64
}

// Set publishes the level.
func (s *Space) Set(l SpaceLevel) { s.level.Store(int32(l)) }

// SetBytes publishes the free and total bytes. They are for display only.
func (s *Space) SetBytes(free, total uint64) {
	s.free.Store(free)
	s.total.Store(total)
}

// Bytes returns the values from SetBytes, or 0, 0 for a nil Space.
func (s *Space) Bytes() (free, total uint64) {
	if s == nil {
		return 0, 0
	}
	return s.free.Load(), s.total.Load()
}

// Level returns the latest level, or SpaceEnough for a nil Space.
func (s *Space) Level() SpaceLevel {
	if s == nil {
		return SpaceEnough
	}
	return SpaceLevel(s.level.Load())
}
