package actors

import (
	"sync"
	"sync/atomic"

	"github.com/multiraftd/multiraftd/raftcore/diskspace"
)

// snapshotReservations counts the disk space that a node has promised to incoming snapshots, and to
// the packs of followers that catch up.
type snapshotReservations struct {
	mu             sync.Mutex
	unwrittenBytes uint64
	// unmeasuredBytes is the size of the chunks that were stored after the disk was last measured.
	unmeasuredBytes atomic.Uint64
}

// totalBytes returns the promised space that the last measurement of the disk still shows as free.
func (all *snapshotReservations) totalBytes() uint64 {
	all.mu.Lock()
	defer all.mu.Unlock()

	return all.unwrittenBytes + all.unmeasuredBytes.Load()
}

// snapshotReservation is the disk space that one incoming snapshot may still use. A nil reservation
// belongs to a snapshot or a disk of unknown size.
type snapshotReservation struct {
	space          *Space
	unwrittenBytes uint64
	floorBytes     uint64 // see diskspace.Snapshot.Floor
}

// reserveForSnapshot reserves space for a snapshot, or returns nil if the snapshot does not fit. It
// also returns the state of the disk on which it based the decision.
func (s *Space) reserveForSnapshot(snapshot diskspace.Snapshot) (*snapshotReservation, diskspace.Disk) {
	all := &s.incomingSnapshots
	all.mu.Lock()
	defer all.mu.Unlock()

	disk := diskspace.Disk{ReservedBytes: all.unwrittenBytes + all.unmeasuredBytes.Load()}
	disk.FreeBytes, disk.TotalBytes = s.Bytes()
	if snapshot.Shortfall(disk) > 0 {
		return nil, disk
	}

	missingBytes := snapshot.Bytes - min(snapshot.Bytes, snapshot.KeptBytes)
	all.unwrittenBytes += missingBytes
	return &snapshotReservation{s, missingBytes, snapshot.Floor(disk.TotalBytes)}, disk
}

// shortfall returns 0 if the next chunk fits. If other writes have used up the reserved space, it
// returns how many bytes are missing for the rest of the snapshot.
func (r *snapshotReservation) shortfall(chunkBytes uint64) uint64 {
	free, _ := r.space.Bytes()
	if chunkBytes == 0 || free >= r.floorBytes+chunkBytes {
		return 0
	}

	return r.floorBytes + max(chunkBytes, r.unwrittenBytes) - free
}

// recordStored shrinks the reservation by a chunk that is now on the disk.
func (r *snapshotReservation) recordStored(chunkBytes uint64) {
	if r != nil {
		r.space.incomingSnapshots.unmeasuredBytes.Add(chunkBytes)
		r.shrink(min(chunkBytes, r.unwrittenBytes))
	}
}

// release gives up the rest of the reservation. It may be called more than once.
func (r *snapshotReservation) release() {
	if r != nil {
		r.shrink(r.unwrittenBytes)
	}
}

func (r *snapshotReservation) grow(bytes uint64) {
	all := &r.space.incomingSnapshots
	all.mu.Lock()
	defer all.mu.Unlock()

	all.unwrittenBytes += bytes
	r.unwrittenBytes += bytes
}

func (r *snapshotReservation) shrink(bytes uint64) {
	all := &r.space.incomingSnapshots
	all.mu.Lock()
	defer all.mu.Unlock()

	all.unwrittenBytes -= bytes
	r.unwrittenBytes -= bytes
}
