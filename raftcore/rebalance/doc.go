// Package rebalance plans automatic replica moves. [Plan] is a pure function of a cluster's nodes
// and Raft groups; the controller decides when the moves start.
//
// Each move replaces one replica of a Raft group. A plan has three phases, in order of priority:
//
//  1. Rack moves spread out a Raft group that would lose its majority if one rack failed.
//  2. Disk moves take the largest replicas off a disk that is much fuller than another.
//  3. Count moves take replicas from the node that has the most to the node that has the fewest.
//
// # Why moves stop
//
// No phase undoes an earlier one. Disk and count moves never make a Raft group's spread over racks
// worse. A disk move never leaves its destination fuller than its source. A count move requires
// that the two nodes' replica counts differ by at least two. It also keeps its destination well
// below the usage at which disk moves start.
package rebalance
