// Package rebalancing checks the controller's automatic replica moves in the simulator (invariants
// 49 to 52). It also simulates an operator who interferes with those moves.
//
// The Checker has three inputs:
//
//   - At each tick of the metadata leader, it receives the same ControllerView of the cluster as
//     the controller.
//   - It compares each command that the controller proposes with the latest ControllerView. A check
//     at apply time would be inexact, because other commands can commit while the proposal is in
//     flight.
//   - From the committed commands, it derives whether rebalancing is on, and which partitions an
//     operator has pinned to their nodes.
//
// The package does not use the product's planning code (raftcore/rebalance and
// metadata.RackLayout). It finds possible improvements by trying every move. It reads no clock, and
// takes all randomness from the caller.
package rebalancing
