// Package actors holds the actors of a node: Replica (one per group), LogWriter (one per disk) and
// Clock. The Controller is in internal/controller, and the Repairer in internal/repairer.
//
// A Replica owns one raftcore.Core and is its loop: the mailbox is the select. Messages are stepped as they
// come; when the mailbox has drained, one turn flushes what they asked for:
//
//	            +-------------------------- mailbox --------------------------+
//	Propose     |  Inbound, Unary   ReadEnd   Persisted   tick   drained      |
//	   |        +-------------------------------------------------------------+
//	   v                 | step at once, in order              | turn
//	wait for the turn    v                                     v
//	                  Core.Step            ticks, one merged proposal, one ReadIndex, then Effects:
//	                                         append    -> LogWriter -> answers to peers, Persisted to self
//	                                         messages  -> Sender (at once: replication overlaps the fsync)
//	                                         apply     -> machine, replies now -> LogWriter, unsynced
//
// # A replica of parts
//
// A replica does more for its group than one type can hold in a reader's head. So each concern is a part, a plain type in a
// file of its own, and all of them share the member: the group's log, its state machine, and who leads.
//
//	appends        proposals, and who waits for their commit          reads         the end of the log, by ReadIndex
//	applier        committed entries go to the state machine          readers       wait for the next record
//	disk           what the LogWriter has and has not ended           candidacy     when to stand for election
//	handover       leadership goes to another replica                 steering      the group goes to the members it should have
//	snapshotsOut   to members that are behind                         snapshotsIn   from the leader
//	retention      old records go                                     settings      which the topic has now
//	producers      those who have long been silent are forgotten      calls         the canonical RPCs of the Raft paper
//	coordination   of consumer groups, by the leader of a coordinator
//
// Whatever can be under way belongs to a part, and each part answers three questions (replica.go): time has passed; is something of
// yours under way; end, and answer everybody who waits. So nothing can be forgotten when a replica stops, or when its group
// goes quiet, which quiescence decides: a quiet group takes no ticks. Parts are no actors: a replica has one mailbox and one turn,
// and what happens in it happens at once. Where a part needs another, newReplica says so.
//
// traces and timings observe, and nothing decides by them.
//
// # What a leader has to know before it drops records
//
// How late it is: ReplicaConfig.Time tells it by the clocks of the group's voters, and appends wait for it too, since the
// log's clock never goes back. And the topic's settings: it asks for them, in each term, before the first truncation that
// drops records. Somebody who alters them does not wait until the leaders' nodes have heard of it, only until all leaders have
// been told to ask again: that is as safe, and goes on while one of them lags behind.
//
// The metadata group goes by its node's own clock. Its machine makes nothing of the time, and its first entries are what
// nodes find each other by.
//
// # The disk
//
// The disk is a peer (etcd/raft's AsyncStorageWrites): acknowledgements and votes wait in the responses of
// an append until the LogWriter has synced it. A reply travels with its request and is released by whoever
// makes it true. Every request ends. Answers with nothing to store wait only for what their own replica has stored before
// (disk.go).
//
// # Overload
//
// A node can have more to do than it gets done: thousands of elections at once, on processors that others use too. Late work
// then must not make more of it, or it would never catch up. So a replica does not stand for election while the log is more
// than an election timeout behind, what has nothing to store does not queue for it, and it takes all that waits in one commit,
// votes first (disk.go, backlog.go, logwriter.go). Votes are never too old to be taken: a candidate on a busy node waits
// for longer than its timeout, since its clock runs with its turns, and if all that is late were dropped, no election would
// ever end.
//
// The package does not open files or sockets, knows no gRPC and no transport, starts no goroutine and reads
// no clock: the Log, the Sender, the Clock and the actor system's dispatcher are given to it. The same
// messages in the same order give the same effects.
//
// A panic in a replica means a broken invariant: the router's supervisor stops that replica for good and
// the other groups go on. A failed LogWriter is the end of the process.
package actors
