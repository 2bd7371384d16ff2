package queues

import (
	"bytes"
	"context"

	"github.com/multiraftd/multiraftd/actors"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/share"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// StartAcknowledge sends the acknowledgements of a lock owner to a partition that this node leads.
// wait returns nil once they are committed. They bypass admission control, so they work on a full
// disk.
func (s *Service) StartAcknowledge(
	group string, o share.Owner, p Partition, acks []share.Acknowledgement,
) (wait func(context.Context) error) {
	table := s.deps.Backend.Table()
	t, err := findTarget(table, group, p)
	if err == nil {
		_, err = s.localLeader(table, &t)
	}
	if err != nil {
		return func(context.Context) error { return err }
	}

	await := s.start(&t, func(reply func(error)) share.Request {
		return &share.Acknowledge{Owner: o, Acknowledgements: acks, Reply: reply}
	})
	return func(ctx context.Context) error { return request.ClientError(s.deps.Backend, await(ctx)) }
}

// ReleaseAll is EndLocks with the ending share.Broken or share.Withdrawn.
func (s *Service) ReleaseAll(group string, o share.Owner, partitions []Partition, countsAsAttempt bool) {
	ending := share.Withdrawn
	if countsAsAttempt {
		ending = share.Broken
	}
	s.EndLocks(group, o, partitions, ending)
}

// EndLocks ends an owner's locks in the given partitions. It does not wait.
func (s *Service) EndLocks(group string, o share.Owner, partitions []Partition, ending share.Ending) {
	// A stopping node closes its connections, which is not the fault of the records.
	if s.deps.CallTracker.DrainStartedCtx.Err() != nil {
		ending = share.Withdrawn
	}

	table := s.deps.Backend.Table()
	for _, p := range partitions {
		t, err := findTarget(table, group, p)
		if err != nil {
			continue // a deleted queue or topic has no locks
		}

		request := &share.ReleaseAll{Owner: o, Ending: ending}
		s.deps.Backend.Dispatch(dispatch.Routed{
			Group: t.raftGroup,
			Msg:   &actors.ShareRequest{Subscription: t.subscription, Request: request},
		})
	}
}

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
	if err := s.validateAcknowledge(req); err != nil {
		return nil, err
	}

	group, err := s.awaitQueue(ctx, req.GetGroup())
	if err != nil {
		return nil, err
	}

	receipt, err := share.ParseReceipt(req.GetReceipt(), s.deps.Config.DisasterRecoveryNumber, group.ReceiptKey)
	if err != nil {
		return nil, translateRejection(err)
	}
	if err := request.AuthorizeTopic(ctx, s.deps, acl.Read, receipt.TopicID); err != nil {
		return nil, request.ClientError(s.deps.Backend, err)
	}

	p := Partition{receipt.TopicID, int32(receipt.Partition)}
	return runAtLeader(ctx, s, req, p, request.ConnLostOutcomeUnknown,
		func(ctx context.Context, _ *dispatch.ReplicaHandle, t *target) (*multiraftv1.AcknowledgeResponse, error) {
			// The queue may have been deleted and created again since the receipt was verified.
			if !bytes.Equal(t.group.ReceiptKey(p.TopicID), group.ReceiptKey(p.TopicID)) {
				return nil, translateRejection(share.ErrReceiptForged)
			}

			action := share.Action(req.GetAction())
			resp := new(multiraftv1.AcknowledgeResponse)
			if action == share.Renew {
				resp.LockMs = uint32(t.subscription.Settings.LockMillis)
			}

			failure := share.Failure{DelayMillis: req.DelayMs, Reason: req.GetReason()}
			return resp, s.run(ctx, t, func(reply func(error)) share.Request {
				return &share.AcknowledgeReceipt{Receipt: receipt, Action: action, Failure: failure, Reply: reply}
			})
		})
}

func (s *Service) validateAcknowledge(req *multiraftv1.AcknowledgeRequest) error {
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
