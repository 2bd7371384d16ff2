// Package leadership decides which nodes lead the Raft groups. It is pure: it reads no clock and
// keeps no state.
//
// [Nodes.BestLeaders] is the one rule. It ranks a Raft group's nodes by their condition, then by the
// pin, and then by the topic's [Preference]. [Plan] moves each leader to one of the best nodes, and
// balances only among those. A demoted node and ElectLeaders apply the same rule, so they never
// undo a plan.
//
// Balancing searches for chains of transfers, because single transfers get stuck when the fullest
// and the emptiest node share no partition. Even counts per topic take precedence over traffic:
// counts are exact and known immediately, so noise never changes what that rule wants.
//
// # Why transfers stop
//
// Each transfer, or chain of transfers, lowers one of these sums and raises no earlier one:
//
//  1. The ranks of the leaders
//  2. The squared leader counts of each topic on each node
//  3. The squared traffic of each node
//  4. The squared counts of all leaders on each node
//
// A transfer for traffic leaves its topic as even as it was, if necessary by an exchange with another
// partition of the topic. It therefore gives the rule for topics nothing to undo. A transfer for the
// totals moves a partition that has no traffic, or passes the same test as a transfer for traffic.
//
// Traffic is measured, so the third sum is that of the true rates. Moving the rate a from one node in
// exchange for the rate b lowers it by 2(a-b)(A-B), where A and B are the rates that stay on the two
// nodes. Plan requires a > 1.2b and A > 1.2B of the measured rates. If each is within 9% of a constant
// true rate, both factors are truly positive, since 1.09/0.91 < 1.2. Such noise cannot cause a cycle.
package leadership
