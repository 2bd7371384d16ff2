package trace

// Name pairs the name of a span or attribute with its description.
type Name struct{ Name, Means string }

// Span names. The Spans table below describes each span.
const (
	SpanClientAppend = "append"
	SpanAppend       = "append receive"
	SpanForward      = "append forward"
	SpanDispatch     = "router dispatch"
	SpanMailbox      = "mailbox wait"
	SpanPropose      = "propose"
	SpanReplicate    = "replicate"
	SpanSend         = "send"
	SpanReceive      = "receive"
	SpanWrite        = "log write"
	SpanFsync        = "fsync"
	SpanAnswer       = "answer"
	SpanCommit       = "commit"
	SpanApply        = "apply"
	SpanReply        = "reply"
	SpanElection     = "election"
	SpanVote         = "vote"
	SpanMembership   = "membership change"
	SpanMove         = "move"
	SpanSnapshot     = "snapshot"
	SpanSnapshotIn   = "snapshot receive"
	SpanInstall      = "snapshot install"
	SpanTransfer     = "leadership transfer"
	SpanFetch        = "fetch"
	SpanConsume      = "consume"

	SpanClientTransaction     = "transaction"
	SpanTransactionCoordinate = "transaction coordinate"
	SpanTransactionAdd        = "transaction add"
	SpanTransactionBegin      = "transaction begin"
	SpanTransactionWrite      = "transaction write"
	SpanTransactionDecision   = "transaction decision"
	SpanTransactionEnd        = "transaction end"
)

// Attribute names. The Attributes table below describes each attribute. Names without the
// "multiraft." prefix are OpenTelemetry semantic conventions.
const (
	AttrNode               = "multiraft.node"
	AttrGroup              = "multiraft.group"
	AttrTerm               = "multiraft.term"
	AttrIndex              = "multiraft.index"
	AttrOffset             = "multiraft.offset"
	AttrFsynced            = "multiraft.fsynced_replicas"
	AttrDuplicate          = "multiraft.duplicate"
	AttrMerged             = "multiraft.appends_merged"
	AttrTo                 = "multiraft.to_node"
	AttrFrom               = "multiraft.from_node"
	AttrQuorum             = "multiraft.quorum"
	AttrSharedWrites       = "multiraft.fsync.writes"
	AttrSharedAppends      = "multiraft.fsync.appends"
	AttrTarget             = "multiraft.target"
	AttrChange             = "multiraft.change"
	AttrResult             = "multiraft.result"
	AttrPreVote            = "multiraft.pre_vote"
	AttrSnapshot           = "multiraft.snapshot"
	AttrChunks             = "multiraft.snapshot.chunks"
	AttrTransactionalID    = "multiraft.transactional_id"
	AttrMessagingSystem    = "messaging.system"
	AttrMessagingOperation = "messaging.operation.name"
	AttrMessagingType      = "messaging.operation.type"
	AttrDestination        = "messaging.destination.name"
	AttrPartition          = "messaging.destination.partition.id"
	AttrBatchCount         = "messaging.batch.message_count"
	AttrBodyBytes          = "messaging.message.body.size"
	AttrRPCSystem          = "rpc.system"
	AttrRPCService         = "rpc.service"
	AttrRPCMethod          = "rpc.method"
	AttrConsumerGroup      = "messaging.consumer.group.name"
	AttrMember             = "multiraft.consumer.member"
	AttrClient             = "messaging.client.id"
	AttrClientAddress      = "client.address"
)

