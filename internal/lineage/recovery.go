package lineage

// IDsSkippedByRecovery is how far a recovery advances each of four ID counters: those for topics,
// Raft groups, producers and replica moves. It is part of the stored format, and is the same in all
// releases.
const IDsSkippedByRecovery = 1 << 20

// MaxRecoveriesBefore returns an upper bound on the number of recoveries that the cluster's metadata had applied
// when it allocated id. The bound is exact unless the cluster has allocated over IDsSkippedByRecovery IDs of that kind.
func MaxRecoveriesBefore(id uint64) uint64 { return id / IDsSkippedByRecovery }
