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
}
