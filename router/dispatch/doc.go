// Package dispatch is the Router actor, which brings messages to replicas, and Core, the deterministic part of a node around it.
//
// The Router owns the table group -> mailbox: it spawns the replicas that are stored here, gives birth
// to those that metadata places here, deletes those that metadata order deleted (reconcile.go), marks those that
// fail, and publishes the table copy-on-write, so that services look things up without asking it. It never waits
// for Raft or the disk.
//
// It is made of parts over one roster, the replicas that are here and what metadata say (which of them lead or have failed: census.go):
//
//	births    replicas are made, aimed at their group's members, and deleted
//	hearing   who is there: other nodes, their clocks, and what falls silent
//	pace      ticks and news go to many replicas some at a time
//	reports   the Controller hears of this node
//	inquiry   whether the metadata here are the latest
//	leading   all nodes hear which groups this one leads
//
// Nodes tell each other at every tick that they are there, and what their clocks show: liveness.go, clock.go. The Router asks
// the metadata group whether this node has the latest settings of topics, for replicas that lead, and the latest rules: settings.go.
//
// Who leads a group is known on every node without asking, since clients that look for leaders come by the thousand when a node has
// died. Reports tell it to the leader of the metadata group alone, and are too long for everybody. So each node says it to all others
// itself, in one small message when its leadership begins, and again in turn, since messages get lost: leaders.go.
//
// A message to an actor that is gone comes back as a dead letter and is refused: every request ends.
//
// The package starts no goroutine, knows no clock and no gRPC: it runs in the simulator. It does not know connections between
// peers (transport), and does not decide about membership (the Controller in actors does).
package dispatch
