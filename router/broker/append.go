package broker

import (
	"context"
	"math"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/proto/trace"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker/flow"
	"github.com/multiraftd/multiraftd/router/broker/lag"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/broker/traffic"
	"github.com/multiraftd/multiraftd/router/broker/transactions"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/outcome"
	"github.com/multiraftd/multiraftd/router/reason"
)

// Appender is the broker's write path. Record batches from both gRPC and Kafka clients are
// validated by [Appender.prepareAppend].
type Appender struct {
	deps      *request.Deps
	validator *batchValidator
}

// InFlightAppend tracks one record batch from its admission until its result is known.
type InFlightAppend struct {
	flow.Proposal
	Span *trace.Span // nil unless the append is sampled

	// admittedAtNanos is the start time for the append latency metric. It is 0 for appends on a
	// gRPC stream, which use Msg.AdmittedAtNanos instead.
	admittedAtNanos int64
	// isOldestUnackedBatch is set if the batch is its producer's oldest unacknowledged one (see
	// AppendOptions.OldestUnacked).
	isOldestUnackedBatch bool
	// stateMachineResult is extra data that the partition's state machine returned for the append,
	// such as the log append time. BuildReceipt sets it.
	stateMachineResult any

	// The batch counts as the client's traffic once it is acknowledged.
	tracker        *traffic.Tracker
	client         traffic.Client
	bytes, records uint32
}

// backpressureMode selects what happens to an append when its user is over quota or the node is
// overloaded.
type backpressureMode uint8

const (
	// queueIfOverQuota holds an append in the stream's queue while its user is over quota, and does
	// not block the caller. An overloaded node rejects the append. gRPC streams use this mode.
	queueIfOverQuota backpressureMode = iota
	// skipQuotaCheck is the mode for the gRPC streams of users that have no quota. It skips the
	// quota check. An overloaded node rejects the append.
	skipQuotaCheck
	// sleepIfOverQuota blocks the caller until the user's quota allows the append. If the node is
	// overloaded, the append is rejected. Unary gRPC calls use this mode.
	sleepIfOverQuota
	// blockIfOverloaded blocks the caller while the node or the partition is overloaded. Kafka
	// requests use this mode, because rejecting one batch would reorder records: the client's later
	// batches would be stored before the retry. The append counts against the user's quota, but is
	// not delayed by it.
	blockIfOverloaded
)

// validateAndSend calls prepareAppend for the batch of a unary gRPC call, reserves in-flight capacity,
// and sends the append to its replica.
func (s *Appender) validateAndSend(ctx context.Context, a *InFlightAppend, item *multiraftv1.AppendItem) error {
	if err := s.prepareAppend(ctx, a, item, sleepIfOverQuota, unaryCall{}); err != nil {
		return err
	}

	s.deps.Config.Counters.AppendsAdmitted.Add(1)
	a.admittedAtNanos = s.deps.Config.Counters.Now()
	return s.deps.Proposer.AdmitAndSend(&a.Proposal, a.Span)
}

