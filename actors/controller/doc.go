// Package controller implements the cluster controller, the actor that decides which nodes host
// replicas and leaders. The controller:
//
//   - drains nodes, and replaces dead and corrupt replicas
//   - empties and removes a node whose peer address another node has taken over
//   - applies replication factors
//   - balances replicas and leaders (see packages rebalance and leadership)
//   - chooses the voters of the metadata Raft group
//   - creates the Raft groups that coordinate consumer groups
//   - purges deleted topics and finalizes upgrades
//
// On every node, the Router (the actor that routes the node's messages) spawns a controller with
// [Props]. The Router sends it a [ClusterTick] on each tick, and a [NodeReportReceived] for each
// status report from a node. Only the controller on the leader of the metadata Raft group acts. It
// periodically builds a plan (plan.go), proposes the plan's commands to that Raft group, and sends
// [LeaderTransferRequest] and [UpgradeClusterVersionRequest] to the Router. Problems that it cannot
// fix become findings (warnings) in the cluster health report.
//
// A replica moves only to a node on which it fits (see package diskspace). The controller reserves
// the space of every move (space.go), including an operator's move ([SpaceRequest]).
//
// The controller demotes a node whose network is slow (slow_nodes.go). It goes by round-trip times
// and TCP retransmissions, because replica lag would blame a slow leader's healthy followers. It
// compares a node's busy links and traffic with those of the others, because any node is slow at
// the limit of its network card. The demoted node transfers its leaderships itself, because it may
// have no link to the controller.
//
// The controller stores nothing on disk. After a failover, the new controller rebuilds its state
// from the metadata and from new status reports. The controller also runs in the deterministic
// simulator, so it reads no clock, starts no goroutine and does no I/O.
//
// The types for its configuration and findings are in package actors, because the public APIs of
// packages node and router expose them.
//
// This package is not a public API, and can change in any release.
package controller
