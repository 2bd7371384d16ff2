// Package rollout decides when a rolling restart may proceed. [CatchUp] reports whether a node that
// has started has caught up, and [Stop] whether a node can stop without costing a Raft group
// its quorum.
//
// Both compare the replica statuses of all reachable nodes, because a follower cannot tell how far
// it lags: Raft caps the commit index in a heartbeat at the entries that the follower has. Status
// queries do not wake quiesced Raft groups.
//
// Neither check waits for a Raft group that waiting cannot help, such as a group with one replica.
// Errors identify Raft groups only by ID, because an unauthenticated probe returns them.
package rollout
