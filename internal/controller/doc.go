// Package controller implements the cluster controller, the actor that decides where replicas and
// leaders belong. It drains nodes, replaces dead and corrupt replicas, applies replication factors,
// balances replicas (see package rebalance) and leaders, chooses the voters of the metadata group,
// creates the coordinator groups, purges deleted topics and finalizes upgrades.
//
// The Router of every node spawns a controller with [Props], and sends it a [ClusterTick] on each
// tick and a [NodeReportReceived] for each node report. Only the controller on the metadata leader
// acts. It periodically builds a plan (plan.go), proposes the plan's commands to the metadata
// group, and sends [LeaderTransferRequest] and [RaiseVersionRequest] to the Router. Work that it
// cannot do is published as health findings.
//
// The controller stores nothing: after a failover, the next one rebuilds its state from the
// metadata and from new reports. It runs in the simulator, so it reads no clock, starts no
// goroutine and does no I/O.
//
// Its configuration and findings are defined in package actors, because the public APIs of node
// and router expose them.
package controller
