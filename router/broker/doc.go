// Package broker is the protocol-neutral core of a node: it appends and fetches records and runs
// the admin operations. Packages grpcapi and kafka are adapters that decode a request, call the
// broker and map its error. The broker imports neither of them, nor gRPC.
//
// A [Broker] groups its operations by concern:
//
//	Appender             the write path: disk space, validation, quota and in-flight limits
//	Reader               the fetch path: committed batches from the store, and streaming reads
//	ProducerIDAllocator  producer IDs
//	TopicAdmin           create, alter, describe, list, delete and undelete topics; block auto-creation
//	PlacementAdmin       partition moves and leadership transfers
//	NodeAdmin            register, join, drain and remove nodes; finalize upgrades
//	StatusReporter       node and cluster status, health
//	ConsumerGroups       consumer groups, their offsets and their lag
//	TransactionAdmin     list, describe and abort transactions
//	Mirrors              topics that follow another cluster
//	Queues, QueueAdmin   the deliveries and the definitions of share groups
//	AccessAdmin          users, ACLs and quotas
//	LocalTransactions    the transaction coordinators that this node leads
//
// [Local] presents the same operations to Kafka, whose clients find partition leaders themselves.
// Requests and results are the multiraft.v1 protobuf messages, used as plain data, because other
// types would only copy them. Flow control, health checks and consumer lag are in subpackages.
//
// # Layout
//
// This package implements appends and fetches. The other operations are in its subpackages:
//
//	admin           topics, nodes, placement, users and ACLs
//	consumergroups  consumer groups
//	transactions    transactions and producer IDs
//	queues          queues (share groups)
//	mirrors         mirrored topics
//	inspect         node and cluster status
//
// All operations build on subpackage request, which finds the leader, calls local replicas and
// converts errors for clients.
//
// # Callers' duties
//
// An adapter authenticates the client and puts it in the context with access.ContextWithCaller. The
// adapter also checks the ACLs, because the required permissions depend on the protocol. The
// exceptions are streams, where the broker checks each item and each read.
//
// Before it calls Appender or Reader, the adapter must register the request with
// Broker.CallTracker. The other operations register their requests themselves.
//
// A client must declare that it accepts gaps in the offsets, and otherwise gets OFFSET_GAP. The
// error is not OFFSET_OUT_OF_RANGE, because such clients attribute that to retention and skip
// ahead.
//
// # Errors
//
// A failed operation returns a reason.Error. request.ClassifyError is the only place that classifies
// the errors of replicas, the store and the metadata state machine.
//
// Every request ends with success, a definite error, or OUTCOME_UNKNOWN. A replica completes every
// request that it receives, but a panic can leave requests in its mailbox. A periodic sweep
// therefore fails the proposals of a failed replica, and any proposal that is 30 s old. Reads check
// the replica's status while they wait. All other calls have the client's deadline, or 30 s.
//
// A definite error means that the request had no effect. To keep that true, send a write with
// request.CallReplica or Proposer.Propose, which let package outcome classify its error.
// request.RunAtLeader also reports an unknown outcome for any error that follows a successful
// write.
//
// # Forwarding
//
// A request that another node must serve goes to that node through request.RemoteCaller, over at
// most two hops. Its request.Origin travels in its context. Appends and fetches through Local are
// never forwarded.
package broker
