package actors

import (
	"github.com/asynkron/protoactor-go/actor"
	"go.etcd.io/raft/v3/raftpb"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/proto/trace"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// Messages to a Replica.

// Propose asks the replica to replicate one payload, which the sender has validated. Reply is
// called exactly once, on the replica's goroutine.
type Propose struct {
	Payload         []byte
	Reply           ProposeReply
	AdmittedAtNanos int64 // when the node accepted the append, by Counters.Nanos; 0 if not measured
	// FirstSentAgoMillis is how long ago the client first sent this batch. It is set for retries,
	// which may already be stored, and is 0 if unknown.
	FirstSentAgoMillis int64
	// Term, if not 0, is the only term in which the payload may be proposed.
	Term uint64
	// WaitSpan is the trace span for the time in the mailbox, or nil if the append is not sampled.
	WaitSpan *trace.Span

	proposeSpan *trace.Span
}

// ProposeReply receives the result of a Propose. It must not block.
type ProposeReply interface{ Proposed(ProposeResult) }

// ProposeResult is the result of a Propose. If Err is nil, the payload's entry is committed and
// Outcome is the state machine's result.
type ProposeResult struct {
	Outcome          raftcore.Outcome
	At               raftcore.Position
	FsyncedReplicas  int   // replicas known to have fsynced the entry, at least a majority
	CompletedAtNanos int64 // completion time, by Counters.Nanos; for metrics only
	// Err is *NotLeaderError, ErrOutcomeUnknown, ErrOverloaded, ErrDiskStalled, ErrNoVoterTime,
	// ErrStopped or ErrTooLarge.
	Err error
}

// Inbound carries one group's messages from one transport frame, sent by a node that passed the
// handshake. Done, if set, is called once, when the Inbound has been processed or dropped.
type Inbound struct {
	From       raftcore.NodeID
	Heartbeats []*raftv1.GroupHeartbeat
	Envelopes  []*raftv1.Envelope
	Done       func()
	// TracedArrivals lists the writes in these messages that are sampled for tracing.
	TracedArrivals []TracedArrival
}

func (m *Inbound) done() {
	if m.Done != nil {
		m.Done()
	}
}

// TracedArrival identifies a write in an Inbound that is sampled for tracing: the entry at Index,
// or the message itself if Index is 0. MailboxSpan covers its time in the mailbox, and is a child
// of the sender's span.
type TracedArrival struct {
	Index       raftcore.Index
	MailboxSpan *trace.Span
}

// UnaryRPC is an AppendEntries or RequestVote RPC, or one chunk of an InstallSnapshot RPC. Exactly
// one of Append, Vote and Snapshot is set.
type UnaryRPC struct {
	From     raftcore.NodeID
	Append   *raftv1.AppendEntriesRequest
	Vote     *raftv1.RequestVoteRequest
	Snapshot *raftv1.InstallSnapshotRequest
	Reply    UnaryReply
	// Trace is the caller's trace context, or zero if the call is not traced.
	Trace trace.Context

	msg *raftpb.Message // the equivalent Raft message, set when the request is stepped
}

// UnaryReply receives the result of a UnaryRPC. It must not block.
type UnaryReply interface{ Answered(UnaryAnswer) }

// UnaryAnswer is the result of a UnaryRPC, delivered once the RPC's changes are durable. It holds
// one of:
//
//   - The response that matches the request, without its header.
//   - An error such as a *raftcore.RejectionError, in which case nothing has changed.
//   - Nothing, if a snapshot chunk was accepted and the next chunk may be sent.
type UnaryAnswer struct {
	Append   *raftv1.AppendEntriesResponse
	Vote     *raftv1.RequestVoteResponse
	Snapshot *raftv1.InstallSnapshotResponse
	Err      error
}

// Persisted notifies a replica that a Write has completed, and carries its Raft storage responses.
//
// A log append completes when it is durable. SnapshotInstalled is set if it installed a snapshot.
//
// A write of applied state (Applied is set) completes when it is visible to readers. Records below
// ReadableOffset can then be read.
type Persisted struct {
	Incarnation       uint64
	Responses         []*raftpb.Message
	Applied           bool
	ReadableOffset    raftcore.Offset
	SnapshotInstalled bool

	submittedAtNanos int64 // when the write went to the LogWriter, by Counters.Nanos
	localAppendCount int   // number of locally proposed appends in the write
	// nothingStored means that the write was empty, so its completion does not prove that the disk
	// works.
	nothingStored bool
}

// ReadEnd requests the group's log start offset and high watermark, with a linearizable read. Only
// the leader can serve it.
type ReadEnd struct{ Reply ReadEndReply }

// ReadEndReply receives the result of a ReadEnd. It must not block.
type ReadEndReply interface {
	ReadEnd(logStart, highWatermark raftcore.Offset, term uint64, err error)
}

// AllApplied is a special value of WaitReadable.Offset. It waits for all records that the replica
// has applied so far, which includes every append that it has acknowledged.
const AllApplied raftcore.Offset = -1

// WaitReadable requests a notification once the record at Offset can be read from a View. ID
// identifies the request for CancelWait.
type WaitReadable struct {
	ID     uint64
	Offset raftcore.Offset
	Reply  chan<- error // needs capacity 1; gets nil when readable, or ErrStopped
}

// CancelWait cancels the WaitReadable with the same ID.
type CancelWait struct{ ID uint64 }

// SetRetention replaces the retention policy of the replica's partition.
type SetRetention struct{ Retention partition.Retention }

// PeerUnreachable reports that an append to a node was lost.
type PeerUnreachable struct{ Node raftcore.NodeID }

// NodeGone reports that a node's process has exited: its connections broke and its port refuses new
// ones. A replica whose leader was on that node forgets it immediately, and campaigns after
// CampaignAfterTicks ticks.
type NodeGone struct {
	Node               raftcore.NodeID
	CampaignAfterTicks int
}

// Quiesce reports that the group's leader, on node From, has quiesced in Term with its log
// committed and applied up to Commit.
type Quiesce struct {
	From   raftcore.NodeID
	Term   uint64
	Commit raftcore.Index
}

// SuspectNode reports that a node has been silent for an election timeout or has restarted. Only
// quiesced replicas need it, because their election timeouts do not run. A follower whose leader
// was on that node campaigns after CampaignAfterTicks.
type SuspectNode struct {
	Node               raftcore.NodeID
	CampaignAfterTicks int
}

// NodeBack reports that a node is reachable again after an election timeout of silence.
type NodeBack struct{ Node raftcore.NodeID }

// Campaign asks the replica to campaign without waiting for an election timeout, unless it has a
// leader.
type Campaign struct{}

// Wake makes a quiesced replica resume ticking.
type Wake struct{}

// SetTargetMembership gives the replica the membership that the cluster metadata wants for its
// group. The leader moves the group toward it, one change at a time. It replaces the previous
// target, and a target without voters clears it.
type SetTargetMembership struct{ Target raftcore.TargetMembership }

// Transfer asks the replica to transfer leadership to a caught-up voter: Replica, or the one on
// node To, or, if neither is set, the best one that is not on a node in AvoidNodes.
//
// If Term is set, the replica must be leader in that term. Setting both Term and Replica marks the
// transfer as leader balancing, which a coordinator rejects while a consumer group is rebalancing.
//
// The transfer ends when another replica is leader, or after an election timeout. Reply, if set, is
// called exactly once.
type Transfer struct {
	To         raftcore.NodeID
	Replica    raftcore.ReplicaID
	AvoidNodes []raftcore.NodeID
	Term       uint64
	Reply      TransferReply
}

// TransferReply receives the result of a Transfer: the new leader's node, or an error. It must not
// block.
type TransferReply interface {
	Transferred(to raftcore.NodeID, err error)
}

// ticksPending notifies a replica that its TickCount has pending ticks.
type ticksPending struct{}

// runIterationRequest makes an actor run another loop iteration.
type runIterationRequest struct{}

// Messages to the LogWriter.

// Write asks the LogWriter to commit one group's batch, in arrival order and with an fsync if Sync
// is set. After the commit, PeerResponses are sent to the peers and Done is sent to To.
type Write struct {
	Batch         *store.Batch
	Sync          bool
	PeerResponses []Outbound
	To            *actor.PID
	Done          any

	entryCount       int // number of Raft entries in the batch
	heldRPCResponses []heldRPCResponse
	traced           *tracedWrite // nil if no part of the write is traced
	queuedAtTick     int64        // Backlog tick at which the write was queued
	hardStateOnly    bool         // holds only a term, a vote or a commit index
	// barrier, if set, delays the replica's later responses until this write is durable. barrierSeq
	// is this write's sequence number in the barrier.
	barrier    *syncBarrier
	barrierSeq uint64
}

// Outbound is a message for another node's replica.
type Outbound struct {
	Node raftcore.NodeID
	Env  *raftv1.Envelope

	traceContexts []trace.Carried
}

// heldRPCResponse is the response to a UnaryRPC, held until its Write is durable.
type heldRPCResponse struct {
	reply  UnaryReply
	answer UnaryAnswer
}

// Messages to the clock actor.

// ClockTick is one tick of the node's clock for every tracked replica.
type ClockTick struct{}

// StartTicks starts ticks for a replica.
type StartTicks struct {
	PID   *actor.PID
	Ticks *TickCount
}

// StopTicks stops ticks for a replica.
type StopTicks struct{ PID *actor.PID }

// FailRequest fails a request that cannot be delivered to a running replica. It ignores other
// messages.
func FailRequest(msg any, err error) {
	switch m := msg.(type) {
	case *Propose:
		m.WaitSpan.Fail(err)
		m.WaitSpan.End()
		m.Reply.Proposed(ProposeResult{Err: err})
	case *ReadEnd:
		m.Reply.ReadEnd(0, 0, 0, err)
	case *RenewSettings:
		m.Reply.ReadEnd(0, 0, 0, err)
	case *ReadAppliedIndex:
		m.Reply.Confirmed(0, err)
	case *ConsumerGroupRequest:
		m.Request.Refuse(err)
	case *WaitReadable:
		m.Reply <- err
	case *UnaryRPC:
		m.Reply.Answered(UnaryAnswer{Err: err})
	case *snapshotChunkStored:
		m.request.Reply.Answered(UnaryAnswer{Err: err})
	case *Inspect:
		m.Reply <- nil
	case *Transfer:
		if m.Reply != nil {
			m.Reply.Transferred(0, err)
		}
	case *Inbound:
		m.done()
	}
}
