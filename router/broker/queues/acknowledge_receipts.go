package queues

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"strings"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/share"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// batchAcknowledgementsMax allows for all records of one Receive.
const batchAcknowledgementsMax = receiveRecordsMax

// Acknowledge ends or renews the lock that a receipt stands for.
func (s *Service) Acknowledge(
	ctx context.Context, req *multiraftv1.AcknowledgeRequest,
) (*multiraftv1.AcknowledgeResponse, error) {
	if err := s.deps.CallTracker.BeginCall(); err != nil {
		return nil, err
	}
	defer s.deps.CallTracker.EndCall()
	return s.acknowledge(ctx, req)
}

func (s *Service) acknowledge(
	ctx context.Context, req *multiraftv1.AcknowledgeRequest,
) (*multiraftv1.AcknowledgeResponse, error) {
	if err := validateAcknowledge(req); err != nil {
		return nil, err
	}

	group, err := s.awaitQueue(ctx, req.GetGroup())
	if err != nil {
		return nil, err
	}

	ack, err := s.verify(ctx, group, req)
	if err != nil {
		return nil, err
	}

	return runAtLeader(ctx, s, req, ack.partition(), request.ConnLostOutcomeUnknown,
		func(ctx context.Context, _ *dispatch.ReplicaHandle, t *target) (*multiraftv1.AcknowledgeResponse, error) {
			wait := s.startVerified(t, ack)
			return &multiraftv1.AcknowledgeResponse{LockMs: ack.lockMillis(t)}, wait(ctx)
		})
}

// AcknowledgeBatch is like Acknowledge, for several records of one partition. It is limited to one
// partition so that an unavailable partition delays no other's results.
func (s *Service) AcknowledgeBatch(
	ctx context.Context, req *multiraftv1.AcknowledgeBatchRequest,
) (*multiraftv1.AcknowledgeBatchResponse, error) {
	if err := s.deps.CallTracker.BeginCall(); err != nil {
		return nil, err
	}
	defer s.deps.CallTracker.EndCall()

	if n := len(req.GetAcknowledgements()); n == 0 || n > batchAcknowledgementsMax {
		return nil, reason.InvalidField("acknowledgements", "must have from 1 to %d items", batchAcknowledgementsMax)
	}

	group, err := s.awaitQueue(ctx, req.GetGroup())
	if err != nil {
		return nil, err
	}

	acks, refusals := s.verifyBatch(ctx, group, req.GetAcknowledgements())
	first := slices.IndexFunc(acks, func(a *verifiedAck) bool { return a != nil })
	if first < 0 {
		return &multiraftv1.AcknowledgeBatchResponse{Results: refusals}, nil
	}

	// A forwarded request is verified again by the leader.
	return runAtLeader(ctx, s, req, acks[first].partition(), request.ConnLostOutcomeUnknown,
		func(ctx context.Context, _ *dispatch.ReplicaHandle, t *target) (*multiraftv1.AcknowledgeBatchResponse, error) {
			waits := make([]func(context.Context) error, len(acks))
			for i, ack := range acks {
				if ack != nil {
					waits[i] = s.startVerified(t, ack)
				}
			}

			results := slices.Clone(refusals)
			for i, ack := range acks {
				if ack != nil {
					results[i] = s.resultOf(ack.lockMillis(t), waits[i](ctx))
				}
			}
			return &multiraftv1.AcknowledgeBatchResponse{Results: results}, nil
		})
}

