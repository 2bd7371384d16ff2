// Package leadership decides which nodes lead the Raft groups. It is pure: it reads no clock and
// keeps no state.
//
// [Nodes.BestLeaders] is the one rule. It ranks a Raft group's nodes by their condition, then by the
// pin, and then by the topic's [Preference]. [Plan] moves each leader to one of the best nodes, and
// balances only among those. A demoted node and ElectLeaders apply the same rule, so they never
// undo a plan.
//
// # Why transfers stop
//
// Each transfer, or chain of transfers, lowers one of these sums and raises no earlier one:
//
//  1. The ranks of the leaders
//  2. The squared leader counts of each topic on each node
//  3. The squared counts of busy leaders on each node
//  4. The squared counts of all leaders on each node
package leadership
