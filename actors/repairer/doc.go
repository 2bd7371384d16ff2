// Package repairer implements the actor that repairs corrupt Raft log entries in place, with intact
// copies from other nodes.
//
// The Router (the actor that routes a node's messages) spawns one repairer per node with [Props],
// on first use. The Router sends the repairer a [RepairRequest] for each corrupt entry. It also
// forwards clock ticks, and the messages with which peers request and return entries. The repairer
// responds with an actors.RepairStatus for each affected Raft group.
//
// A repair needs no leader or quorum, only an intact copy on some running node. It checks that copy
// against the length and checksum that this node stored for the entry. A sealed file holds those for
// its own entries, so a lost sealed file cannot be repaired in place.
//
// The package does not replace replicas: the controller does that when a repair stalls. The
// repairer also runs in the deterministic simulator, so it reads no clock and starts no goroutine.
//
// This package is not a public API, and can change in any release.
package repairer
