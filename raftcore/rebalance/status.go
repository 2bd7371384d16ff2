package rebalance

import "github.com/multiraftd/multiraftd/raftcore"

// Status is the controller's latest plan and its progress. It is immutable once published.
type Status struct {
	// WaitTicks is the time until automatic moves may start, if the nodes stay as they are.
	WaitTicks int
	// WaitingFor lists the nodes that have only just become unreachable. No move starts until they
	// are back or count as down.
	WaitingFor []raftcore.NodeID
	Running    []Move
	Planned    []Move // in the order in which they will start
	// CompletedMoves and CompletedBytes count the moves that this controller has completed since
	// the cluster was last balanced. They keep their values until the next move starts.
	CompletedMoves int
	CompletedBytes uint64
}