// verifyBatch returns either a verifiedAck or a refusal at the index of each request.
func (s *Service) verifyBatch(
	ctx context.Context, group *metadata.ShareGroup, requests []*multiraftv1.AcknowledgeRequest,
) (acks []*verifiedAck, refusals []*multiraftv1.AcknowledgeResult) {
	var first *verifiedAck
	verifyItem := func(req *multiraftv1.AcknowledgeRequest) (*verifiedAck, error) {
		if req.GetGroup() != "" && req.GetGroup() != group.GetName() {
			return nil, reason.InvalidField("group", "must be empty, or the queue of the batch")
		}
		if err := validateAcknowledge(req); err != nil {
			return nil, err
		}

		ack, err := s.verify(ctx, group, req)
		if err == nil && first != nil && ack.partition() != first.partition() {
			return nil, reason.InvalidField("receipt", "must be from the same partition as the others of the batch")
		}
		return ack, err
	}

	acks = make([]*verifiedAck, len(requests))
	refusals = make([]*multiraftv1.AcknowledgeResult, len(requests))
	for i, req := range requests {
		ack, err := verifyItem(req)
		if err != nil {
			refusals[i] = s.resultOf(0, err)
			continue
		}

		acks[i] = ack
		first = cmp.Or(first, ack)
	}
	return acks, refusals
}

func (s *Service) resultOf(lockMillis uint32, err error) *multiraftv1.AcknowledgeResult {
	if err == nil {
		return &multiraftv1.AcknowledgeResult{Succeeded: true, LockMs: lockMillis}
	}

	// An error without a reason, such as a timeout, does not prove that nothing was stored.
	e := request.ClassifyError(err, s.deps.Backend.Table().Meta)
	return &multiraftv1.AcknowledgeResult{
		Reason:  cmp.Or(e.Reason, reason.OutcomeUnknown).Name(),
		Message: strings.ToValidUTF8(e.Message, "\uFFFD"),
	}
}

// verifiedAck is an acknowledgement with a genuine receipt, from a caller that may read its topic.
type verifiedAck struct {
	request    *multiraftv1.AcknowledgeRequest
	receipt    share.Receipt
	receiptKey []byte
}

func (a *verifiedAck) partition() Partition {
	return Partition{a.receipt.TopicID, int32(a.receipt.Partition)}
}

// lockMillis returns the duration of the renewed lock, or 0 for another action.
func (a *verifiedAck) lockMillis(t *target) uint32 {
	if share.Action(a.request.GetAction()) != share.Renew {
		return 0
	}
	return uint32(t.subscription.Settings.LockMillis)
}

func (s *Service) verify(
	ctx context.Context, group *metadata.ShareGroup, req *multiraftv1.AcknowledgeRequest,
) (*verifiedAck, error) {
	receipt, err := share.ParseReceipt(req.GetReceipt(), s.deps.Config.DisasterRecoveryNumber, group.ReceiptKey)
	if err != nil {
		return nil, translateRejection(err)
	}
	if err := request.AuthorizeTopic(ctx, s.deps, acl.Read, receipt.TopicID); err != nil {
		return nil, request.ClientError(s.deps.Backend, err)
	}
	return &verifiedAck{req, receipt, group.ReceiptKey(receipt.TopicID)}, nil
}

// startVerified sends an acknowledgement to the local replica of t.
func (s *Service) startVerified(t *target, a *verifiedAck) (wait func(context.Context) error) {
	// The queue may have been deleted and created again since the receipt was verified.
	if !bytes.Equal(t.group.ReceiptKey(t.TopicID), a.receiptKey) {
		return func(context.Context) error { return translateRejection(share.ErrReceiptForged) }
	}

	action := share.Action(a.request.GetAction())
	failure := share.Failure{DelayMillis: a.request.DelayMs, Reason: a.request.GetReason()}
	return s.start(t, func(reply func(error)) share.Request {
		return &share.AcknowledgeReceipt{Receipt: a.receipt, Action: action, Failure: failure, Reply: reply}
	})
}

func validateAcknowledge(req *multiraftv1.AcknowledgeRequest) error {
	switch a := int32(req.GetAction()); {
	case a < int32(share.Accept) || a > int32(share.Return):
		return reason.InvalidField("action", "must be accept, release, reject, renew or return")
	case req.DelayMs == nil:
		return nil
	case a != int32(share.Release) && a != int32(share.Return):
		return reason.InvalidField("delay_ms", "requires the action release or return")
	case req.GetDelayMs() < 0 || req.GetDelayMs() > share.DelayMillisMax:
		return reason.InvalidField("delay_ms", "must be from 0 to 365 days")
	}
	return nil
}
