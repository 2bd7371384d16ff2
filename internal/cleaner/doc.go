// Package cleaner implements the actor that compacts the partitions which a node leads.
//
// A leader sends an actors.CompactionJob when its partition may need a pass. The cleaner runs one
// pass at a time, so a node needs only one key map. It does all reading and filtering outside the
// replica's actor, and passes each resulting command to the replica to propose. The rules of
// compaction are in raftcore/compaction.
//
// Like the replicas, the cleaner starts no goroutine and reads no clock, so the simulator runs it.
package cleaner
