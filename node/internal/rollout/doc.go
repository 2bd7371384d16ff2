// Package rollout decides when a rolling restart may proceed. [CatchUpTracker] reports whether a
// restarted node has caught up. [StopChecker] reports whether a node can stop without costing a
// Raft group its quorum. [ReplacementTracker] reports from the cluster metadata whether the
// replicas that a new node replaces have been rebuilt.
//
// The first two checks query the replica statuses of all reachable nodes, because a follower cannot
// determine its own lag. The commit index in a Raft heartbeat never exceeds the follower's own log.
// The queries do not wake quiesced (idle) Raft groups. They skip a Raft group that would gain
// nothing from a delay, such as one with a single replica.
//
// Errors identify Raft groups only by ID, not by topic, because an unauthenticated health probe
// returns these errors.
package rollout
