package insync

import (
	"slices"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// Replica reports whether a replica is in sync: it is caught up, and its disk accepts entries. disk
// is the free space of the replica's node.
func Replica(leader, replica *multiraftv1.ReplicaStatus, disk multiraftv1.DiskSpace) bool {
	return CaughtUp(leader, replica) && !replica.GetStalled() && disk != multiraftv1.DiskSpace_DISK_SPACE_SHORT
}

// CaughtUp reports whether a replica runs and has its leader's log. replica is nil if the replica
// does not run, and leader is nil if there is no leader.
func CaughtUp(leader, replica *multiraftv1.ReplicaStatus) bool {
	runs := replica != nil && replica.GetFailure() == ""
	return runs && !isLagging(leader, replica) && !NeedsSnapshot(leader, replica)
}

// NeedsSnapshot reports whether the leader has discarded entries that a running replica lacks.
func NeedsSnapshot(leader, replica *multiraftv1.ReplicaStatus) bool {
	// The two statuses are from different moments, so under load their indexes alone can mislead.
	return replica.GetLastIndex()+1 < leader.GetFirstIndex() && isLagging(leader, replica)
}

// BothLackSpace reports whether a running voter may stand in for a stopping one without being in
// sync, given their disks. The stopping voter accepts no appends anyway, and waiting frees no space
// on the other. Without this exception, neither node could be restarted with a larger disk.
//
// Coordinators and the metadata catch up on a low disk, so waiting does help them there.
func BothLackSpace(stopping, other multiraftv1.DiskSpace, isPartition bool) bool {
	const low, critical = multiraftv1.DiskSpace_DISK_SPACE_LOW, multiraftv1.DiskSpace_DISK_SPACE_SHORT

	return stopping == critical && (other == low && isPartition || other == critical)
}

func isLagging(leader, replica *multiraftv1.ReplicaStatus) bool {
	return slices.Contains(leader.GetLagging(), replica.GetNodeId())
}
