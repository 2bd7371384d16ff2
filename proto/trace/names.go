package trace

// Name is the name of a span or attribute, and what it stands for.
type Name struct{ Name, Means string }

// Names of spans; Spans says what they stand for.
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
)

// Names of attributes; Attributes says what they stand for. Those with a prefix of their own are OpenTelemetry's.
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

// Spans are all spans. docs/traces.md has this table.
var Spans = []Name{
	{SpanClientAppend, "The client's span for one batch, from the first send to the acknowledgment, including retries."},
	{SpanAppend, "A node's handling of one batch, from its arrival until the response is written to the client's stream."},
	{SpanForward, "The round trip of a batch that a node forwards to the partition leader."},
	{SpanDispatch, "Routing of a batch from the API service to the replica's mailbox."},
	{SpanMailbox, "Time that a proposal or a peer message waits in a replica's mailbox."},
	{SpanPropose, "Merging of appends into one Raft entry, from leaving the mailbox until the entry is passed to the followers and the log writer."},
	{SpanReplicate, "Replication of an entry to one follower, from the first send until the leader processes the acknowledgment. The follower's spans are children of this span."},
	{SpanSend, "Time that a Raft message waits in the send queue for a peer, until it is added to a network frame."},
	{SpanReceive, "Time from the arrival of a network frame until its Raft message is in the replica's mailbox."},
	{SpanWrite, "The write of a Raft entry or vote, from being queued at the log writer until it is durable. Links to its `fsync` span."},
	{SpanFsync, "One fsync by the log writer, shared by writes from all Raft groups. Appears in the trace of the first sampled write and links to every sampled write that it covers."},
	{SpanAnswer, "Time that a follower's acknowledgment or vote waits in the send queue, until it is added to a network frame."},
	{SpanCommit, "Time from proposing an entry until the leader applies it. Records which nodes formed the quorum."},
	{SpanApply, "Applying a committed entry to the state machine and releasing the client responses."},
	{SpanReply, "Time that a response waits for earlier responses of the same partition and is then written to the client's stream."},
	{SpanElection, "A replica's election campaign, from its first pre-vote until it becomes leader or follower. A winner's span includes its first log entry."},
	{SpanVote, "One vote or pre-vote request to one replica, until the response arrives."},
	{SpanMembership, "A Raft membership change, from the proposal until the leader applies the change."},
	{SpanMove, "The reassignment of a Raft group to its target replicas. Successive leaders add to one trace, and the leader that completes the move records the root span."},
	{SpanSnapshot, "The leader's side of a snapshot transfer, from announcing the snapshot until the receiver responds."},
	{SpanSnapshotIn, "The receiver's side of a snapshot transfer, until the whole snapshot is staged."},
	{SpanInstall, "Installation of a staged snapshot, until the state machine is loaded from it."},
	{SpanTransfer, "A leadership transfer, until the target replica becomes leader or the transfer is abandoned."},
	{SpanFetch, "Time from the acknowledgment of a batch until a consumer has received the batch, as shown by the consumer's next request."},
	{SpanConsume, "Time from a consumer receiving a batch until the consumer group commits an offset past the batch."},
}

// Attributes are all attributes. docs/traces.md has this table.
var Attributes = []Name{
	{AttrNode, "Node ID. A resource attribute of the process, not a span attribute."},
	{AttrGroup, "Raft group ID."},
	{AttrTerm, "Raft term."},
	{AttrIndex, "Raft log index of the entry, which is not the record offset."},
	{AttrOffset, "Offset of the first record in the batch."},
	{AttrFsynced, "Number of replicas known to have fsynced the entry when the append was acknowledged."},
	{AttrDuplicate, "`true` if the batch is a retry of a batch that was already stored."},
	{AttrMerged, "Number of appends merged into the Raft entry, including unsampled appends."},
	{AttrTo, "ID of the destination node."},
	{AttrFrom, "ID of the sending node."},
	{AttrQuorum, "IDs of the nodes whose fsyncs formed the quorum, in the order that the leader received their acknowledgments."},
	{AttrSharedWrites, "Number of writes, from all Raft groups, that shared the fsync."},
	{AttrSharedAppends, "Number of Raft log appends among the writes that shared the fsync."},
	{AttrTarget, "ID of the target replica assignment in the cluster metadata."},
	{AttrChange, "The membership change, in etcd/raft notation."},
	{AttrResult, "Outcome of an election (`won`, `lost`) or a vote (`granted`, `refused`, `not waited for`), or the membership after a change."},
	{AttrPreVote, "`true` for a Raft pre-vote, which only checks whether a vote would be granted."},
	{AttrSnapshot, "Snapshot ID, unique within the sending node."},
	{AttrChunks, "Number of snapshot chunks read for sending."},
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
	{AttrMember, "Member ID of the consumer. Not set for Kafka clients, because a Kafka Fetch request has no member ID."},
	{AttrClient, "The `client.id` of a Kafka client."},
	{AttrClientAddress, "Host that the client connected from."},
}
