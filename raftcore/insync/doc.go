// Package insync decides from the nodes' status responses whether a replica is in sync. The health
// report, can-stop, the web console, the catch-up probe and the graceful stop all use it.
//
// [Stop] counts the quorums that remain when nodes stop.
//
// The decision is the Raft leader's (raftcore.Progress.InSync), which arrives as its list of
// lagging nodes. This package adds what a leader cannot know while it has no entries to send: that
// a replica has stopped, or that its disk would not accept the next entry. The package does no I/O.
package insync
