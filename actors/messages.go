package actors

import (
	"github.com/asynkron/protoactor-go/actor"
	"go.etcd.io/raft/v3/raftpb"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/proto/trace"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/leadership"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
)

// Messages to a Replica.

// Propose asks the replica to replicate one payload, which the sender has validated. Reply is
// called exactly once, on the replica's goroutine. The sender may then reuse the payload's memory.
type Propose struct {
	// Command is the payload for a partition. Other Raft groups take Payload, which is stored as it is.
	Command partition.Command
	Payload []byte
	Reply   ProposeReply
	// AdmittedAtNanos is the monotonic time (Counters.Nanos) at which the node accepted the append,
	// or 0 if latency is not measured.
	AdmittedAtNanos int64
	// FirstSentAgoMillis is how long ago the client first sent this batch, or 0 if that is unknown.
	// It is set for a retried batch, whose first attempt may already be stored.
	FirstSentAgoMillis int64
	// Term, if not 0, is the only term in which the payload may be proposed.
	Term uint64
	// Transaction identifies the sender of a transactional batch, and is nil for other payloads. Err
	// in the result can then also be a transaction.Error.
	Transaction *transaction.Writer
	// ProducerTrace is the sampled trace context that the producer sent with a transactional batch,
	// if any. The transaction joins that trace.
	ProducerTrace trace.Context
	// MailboxSpan is the trace span for the time in the mailbox, or nil if the append is not
	// sampled.
	MailboxSpan *trace.Span

	proposeSpan *trace.Span
	// isCompactionCommand marks a compaction command, which may exceed the payload size limit.
	isCompactionCommand bool
}

// ProposeReply receives the result of a Propose. It must not block.
type ProposeReply interface{ OnProposalResult(ProposeResult) }

// ProposeResult is the result of a Propose. If Err is nil, the payload's entry is committed and
// Outcome is the state machine's result.
type ProposeResult struct {
	Outcome          raftcore.Outcome
	EntryPosition    raftcore.Position
	FsyncedReplicas  int   // replicas known to have fsynced the entry, at least a majority
	CompletedAtNanos int64 // monotonic time (Counters.Nanos); used only for metrics
	// Err is *NotLeaderError, ErrOutcomeUnknown, ErrOverloaded, ErrDiskStalled,
	// ErrVoterClocksUnknown, ErrStopped or ErrPayloadTooLarge.
	Err error
}

// InboundMessages carries the Raft messages for one Raft group from one network frame. The sending
// node has passed the connection handshake. OnProcessed, if set, is called once, after the messages
// have been processed or dropped.
type InboundMessages struct {
	From        raftcore.NodeID
	Heartbeats  []*raftv1.GroupHeartbeat
	Envelopes   []*raftv1.Envelope
	OnProcessed func()
	// TracedEntries lists the writes in these messages that are sampled for tracing.
	TracedEntries []IncomingTracedEntry
}

func (m *InboundMessages) notifyProcessed() {
	if m.OnProcessed != nil {
		m.OnProcessed()
	}
}

// IncomingTracedEntry identifies an incoming Raft entry that is sampled for tracing. Index is 0 if
// the trace belongs to a whole Raft message instead of one entry. MailboxSpan measures the time in
// the replica's mailbox, and is a child of the sender's span.
type IncomingTracedEntry struct {
	Index       raftcore.Index
	MailboxSpan *trace.Span
}

// RaftRPC is an AppendEntries or RequestVote RPC, or one chunk of an InstallSnapshot RPC. Exactly
// one of Append, Vote and Snapshot is set.
type RaftRPC struct {
	From     raftcore.NodeID
	Append   *raftv1.AppendEntriesRequest
	Vote     *raftv1.RequestVoteRequest
	Snapshot *raftv1.InstallSnapshotRequest
	Reply    RaftRPCReply
	// Trace is the caller's trace context, or zero if the call is not traced.
	Trace trace.Context

	raftMessage *raftpb.Message // the request as a Raft message; set when it is passed to Raft
}