// Spans describes every span. The list in docs/monitoring.md must match it.
var Spans = []Name{
	{SpanClientAppend,
		"The client's span for one record batch, from the first send to the acknowledgment, including retries."},
	{SpanAppend,
		"A node's handling of one record batch, from the batch's arrival until the node writes the " +
			"response to the client."},
	{SpanForward, "The round trip of a batch that a node forwards to the partition leader."},
	{SpanDispatch,
		"Time that a node takes to route a received record batch to the input queue (mailbox) of its local " +
			"partition replica."},
	{SpanMailbox, "Time that an append or a Raft message waits in a replica's mailbox (input queue)."},
	{SpanPropose,
		"Time that the leader takes to merge appends into one Raft entry and queue the entry for replication and " +
			"for writing to disk."},
	{SpanReplicate,
		"Replication of a Raft entry to one follower, from the first send until the leader processes the " +
			"acknowledgment. The follower's spans are children of this span."},
	{SpanSend, "Time that a Raft message waits in the send queue before it is sent to a peer in a batch."},
	{SpanReceive,
		"Time from the arrival of a Raft message at a node until the message reaches the replica's " +
			"mailbox (input queue)."},
	{SpanWrite,
		"Time to write a Raft entry or vote to disk, including the wait in the write queue and the fsync. " +
			"This span links to the `fsync` span that covers the write."},
	{SpanFsync,
		"One fsync, which can cover writes from many Raft groups. Several traced writes can share the fsync: " +
			"the span is stored in the trace of the first write and links to all of them."},
	{SpanAnswer,
		"Time that a follower's Raft response (an acknowledgment or a vote) waits in the send queue before it " +
			"is sent in a batch."},
	{SpanCommit,
		"Time from proposing a Raft entry until the leader applies the entry. " +
			"The span records which nodes formed the quorum."},
	{SpanApply, "Time to apply a committed Raft entry to the state machine and queue the responses to clients."},
	{SpanReply,
		"Time to send an append response to the client. This includes waiting for earlier responses for the same " +
			"partition to be sent."},
	{SpanElection,
		"A replica's election campaign, from its first pre-vote until the replica becomes leader or follower. " +
			"If the replica wins, the trace also covers the new leader's first Raft entry."},
	{SpanVote, "One vote or pre-vote request to one replica, until the response arrives."},
	{SpanMembership, "A Raft membership change, from the proposal until the leader applies the change."},
	{SpanMove,
		"The reassignment of a Raft group to a new set of replicas. If the leader changes during the move, the new " +
			"leader continues the same trace. Only the leader that completes the move records the `move` span."},
	{SpanSnapshot,
		"The leader's side of a snapshot transfer, from announcing the snapshot until the receiver responds."},
	{SpanSnapshotIn,
		"The receiver's side of a snapshot transfer, until the whole snapshot has arrived and is ready to install."},
	{SpanInstall,
		"Installation of a received snapshot, until the replica has loaded its state machine from the snapshot."},
	{SpanTransfer,
		"Time from the start of a Raft leadership transfer until the target replica becomes leader or the " +
			"transfer is abandoned."},
	{SpanFetch,
		"Time from acknowledging a record batch to its producer until a consumer receives the batch. " +
			"The leader treats the consumer's next request as proof that the batch arrived."},
	{SpanConsume, "Time from a consumer receiving a batch until the consumer group commits an offset past the batch."},
	{SpanClientTransaction, "The Go client's span for one transaction, until the result is known."},
	{SpanTransactionCoordinate,
		"A transaction at its coordinator, from its opening until the decision to commit or abort is stored."},
	{SpanTransactionAdd,
		"The coordinator's Raft command that adds participants (partitions or consumer group coordinators) to a " +
			"transaction. The first one opens the transaction."},
	{SpanTransactionBegin, "A participant's Raft command that begins a transaction there."},
	{SpanTransactionWrite,
		"An append of a transaction that has no spans of its own in the transaction's trace. " +
			"If the append is sampled in another trace, this span links to it."},
	{SpanTransactionDecision, "The coordinator's Raft command that commits or aborts a transaction."},
	{SpanTransactionEnd, "A participant's Raft command that stores the result of a transaction there."},
}

// Attributes describes every attribute. The list in docs/monitoring.md must match it.
var Attributes = []Name{
	{AttrNode, "Node ID. This is a resource attribute of the process, not a span attribute."},
	{AttrGroup, "Raft group ID."},
	{AttrTerm, "Raft term."},
	{AttrIndex, "Index of the entry in the Raft log. This index is not the record offset."},
	{AttrOffset, "Offset of the first record in the batch."},
	{AttrFsynced, "Number of replicas known to have fsynced the entry when the append was acknowledged."},
	{AttrDuplicate, "`true` if the batch is a retry of a batch that was already stored."},
	{AttrMerged, "Number of appends merged into the Raft entry, including appends that are not traced."},
	{AttrTo, "ID of the destination node."},
	{AttrFrom, "ID of the sending node."},
	{AttrQuorum,
		"IDs of the nodes whose fsyncs formed the quorum, in the order that the leader received " +
			"their acknowledgments."},
	{AttrSharedWrites, "Number of writes, from all Raft groups, that shared the fsync."},
	{AttrSharedAppends,
		"Number of writes that shared the fsync and contained Raft log entries (a subset of " +
			"`multiraft.fsync.writes`)."},
	{AttrTarget, "ID of the replica reassignment (partition move), as recorded in the cluster metadata."},
	{AttrChange, "The Raft membership change in etcd/raft notation, such as `v4 r1` (add voter 4, remove node 1)."},
	{AttrResult,
		"The outcome. An election is `won` or `lost`. A vote is `granted`, `refused` or `not waited for` (the " +
			"election ended before the response). A membership change lists the resulting voters and learners. " +
			"A transaction is `committed` or `aborted`."},
	{AttrPreVote, "`true` for a Raft pre-vote, which only checks whether a vote would be granted."},
	{AttrSnapshot, "Snapshot ID, unique within the sending node."},
	{AttrChunks,
		"Number of snapshot chunks that the leader read. A snapshot is sent to a follower as a series of chunks."},
	{AttrTransactionalID, "Transactional ID."},
	{AttrMessagingSystem, "Always `multiraft`."},
	{AttrMessagingOperation, "Always `append`."},
	{AttrMessagingType, "Always `send`."},
	{AttrDestination, "Topic name."},
	{AttrPartition, "Partition number."},
	{AttrBatchCount, "Number of records in the batch."},
	{AttrBodyBytes, "Size of the encoded batch in bytes."},
	{AttrRPCSystem, "Always `grpc`."},
	{AttrRPCService, "gRPC service name, such as `multiraft.v1.LogService`."},
	{AttrRPCMethod, "gRPC method name."},
	{AttrConsumerGroup, "Consumer group name."},
	{AttrMember,
		"Member ID of the consumer. Not set for Kafka clients, because a Kafka Fetch request has no member ID."},
	{AttrClient, "The `client.id` of a Kafka client."},
	{AttrClientAddress, "Host that the client connected from."},
}
