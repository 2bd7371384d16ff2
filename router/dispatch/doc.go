// Package dispatch contains the Router actor, which routes messages to replicas, and Core, the
// deterministic part of a node that is built around it.
//
// The Router owns the table that maps each Raft group to its replica's mailbox. It spawns the
// stored replicas, creates and deletes replicas as the metadata orders (reconcile.go), and marks
// those that fail. It publishes the table copy-on-write, so services look up replicas without
// sending it a message. It never waits for Raft or the disk.
//
// The Router consists of components that share one routerState, which holds the local replicas and
// the cluster metadata:
//
//	replicaReconciler         creates and deletes replicas, and sends them their target membership
//	livenessTracker           tracks which nodes are alive, and their clocks
//	replicaThrottler          limits how many replicas are started or woken at a time
//	statusReporter            sends this node's status to the Controller
//	metadataFreshnessChecker  confirms that the local metadata is current
//	leaderAnnouncer           announces to all nodes which groups this node leads
//
// At every tick, nodes send each other a heartbeat with their wall clock time (liveness.go,
// clock.go). The Router asks the metadata leader whether this node has the latest topic settings,
// which partition leaders need, and the latest ACLs (metadata_query.go).
//
// Every node knows the leader of every group without asking, because thousands of clients look for
// leaders when a node dies. Status reports go only to the metadata leader and are too large to
// broadcast. So each node announces a new leadership to all others in a small message, and repeats
// its announcements in rotation because messages can be lost (leaders.go). Each peer has its own
// rotation, so a peer that fails or returns causes no repetition to the others.
//
// Announcements and the reports of unchanged leaders are repeated at full rate only after a
// possible loss (Config.MessageLosses). An idle node sends little more than its heartbeats.
//
// A message to a stopped actor becomes a dead letter and its request fails, so every request
// completes.
//
// The package starts no goroutine and uses neither the system clock nor gRPC, so that it can run in
// the simulator. Connections between peers belong to package transport, and membership decisions to
// the Controller.
package dispatch
