package broker

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/actors"
	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/internal/lag"
	"github.com/multiraftd/multiraftd/router/reason"
)

// Groups looks after groups of consumers, whatever they speak.
type Groups struct {
	*deps
	watch   *lag.Watch
	monitor *lag.Monitor
}

// ListConsumerGroups asks all coordinators, or one.
func (s *Groups) ListConsumerGroups(ctx context.Context, req *multiraftv1.ListConsumerGroupsRequest) (*multiraftv1.ListConsumerGroupsResponse, error) {
	if err := s.calls.Enter(); err != nil {
		return nil, err
	}
	defer s.calls.Exit()
	ctx, cancel := Bounded(ctx)
	defer cancel()
	all := s.core.Table().Meta.Coordinators().GetPartitions()
	switch {
	case len(all) == 0:
		return nil, errNoCoordinators()
	case req.Coordinator != nil && int(req.GetCoordinator()) >= len(all):
		return nil, reason.InvalidField("coordinator", "the coordinator index is out of range: the cluster has %d consumer group coordinators, numbered from 0", len(all))
	case req.Coordinator != nil:
		return s.listed(ctx, req.GetCoordinator(), req.GetByTopic())
	}
	answers, errs := make([]*multiraftv1.ListConsumerGroupsResponse, len(all)), make([]error, len(all))
	var asked sync.WaitGroup
	for i := range all {
		asked.Go(func() { answers[i], errs[i] = s.listed(ctx, uint32(i), req.GetByTopic()) })
	}
	asked.Wait()
	resp := &multiraftv1.ListConsumerGroupsResponse{}
	for i, a := range answers {
		if errs[i] != nil {
			return nil, errs[i]
		}
		resp.Groups = append(resp.Groups, a.GetGroups()...)
	}
	slices.SortFunc(resp.Groups, func(a, b *multiraftv1.ConsumerGroupSummary) int { return cmp.Compare(a.GetGroup(), b.GetGroup()) })
	return resp, nil
}

// listed has the groups of one coordinator.
func (s *Groups) listed(ctx context.Context, number uint32, byTopic bool) (*multiraftv1.ListConsumerGroupsResponse, error) {
	return atLeader(ctx, s.routes, raftcore.GroupID(s.core.Table().Meta.Coordinators().GetPartitions()[number].GetGroupId()), lostHarmless, &multiraftv1.ListConsumerGroupsRequest{Coordinator: &number, ByTopic: byTopic},
		func(ctx context.Context, h *dispatch.Hosted) (*multiraftv1.ListConsumerGroupsResponse, error) {
			all, err := consult(ctx, s.deps, h, func(reply func([]coordinator.Description, error)) coordinator.Request {
				return &coordinator.List{Reply: reply}
			})
			resp, ages := &multiraftv1.ListConsumerGroupsResponse{}, s.watch.Ages()
			for _, d := range all {
				resp.Groups = append(resp.Groups, &multiraftv1.ConsumerGroupSummary{Group: d.Group, State: groupStates[d.State],
					Members: uint32(len(d.Members) + len(d.Consumers)), Coordinator: uint64(s.core.Node()), LagMs: ages[d.Group]})
			}
			if byTopic {
				s.watch.FillTopics(resp.GetGroups())
			}
			return resp, err
		})
}

// CommitOffsets stores how far a group has come, for a member, or while there are none.
func (s *Groups) CommitOffsets(ctx context.Context, req *multiraftv1.CommitOffsetsRequest) (*multiraftv1.CommitOffsetsResponse, error) {
	if err := s.calls.Enter(); err != nil {
		return nil, err
	}
	defer s.calls.Exit()
	ctx, cancel := Bounded(ctx)
	defer cancel()
	offsets, err := s.committedOf(req)
	if err != nil {
		return nil, err
	}
	err = s.atCoordinator(ctx, req.GetGroup(), req, new(multiraftv1.CommitOffsetsResponse), func(reply func(error)) coordinator.Request {
		if req.GetMemberId() == "" {
			return &coordinator.Commit{Group: req.GetGroup(), Generation: -1, Offsets: offsets, Reply: reply}
		}
		return &coordinator.Commit{Group: req.GetGroup(), Generation: req.GetMemberEpoch(), Member: req.GetMemberId(), Offsets: offsets,
			Reply: func(err error) { reply(memberFailure(err)) }}
	})
	return &multiraftv1.CommitOffsetsResponse{}, err
}