// prepareAppend prepares one record batch for proposal. It checks free disk space, validates the
// batch, applies the topic's settings and charges the user's quota.
//
// The caller must first set a.Replica and a.ResultReceiver. For a Kafka client's transactional
// append, it must also set a.Msg.Transaction.
func (s *Appender) prepareAppend(
	ctx context.Context, a *InFlightAppend, item *multiraftv1.AppendItem, mode backpressureMode, source appendSource,
) error {
	if err := s.deps.Backend.RoomFor(a.Replica); err != nil {
		return err
	}
	if err := s.checkRoomForCopy(a.Replica, item); err != nil {
		return err
	}

	if err := s.validator.checkExpectedOffset(item); err != nil {
		return err
	}
	if err := s.validator.checkAppendTime(item); err != nil {
		return err
	}
	if err := s.validator.checkOffsetsTopicWriter(ctx, item); err != nil {
		return err
	}
	if err := s.validator.checkMirrorState(item); err != nil {
		return err
	}
	if isSkip(item) {
		return s.prepareSkip(ctx, a, item)
	}

	if id := item.GetTransactionalId(); id != "" {
		if err := transactions.CheckTransactionalID(id); err != nil {
			return err
		}
		a.Msg.Transaction = &transaction.Writer{ID: id, AddsParticipant: true}
	}

	rules := s.validator.topicAppendSettings(item.GetTopicId())
	if item.GetKeepOffsets() {
		if err := s.authorizeExplicitOffsets(ctx, item); err != nil {
			return err
		}
		// KeepOffsets marks a restore from backup, or a mirror. The topic has accepted these records
		// before, so skip the size and key checks. The size check could fail now if the batch was
		// recompressed.
		rules.BatchBytesMax = recordbatch.LargeBatchBytesMax
		rules.DecompressedRecordBytesMax = math.MaxInt
		rules.RequiresKeys = false
	}

	batch, err := s.validateWithRestoreExemption(ctx, item, &rules)
	if err != nil {
		return err
	}
	if err := setProducerFromBatch(a.Msg.Transaction, &batch); err != nil {
		return err
	}

	stored, err := s.applyTopicRules(ctx, item, &batch, &rules)
	if err != nil {
		return err
	}

	if rules.Schemas.IsEnabled() {
		if err := s.checkSchemas(ctx, item, batch.decompressedBytes, rules.Schemas, source); err != nil {
			return err
		}
	}

	a.QuotaDelay, err = s.chargeQuota(ctx, len(batch.bytesAsSent), mode)
	if err != nil {
		return err
	}

	a.tracker, a.client = s.deps.Traffic, traffic.ClientOf(ctx)
	a.bytes, a.records = uint32(len(batch.bytesAsSent)), uint32(batch.header.Count)
	a.Msg.Command = partition.NewAppend(stored, partition.AppendOptions{
		KeepOffsets:   batch.keepsOriginalOffsets,
		BaseOffset:    batch.baseOffsetAsSent,
		OldestUnacked: a.isOldestUnackedBatch,
		LogAppendTime: rules.LogAppendTime && !item.GetKeepTimestamps(),

		IsConditional:  item.ExpectedOffset != nil,
		ExpectedOffset: raftcore.Offset(item.GetExpectedOffset()),

		AppendTimeMillis: item.GetAppendTimeMs(),
	})
	a.Msg.FirstSentAgoMillis = millisSinceFirstSent(item)
	s.deps.Proposer.Prepare(&a.Proposal)

	if mode == blockIfOverloaded {
		// This is a Kafka append, whose trace context is in the record headers. The span starts
		// only here, because the headers are readable only after decompression.
		a.Span = s.startBatchSpan(item, batch.decompressedBytes)
	}

	a.Msg.ProducerTrace = a.Span.Above()
	return nil
}

// chargeQuota counts an append against its user's quota and returns how long to delay the append.
func (s *Appender) chargeQuota(ctx context.Context, bytes int, mode backpressureMode) (wait time.Duration, err error) {
	switch mode {
	case queueIfOverQuota:
		wait, err = s.deps.Admission.ChargeQuota(ctx, s.deps.Config.Quotas, bytes)
	case sleepIfOverQuota:
		err = s.deps.Admission.ChargeQuotaAndWait(ctx, s.deps.Config.Quotas, s.deps.CallTracker, bytes)
	case blockIfOverloaded:
		s.deps.Config.Quotas.Count(ctx, access.Appends, bytes)
	}
	return wait, err
}

