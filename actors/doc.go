// Package actors implements the actors that run a node's Raft groups: Replica (one per group),
// LogWriter and Responder (one each per disk) and the clock actor. The Controller is in
// actors/controller, the Repairer in actors/repairer, and the cleaner in actors/cleaner.
//
// A Replica owns one raftcore.Core and is its event loop. It steps Raft messages as they arrive and
// queues proposals and reads. When its mailbox is empty, it runs one loop iteration (loop.go),
// which flushes all of that work as a batch:
//
//	InboundMessages, WriteCompleted -> Core.Step, in arrival order
//	Propose, ReadEndOffset          -> queued until the iteration
//	mailboxDrained                  -> ticks, one merged proposal, one ReadIndex, then Effects:
//	    append    -> LogWriter -> fsync -> Responder: responses to peers, WriteCompleted to self
//	    messages  -> Sender, immediately, so that replication overlaps the fsync
//	    apply     -> state machine, replies to clients -> LogWriter, without fsync
//
// # Components of a replica
//
// Each concern of a replica is a plain type in its own file. Every replica has the following ones.
// They embed sharedState, which holds the group's log, state machine and leadership.
//
//	proposer                  batches proposals and completes them on commit
//	applier                   applies committed entries and truncates the Raft log
//	applyLoader               reads uncached entries for the applier in the background
//	catchUpSender             reads uncached entries for lagging followers in the background
//	readIndexQueue            serves linearizable reads with ReadIndex
//	readWaiters               holds long polls that wait for the next record
//	diskWriteTracker          submits writes to the LogWriter and detects disk stalls
//	followerLagTracker        decides whether a follower is in sync and may serve consumers
//	replicationFilter         drops heartbeats and commit updates that a follower does not need
//	commitRequester           asks the leader for commit updates while a follower has readers
//	campaigner                starts elections before the election timeout
//	leaderTransfer            transfers leadership to another replica
//	membershipChanger         changes the membership to match the cluster metadata
//	outgoingSnapshots         sends snapshots to lagging followers
//	snapshotReceiver          receives a snapshot from the leader
//	raftRPCQueue              queues the unary RPCs of the Raft paper
//
// The other components depend on the kind of Raft group, which the replica selects when it opens
// its state machine (kind.go). They reach the replica only through the host interface. The metadata
// group has none. A partition has these (partition.go):
//
//	retentionEnforcer         proposes the deletion of old records
//	compactionScheduler       requests compaction passes and proposes their commands
//	offloader                 uploads old records to the bucket and proposes their offload
//	retentionSettingsChecker  confirms that the topic's retention settings are current
//	producerExpiry            proposes the expiry of idle producers' state
//	transactionLeader         admits transactional writes
//	shareLeader               locks and acknowledges the records of share groups
//
// A coordinator has these (coordinator.go):
//
//	groupCoordinator          serves consumer groups, on the Raft leader
//	transactionCoordinator    coordinates transactions, and has a transactionLeader for offsets
//
// All work in progress belongs to a type that implements replicaComponent (components.go). No
// request can therefore be overlooked when a replica stops, or when an idle group is quiesced and
// stops ticking (quiescence.go). Components are not actors: they share the replica's mailbox and
// run synchronously. newReplica wires up their dependencies.
//
// A message whose sender waits for a reply implements [Request], which defines how it is served,
// how it fails, and whether it wakes a quiesced replica.
//
// The traces and replicaMetrics types only observe, and never affect behavior. With a [Watch], a
// consumer waits for a change without waking an idle replica.
//
// The components stay in this package, because a split would export about 70 private names, and
// would separate steps whose order is the safety argument.
//
// # Retention safety
//
// A leader needs two things before it deletes records. The first is the time, which
// ReplicaConfig.Time derives from the clocks of the group's voters. Appends wait for it too,
// because log timestamps never go back. The second is the topic's current settings, which the
// leader requests in each term before the first truncation that deletes records. A request that
// alters a topic waits only until every leader has been instructed to request them again, and not
// until their nodes have applied the change. That is equally safe, and completes even if a node
// lags.
//
// The metadata group uses its node's own clock. Its state machine ignores timestamps, and nodes
// need its first entries to find each other.
//
// # Disk writes
//
// The disk is treated as a peer (etcd/raft's AsyncStorageWrites). Acknowledgments and votes travel
// with their write, and the Responder sends them after the fsync. In general, a request carries its
// reply, the code that fulfills the request sends the reply, and every request gets a result. A
// response that needs no write waits only for its own replica's earlier writes
// (fsync_barrier.go). A WriteCompleted that nothing waits for does not wake the replica
// (write_completion.go).
//
// # Overload
//
// A node can fall behind, for example with thousands of concurrent elections on shared CPUs. Late
// work must not create more work, or the node would never catch up. Therefore (campaign.go,
// disk.go, backlog.go, logwriter.go):
//
//   - Raft's clock advances by at most one tick per loop iteration, and more slowly still while
//     many of the node's replicas run late.
//   - A replica does not campaign while log writes lag by more than an election timeout.
//   - Responses that need no write bypass the LogWriter's queue.
//   - The LogWriter commits all queued writes in one batch, votes first.
//
// Votes are never dropped for being late. A candidate on a busy node waits longer than its timeout,
// because its ticks only advance with its loop iterations. If late votes were dropped, no election
// would ever finish.
//
// # Determinism and failures
//
// The package opens no files or sockets, does not import gRPC or the transport, starts no goroutine
// and reads no clock. The Log, Sender, Clock and dispatcher are injected, so the same messages in
// the same order produce the same effects.
//
// A panic in a replica means that an invariant is broken. The router's supervisor stops that
// replica without restarting it, and other groups continue. A LogWriter failure ends the process.
package actors
