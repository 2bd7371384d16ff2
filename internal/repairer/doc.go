// Package repairer implements the actor that repairs corrupt Raft log entries in place, with
// intact copies from other nodes.
//
// The Router spawns one Repairer per node with [Props], on first use. It sends the Repairer a
// [RepairRequest] for each corrupt entry, the entry requests and responses of peers, and the node's
// ticks. The Repairer responds with an actors.RepairStatus for each affected group.
//
// The package does not replace replicas: the controller does that when a repair stalls. It runs in
// the simulator, so it reads no clock and starts no goroutine.
package repairer