// RaftRPCReply receives the result of a RaftRPC. It must not block.
type RaftRPCReply interface{ OnRPCResponse(RaftRPCResponse) }

// RaftRPCResponse is the result of a RaftRPC. It is delivered once the RPC's changes are durable,
// and holds one of:
//
//   - The response that matches the request, without its header.
//   - An error such as a *raftcore.RejectionError, in which case nothing has changed.
//   - Nothing, if a snapshot chunk was accepted and the next chunk may be sent.
type RaftRPCResponse struct {
	Append   *raftv1.AppendEntriesResponse
	Vote     *raftv1.RequestVoteResponse
	Snapshot *raftv1.InstallSnapshotResponse
	Err      error
}

// WriteCompleted notifies a replica that the LogWriter has finished one of its writes. It carries
// the storage responses to pass to Raft.
//
// A Raft log write completes when it is durable. SnapshotInstalled is set if the write installed a
// snapshot.
//
// A state machine write has IsStateMachineWrite set, and completes when it is visible to readers.
// Records below ReadableEndOffset can then be read.
type WriteCompleted struct {
	ActorIncarnation    uint64
	Responses           []*raftpb.Message
	IsStateMachineWrite bool
	ReadableEndOffset   raftcore.Offset
	SnapshotInstalled   bool

	logStart     raftcore.Offset // the log start offset after a state machine write
	lastStable   raftcore.Offset // the last stable offset after a state machine write
	appliedIndex raftcore.Index  // the applied index after a state machine write
	watches      *watchList      // the watches to notify of a state machine write

	submittedAtNanos int64 // monotonic time at which the write was sent to the LogWriter
	completedAtNanos int64
	proposalCount    int // number of this leader's proposals in the write, for latency metrics
	// wasEmptyWrite is set if the write had nothing to store. Its completion then does not prove
	// that the disk works.
	wasEmptyWrite bool
}

// ReadEndOffset asks the leader for the partition's log start offset and high watermark, with a
// linearizable read.
type ReadEndOffset struct{ Reply EndOffsetReply }

// EndOffsetReply receives the result of a ReadEndOffset request. It must not block.
type EndOffsetReply interface {
	OnEndOffset(logStart, highWatermark raftcore.Offset, term uint64, err error)
}

// AllAppliedRecords is a special value of WaitReadableRequest.Offset. It waits until all records
// applied so far can be read. That includes every append that the replica has acknowledged.
const AllAppliedRecords raftcore.Offset = -1

// WaitReadableRequest requests a notification once the record at Offset can be read from the store.
// ID identifies the request for CancelWaitReadable.
type WaitReadableRequest struct {
	ID     uint64
	Offset raftcore.Offset
	// WaitForLastStable makes the request wait until Offset is below the last stable offset. If
	// WaitForLastStable is set, Offset must not be AllAppliedRecords.
	WaitForLastStable bool
	// Reply receives nil once the offset is readable, or ErrStopped. It needs a capacity of 1.
	Reply chan<- error
}

// CancelWaitReadable cancels the WaitReadableRequest with the same ID.
type CancelWaitReadable struct{ ID uint64 }

// PeerUnreachable reports that a Raft append message to Node was lost.
type PeerUnreachable struct{ Node raftcore.NodeID }

// NodeExited reports that a node's process has exited: its connections broke and its port refuses
// new ones. If the leader was on that node, the replica stops following it, and campaigns after
// CampaignAfterTicks ticks.
type NodeExited struct {
	Node               raftcore.NodeID
	CampaignAfterTicks int
}

// LeaderQuiesced notifies a follower that the leader on node From is idle and has stopped sending
// heartbeats. Term is the leader's term. The leader has committed and applied its log up to Commit.
type LeaderQuiesced struct {
	From   raftcore.NodeID
	Term   uint64
	Commit raftcore.Index
}

