// Package lineage detects that a node's data directory has been replaced by an older copy.
//
// Each time a node starts, it increments its start number and generates a random start ID. It sends
// this ID and the IDs of its earlier startups to its peers. A peer that remembers one startup can
// therefore check that the node's history still includes it. A restored or cloned data directory
// has only the IDs from before the copy was made. Its later startups get different IDs, however
// often it is started.
//
// A restored copy cannot be detected if the original was not restarted after the copy was made,
// because both then have the same IDs. In that case, the rollback is noticed only when a replica
// turns out to lack log entries (raftcore.ErrReplicaQuarantined).
//
// The package also defines how disaster recoveries affect the IDs that a cluster allocates.
package lineage
