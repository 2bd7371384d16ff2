package rebalance

import "github.com/multiraftd/multiraftd/raftcore"

// Status is the controller's latest rebalancing plan and its progress. It is immutable once
// published.
type Status struct {
	// WaitTicks is the number of ticks until automatic moves may start, provided that the set of
	// running nodes does not change.
	WaitTicks int
	// WaitingFor lists the nodes that have only just become unreachable. No move starts until each
	// is reachable again or has been unreachable long enough to count as down.
	WaitingFor []raftcore.NodeID
	Running    []Move
	Planned    []Move // in the order in which they will start
	// Suggested lists the topic moves of a cluster whose operator has not allowed them yet.
	Suggested []Move
	// CompletedMoves and CompletedBytes report the progress of the current rebalancing: the number
	// and total size of the moves that this controller has completed. Once the cluster is balanced,
	// they keep their values until the next move starts.
	CompletedMoves int
	CompletedBytes uint64

	// LeaderTraffic is sorted by node. It is empty until every partition has been measured.
	LeaderTraffic []LeaderTraffic
	// Transfers lists the next leadership transfers that would even out that traffic. They start in
	// TransferWaitTicks, if rebalancing is on.
	Transfers         []Transfer
	TransferWaitTicks int
}

// LeaderTraffic is the lasting traffic of the partitions that a node leads.
type LeaderTraffic struct {
	Node           raftcore.NodeID
	BytesPerSecond uint64
}

// Transfer is a planned leadership transfer of a partition with the given traffic.
type Transfer struct {
	Group          raftcore.GroupID
	From, To       raftcore.NodeID
	BytesPerSecond uint64
}
