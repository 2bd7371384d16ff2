package queues

import (
	"context"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore/share"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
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
