// Package rebalancing checks the controller's automatic replica moves in the simulator (invariants
// 49 to 52), and acts as the operator who interferes with them.
//
// The Checker has three inputs:
//
//   - At each tick of the metadata leader, it receives the View that the controller receives too.
//   - It compares each command that the controller proposes with the latest View. A check at apply
//     time would be inexact, because other commands can commit while the proposal is in flight.
//   - From the committed commands, it derives which partitions are pinned and whether rebalancing
//     is on.
//
// The package does not use raftcore/rebalance or metadata.RackLayout. It finds possible improvements
// by trying every move. It reads no clock, and takes all randomness from the caller.
package rebalancing
