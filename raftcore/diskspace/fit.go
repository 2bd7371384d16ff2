package diskspace

import (
	"fmt"
	"math"
)

const (
	// entryOverheadBytes allows for the header, the key and the index records of one Raft entry.
	entryOverheadBytes = 128
	// A replica is small if it takes at most this fraction of the Low threshold.
	smallReplicaDivisor = 64
)

// ReplicaBytes estimates the disk space that a new copy of a replica needs. deadBytes is the size
// of the deleted records that a snapshot still carries. The indexes are those of the Raft log.
func ReplicaBytes(recordBytes, deadBytes int64, firstIndex, lastIndex uint64) uint64 {
	entries := lastIndex + 1 - min(firstIndex, lastIndex+1)

	return add(uint64(max(0, recordBytes))+uint64(max(0, deadBytes)), entries*entryOverheadBytes)
}

// Shortfall is the placement rule. It returns how many more bytes must be free before a replica of
// neededBytes can be added to a disk. It returns 0 if the replica fits, or if totalBytes is 0, which
// means that the size of the disk is unknown.
//
// A replica must leave the Background threshold free. A small replica, such as a coordinator's,
// only has to stay clear of Low: it restores fault tolerance at almost no cost.
func Shortfall(freeBytes, totalBytes, neededBytes uint64) uint64 {
	return Disk{FreeBytes: freeBytes, TotalBytes: totalBytes}.Shortfall(neededBytes)
}

// Disk describes a node's disk for placement. The zero value is a disk of unknown size.
type Disk struct {
	FreeBytes, TotalBytes uint64
	// ReservedBytes is the part of FreeBytes that is promised to replicas which are moving there.
	ReservedBytes uint64
}

// Shortfall is like the function [Shortfall], but also leaves the reserved bytes free.
func (d Disk) Shortfall(neededBytes uint64) uint64 {
	if d.TotalBytes == 0 {
		return 0
	}

	thresholds := ThresholdsFor(d.TotalBytes)
	remaining := thresholds.Background
	if neededBytes <= thresholds.Low/smallReplicaDivisor {
		remaining = (thresholds.Low + thresholds.Resume) / 2
	}

	required := add(add(neededBytes, d.ReservedBytes), remaining)

	return required - min(required, d.FreeBytes)
}

// add returns a+b, or the largest value if the sum overflows. Sizes come from other nodes.
func add(a, b uint64) uint64 {
	return a + min(b, math.MaxUint64-a)
}

// FormatBytes formats a size for a message. It rounds up, so that freeing the printed amount of
// missing space is enough.
func FormatBytes(bytes uint64) string {
	units := []string{"bytes", "KiB", "MiB", "GiB"}
	for bytes >= 10<<10 && len(units) > 1 {
		bytes = (bytes-1)>>10 + 1
		units = units[1:]
	}

	return fmt.Sprintf("%d %s", bytes, units[0])
}