// NodeSuspectedDown reports that a node has sent nothing for an election timeout, or has restarted.
// Only quiesced (idle) replicas need this message, because their election timers are stopped. If
// the leader was on that node, a follower campaigns after CampaignAfterTicks.
type NodeSuspectedDown struct {
	Node               raftcore.NodeID
	CampaignAfterTicks int
}

// NodeReachable reports that a node is reachable again, after it had sent nothing for an election
// timeout.
type NodeReachable struct{ Node raftcore.NodeID }

// StartCampaign asks the replica to start an election without waiting for the election timeout. It
// has no effect if the replica knows a leader.
type StartCampaign struct{}

// WakeReplica makes a quiesced (idle) replica resume its heartbeats and timers.
type WakeReplica struct{}

// SetTargetMembership sets the voters and learners that the Raft group should have according to the
// cluster metadata. The leader makes one membership change at a time until the Raft group matches
// this target. The message replaces any previous target. A Target without voters means that no
// change is wanted.
type SetTargetMembership struct{ Target raftcore.TargetMembership }

// TransferLeadership asks the leader to transfer leadership to a caught-up voter. ToReplica or
// ToNode names the voter. If neither is set, the leader picks the best voter outside AvoidNodes.
//
// If Term is set, the replica must be the leader in that term. Setting both Term and ToReplica
// means that the transfer only balances load. A consumer group coordinator rejects such a transfer
// during a consumer group rebalance.
//
// The transfer ends when another replica is leader, or after an election timeout. Reply, if set, is
// called exactly once.
type TransferLeadership struct {
	ToNode     raftcore.NodeID
	ToReplica  raftcore.ReplicaID
	AvoidNodes []raftcore.NodeID
	Term       uint64
	Reply      TransferReply
	Reason     leadership.Reason
}

// TransferReply receives the result of a leadership transfer: the new leader's node, or an error.
// It must not block.
type TransferReply interface {
	OnTransferResult(to raftcore.NodeID, err error)
}

// ticksPending notifies a replica that its TickCount has pending ticks.
type ticksPending struct{}

// loopIterationRequest makes an actor run another loop iteration.
type loopIterationRequest struct{}

// Messages to the LogWriter.

// WriteRequest asks the LogWriter to commit one Raft group's batch, with an fsync if Sync is set.
// Batches are committed in arrival order. After the commit, the Responder sends PeerResponses to
// the peers and CompletionMessage to the Requester.
type WriteRequest struct {
	Batch             *store.Batch
	Sync              bool
	PeerResponses     []OutboundMessage
	Requester         *actor.PID
	CompletionMessage any

	entryCount       int // number of Raft entries in the batch
	heldRPCResponses []heldRPCResponse
	traceState       *writeRequestTrace // nil if no part of the write is traced
	// queuedAtTick is the node's tick count (see Backlog) at the time when the write was queued.
	queuedAtTick  int64
	hardStateOnly bool // holds no entries or snapshot
	// fsyncBarrier, if set, holds back the replica's later Raft responses until this write is
	// durable. fsyncBarrierSeq is this write's sequence number among the replica's writes that need
	// an fsync.
	fsyncBarrier    *fsyncBarrier
	fsyncBarrierSeq uint64
}

// OutboundMessage is a Raft message for a replica on another node.
type OutboundMessage struct {
	Node     raftcore.NodeID
	Envelope *raftv1.Envelope

	traceContexts []trace.Carried
}

// heldRPCResponse is the response to a RaftRPC. It is held until the RPC's write is durable.
type heldRPCResponse struct {
	reply    RaftRPCReply
	response RaftRPCResponse
}

// Messages to the clock actor.

// ClockTick makes the clock actor add one tick for every subscribed replica.
type ClockTick struct{}

// SubscribeTicks starts ticks for a replica.
type SubscribeTicks struct {
	PID   *actor.PID
	Ticks *TickCount
}

// UnsubscribeTicks stops ticks for a replica.
type UnsubscribeTicks struct{ PID *actor.PID }
