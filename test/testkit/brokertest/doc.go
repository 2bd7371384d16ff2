// Package brokertest runs a broker without a cluster, for the tests of its admin, queue and mirror
// operations.
//
// The broker is on node 1, which leads every Raft group. Other nodes are registered, but unreachable.
// Metadata commands go directly to the real metadata state machine. Partitions are empty, and take no
// proposals. There are no actors, no Raft and no network.
package brokertest