// BuildReceipt converts the replica's result for an append into the client's acknowledgement. It
// returns an error if the append failed or was rejected.
func (a *InFlightAppend) BuildReceipt(partition uint32, res actors.ProposeResult) (*multiraftv1.Receipt, error) {
	if res.Err != nil {
		return nil, outcome.OfReply(&a.Msg, res.Err)
	}

	a.stateMachineResult = res.Outcome.Value
	receipt, err := receiptFromResult(a.Replica, partition, res)
	if err == nil {
		lag.RecordTracedAppend(a.Replica, a.Span, receipt)
		a.tracker.Count(a.Replica, a.client, traffic.Counts{BytesIn: uint64(a.bytes), RecordsIn: uint64(a.records)})
	}
	return receipt, err
}

// AppendOnce stores one record batch at its partition's leader and waits for the result. The caller
// must have registered the request with Broker.CallTracker.BeginCall.
func (s *Appender) AppendOnce(
	ctx context.Context, req *multiraftv1.AppendOnceRequest,
) (*multiraftv1.AppendOnceResponse, error) {
	it := req.GetItem()
	if it == nil {
		return nil, reason.InvalidField("item", "missing")
	}

	g, err := request.RaftGroupOf(s.deps.Backend.Table(), it.GetTopicId(), it.GetPartition())
	if err != nil {
		return nil, err
	}

	return request.RouteToLeaderWithRetry(ctx, s.deps.Routes, g,
		func(ctx context.Context, h *dispatch.ReplicaHandle) (*multiraftv1.AppendOnceResponse, error) {
			result := make(flow.ResultChan, 1)
			a := &InFlightAppend{
				Proposal: flow.Proposal{ResultReceiver: result, Replica: h},
				Span:     request.SpanFromContext(ctx),
			}
			if err := s.validateAndSend(ctx, a, it); err != nil {
				return nil, err
			}

			res, err := s.deps.Proposer.AwaitResult(ctx, &a.Proposal, result)
			if err != nil {
				return nil, err
			}

			receipt, err := a.BuildReceipt(it.GetPartition(), res)
			return &multiraftv1.AppendOnceResponse{Receipt: receipt}, err
		}, func(o request.Origin, n raftcore.NodeID) (*multiraftv1.AppendOnceResponse, error) {
			if err := s.validator.prepareForForwarding(ctx, it); err != nil {
				return nil, err
			}
			return request.ForwardToNode[multiraftv1.AppendOnceResponse](ctx, s.deps.Routes, o, n,
				request.ConnLostOutcomeUnknown, req)
		})
}

// millisSinceFirstSent returns how many milliseconds ago the client first sent an append that it is
// now retrying. The value is capped at about 50 days, because the replica treats all larger values
// the same.
func millisSinceFirstSent(item *multiraftv1.AppendItem) int64 {
	return int64(min(item.GetFirstSentMsAgo(), math.MaxUint32))
}

// receiptFromResult converts the result of a committed append into an acknowledgement. It returns
// an error if the partition's state machine rejected the batch. res.Err must be nil.
func receiptFromResult(
	h *dispatch.ReplicaHandle, partitionNumber uint32, res actors.ProposeResult,
) (*multiraftv1.Receipt, error) {
	res.Outcome = partition.OutcomeForProducer(res.Outcome)
	if v := res.Outcome.Verdict; v != raftcore.Accepted && v != raftcore.Duplicate {
		return nil, request.RejectedProposal(res.Outcome)
	}

	fsynced := res.FsyncedReplicas
	// Report that at least a majority of the replicas has fsynced the entry, which holds for any
	// committed entry. res can have a lower count, because a leader loses its count when it is
	// deposed.
	if st := h.Status.Load(); st != nil {
		fsynced = max(fsynced, raftcore.QuorumSize(len(st.Voters)))
	}

	return &multiraftv1.Receipt{
		Partition: partitionNumber, FirstOffset: int64(res.Outcome.Offset), Count: res.Outcome.Count,
		Term: res.EntryPosition.Term, Index: uint64(res.EntryPosition.Index), FsyncedReplicas: uint32(fsynced),
		Duplicate: res.Outcome.Verdict == raftcore.Duplicate,
	}, nil
}
