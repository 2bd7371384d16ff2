package diskspace

import "math"

const (
	// entryOverheadBytes allows for the header, the key and the index records of one Raft entry.
	entryOverheadBytes = 128
	// A replica is small if its size is at most the Low threshold divided by one of these values.
	// The limit for partitions is lower, because a node may receive thousands of them.
	smallCoordinatorDivisor = 16
	smallPartitionDivisor   = 1024
)

// ReplicaBytes estimates the disk space that a new copy of a replica needs. deadBytes is the size
// of the deleted records that a snapshot still carries. The indexes are those of the Raft log.
func ReplicaBytes(recordBytes, deadBytes int64, firstIndex, lastIndex uint64) uint64 {
	entries := lastIndex + 1 - min(firstIndex, lastIndex+1)

	return add(uint64(max(0, recordBytes))+uint64(max(0, deadBytes)), entries*entryOverheadBytes)
}

// Shortfall applies [Disk.Shortfall] to the data of any kind of Raft group. It uses the limits of a
// coordinator, so that a node accepts every replica that the controller may place on it.
func Shortfall(freeBytes, totalBytes, neededBytes uint64) uint64 {
	disk := Disk{FreeBytes: freeBytes, TotalBytes: totalBytes}

	return disk.Shortfall(Replica{Bytes: neededBytes, IsCoordinator: true})
}

// Replica describes a replica for placement.
type Replica struct {
	Bytes         uint64 // see ReplicaBytes
	IsCoordinator bool
}

// Disk describes a node's disk for placement. The zero value is a disk of unknown size.
type Disk struct {
	FreeBytes, TotalBytes uint64
	// ReservedBytes is the part of FreeBytes that is promised to replicas which are moving there.
	ReservedBytes uint64
}

// Shortfall is the placement rule. It returns how many more bytes must be free before r can be
// added to the disk. It returns 0 if r fits, or if the size of the disk is unknown.
//
// A replica must leave the reserved bytes and the Background threshold free. A small replica only
// has to stay clear of Low, because it restores fault tolerance at almost no cost.
func (d Disk) Shortfall(r Replica) uint64 {
	if d.TotalBytes == 0 {
		return 0
	}

	thresholds := ThresholdsFor(d.TotalBytes)
	remaining := thresholds.Background
	if r.Bytes <= thresholds.Low/smallPartitionDivisor ||
		r.IsCoordinator && r.Bytes <= thresholds.Low/smallCoordinatorDivisor {
		remaining = (thresholds.Low + thresholds.Resume) / 2
	}

	required := add(add(r.Bytes, d.ReservedBytes), remaining)

	return required - min(required, d.FreeBytes)
}

// IsScarce reports whether the disk is below Background once the reserved bytes have arrived.
func (d Disk) IsScarce() bool {
	return d.TotalBytes > 0 && d.FreeBytes < add(d.ReservedBytes, ThresholdsFor(d.TotalBytes).Background)
}

// add returns a+b, or the largest value if the sum overflows. Sizes come from other nodes.
func add(a, b uint64) uint64 {
	return a + min(b, math.MaxUint64-a)
}