func (s *Groups) committedOf(req *multiraftv1.CommitOffsetsRequest) (all []*coordinatorv1.Committed, err error) {
	if len(req.GetOffsets()) == 0 {
		return nil, reason.InvalidField("offsets", "the commit request must contain at least one offset")
	}
	table := s.core.Table()
	for _, o := range req.GetOffsets() {
		if err := positionIn(table, o.GetTopicId(), o.GetPartition()); err != nil {
			return nil, refused(s.core, err)
		}
		if o.GetOffset() < 0 {
			return nil, reason.InvalidField("offset", "%d is negative", o.GetOffset())
		}
		// The epoch is not known: with any other, Java's clients would ask for one that nobody knows, and begin anew.
		all = append(all, &coordinatorv1.Committed{TopicId: o.GetTopicId(), Partition: o.GetPartition(), Offset: o.GetOffset(), LeaderEpoch: -1, Metadata: o.GetMetadata()})
	}
	return all, nil
}

// DeleteConsumerGroup forgets a group without members.
func (s *Groups) DeleteConsumerGroup(ctx context.Context, req *multiraftv1.DeleteConsumerGroupRequest) (*multiraftv1.DeleteConsumerGroupResponse, error) {
	if err := s.calls.Enter(); err != nil {
		return nil, err
	}
	defer s.calls.Exit()
	ctx, cancel := Bounded(ctx)
	defer cancel()
	err := s.atCoordinator(ctx, req.GetGroup(), req, new(multiraftv1.DeleteConsumerGroupResponse), func(reply func(error)) coordinator.Request {
		return &coordinator.Delete{Group: req.GetGroup(), Reply: reply}
	})
	return &multiraftv1.DeleteConsumerGroupResponse{}, err
}

// coordinatorOf finds the Raft group that coordinates a group of consumers.
func (s *Groups) coordinatorOf(group string) (raftcore.GroupID, error) {
	meta := s.core.Table().Meta
	p, ok := meta.CoordinatorOf(group)
	if !ok {
		return 0, errNoCoordinators()
	}
	return raftcore.GroupID(meta.Coordinators().GetPartitions()[p].GetGroupId()), nil
}

// atCoordinator asks the coordinator of a group, here or there, for something that is answered with an error alone.
func (s *Groups) atCoordinator(ctx context.Context, group string, req proto.Message, resp any, ask func(reply func(error)) coordinator.Request) error {
	g, err := s.coordinatorOf(group)
	if err != nil {
		return err
	}
	type none = struct{}
	_, err = routeToLeader(ctx, s.routes, g, func(ctx context.Context, h *dispatch.Hosted) (none, error) {
		return consult(ctx, s.deps, h, func(reply func(none, error)) coordinator.Request {
			return ask(func(err error) { reply(none{}, err) })
		})
	}, func(o Origin, n raftcore.NodeID) (none, error) {
		return none{}, s.routes.remote.Call(ctx, n, o, lostUnknown, req, resp)
	})
	return err
}

// consult asks a coordinator that is led here, and waits for its answer.
func consult[T any](ctx context.Context, s *deps, h *dispatch.Hosted, ask func(reply func(T, error)) coordinator.Request) (T, error) {
	type end struct {
		value T
		err   error
	}
	ended := make(chan end, 1)
	s.core.Dispatch(dispatch.Routed{Group: h.Group, Msg: &actors.Coordinate{Request: ask(func(v T, err error) { ended <- end{v, err} })}})
	var none T
	select {
	case e := <-ended:
		return e.value, groupFailure(e.err)
	case <-ctx.Done():
		return none, ctx.Err()
	case <-s.calls.Closed.Done():
		return none, actors.ErrOutcomeUnknown
	}
}

// groupFailure is what a coordinator's refusals are called outside; what is none of them stays as it is.
func groupFailure(err error) error {
	switch {
	case errors.Is(err, coordinator.ErrInvalidGroup):
		return reason.InvalidField("group", "%v", err)
	case errors.Is(err, coordinator.ErrNoteTooLarge):
		return reason.InvalidField("metadata", "%v", err)
	case errors.Is(err, coordinator.ErrUnknownGroup):
		return reason.Errorf(reason.UnknownConsumerGroup, "%v", err)
	case errors.Is(err, coordinator.ErrNotEmpty), errors.Is(err, coordinator.ErrUnknownMember):
		return reason.Errorf(reason.ConsumerGroupInUse, "%v", coordinator.ErrNotEmpty)
	case errors.Is(err, coordinator.ErrFull):
		return reason.Errorf(reason.Overloaded, "%v", err)
	case errors.Is(err, coordinator.ErrNotStored):
		return reason.Errorf(reason.OutcomeUnknown, "%v", err)
	}
	return err
}
