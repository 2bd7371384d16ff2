// Package rollout decides when a rolling restart may proceed. [CatchUpTracker] reports whether a
// restarted node has caught up. [StopChecker] reports whether a node can stop without costing a
// Raft group its quorum.
//
// Both checks compare the replica statuses of all reachable nodes. A follower cannot determine its
// own lag, because Raft caps the commit index in a heartbeat at the entries that the follower has.
// Status queries do not wake quiesced (idle) Raft groups.
//
// Both checks skip a Raft group if waiting would not make it more available, for example because it
// has only one replica. Errors identify Raft groups only by ID, not by topic, because an
// unauthenticated health probe returns these errors.
package rollout
