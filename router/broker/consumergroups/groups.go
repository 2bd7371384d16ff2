package consumergroups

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
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker/lag"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// ConsumerGroups manages the consumer groups of both gRPC and Kafka clients.
type ConsumerGroups struct {
	deps       *request.Deps
	lagTracker *lag.Tracker
	lagMonitor *lag.Monitor
}

// New returns the consumer groups of a node, and their lag monitor, which the caller must run.
func New(d *request.Deps, lagTracker *lag.Tracker) (*ConsumerGroups, *lag.Monitor) {
	monitor := lag.NewMonitor(lagTracker, d.Backend, lagClusterAdapter{d}, d.Config.Tracer)
	return &ConsumerGroups{deps: d, lagTracker: lagTracker, lagMonitor: monitor}, monitor
}

// ListConsumerGroups lists the consumer groups of all coordinators, or only those of
// req.Coordinator if it is set.
func (s *ConsumerGroups) ListConsumerGroups(
	ctx context.Context, req *multiraftv1.ListConsumerGroupsRequest,
) (*multiraftv1.ListConsumerGroupsResponse, error) {
	ctx, endCall, err := request.BeginCall(ctx, s.deps.CallTracker)
	if err != nil {
		return nil, err
	}
	defer endCall()

	all := s.deps.Backend.Table().Meta.Coordinators().GetPartitions()
	switch {
	case len(all) == 0:
		return nil, request.NoCoordinators()
	case req.Coordinator != nil && int(req.GetCoordinator()) >= len(all):
		return nil, reason.InvalidField("coordinator",
			"the coordinator index is out of range: "+
				"the cluster has %d consumer group coordinators, numbered from 0", len(all))
	case req.Coordinator != nil:
		return s.listGroupsOfCoordinator(ctx, req.GetCoordinator(), req.GetByTopic())
	}

	responses := make([]*multiraftv1.ListConsumerGroupsResponse, len(all))
	errs := make([]error, len(all))
	var wg sync.WaitGroup
	for i := range all {
		wg.Go(func() { responses[i], errs[i] = s.listGroupsOfCoordinator(ctx, uint32(i), req.GetByTopic()) })
	}

	wg.Wait()
	resp := &multiraftv1.ListConsumerGroupsResponse{}
	for i, a := range responses {
		if errs[i] != nil {
			return nil, errs[i]
		}
		resp.Groups = append(resp.Groups, a.GetGroups()...)
	}

	slices.SortFunc(resp.Groups, func(a, b *multiraftv1.ConsumerGroupSummary) int {
		return cmp.Compare(a.GetGroup(), b.GetGroup())
	})
	return resp, nil
}

// listGroupsOfCoordinator lists the consumer groups of one coordinator.
func (s *ConsumerGroups) listGroupsOfCoordinator(
	ctx context.Context, coordinatorIndex uint32, byTopic bool,
) (*multiraftv1.ListConsumerGroupsResponse, error) {
	return request.RunAtLeader(ctx, s.deps.Routes,
		raftcore.GroupID(s.deps.Backend.Table().Meta.Coordinators().GetPartitions()[coordinatorIndex].GetGroupId()),
		request.ConnLostSafeToRetry,
		&multiraftv1.ListConsumerGroupsRequest{Coordinator: &coordinatorIndex, ByTopic: byTopic},
		func(ctx context.Context, h *dispatch.ReplicaHandle) (*multiraftv1.ListConsumerGroupsResponse, error) {
			all, err := callCoordinator(ctx, s.deps, h,
				func(reply func([]coordinator.GroupDescription, error)) coordinator.Request {
					return &coordinator.ListGroupsRequest{Reply: reply}
				})
			resp := &multiraftv1.ListConsumerGroupsResponse{}

			for _, d := range all {
				resp.Groups = append(resp.Groups, &multiraftv1.ConsumerGroupSummary{
					Group:       d.Group,
					State:       consumerGroupStateToAPI[d.State],
					Members:     uint32(len(d.Members) + len(d.ServerAssignedMembers)),
					Coordinator: uint64(s.deps.Backend.Node()),
				})
			}

			s.lagTracker.AddLag(resp.GetGroups(), byTopic)
			return resp, err
		})
}

// CommitOffsets commits offsets for a consumer group member. A request without a member ID is
// allowed only while the consumer group has no members, unless it is a reset.
func (s *ConsumerGroups) CommitOffsets(
	ctx context.Context, req *multiraftv1.CommitOffsetsRequest,
) (*multiraftv1.CommitOffsetsResponse, error) {
	ctx, endCall, err := request.BeginCall(ctx, s.deps.CallTracker)
	if err != nil {
		return nil, err
	}
	defer endCall()

	offsets, err := ParseOffsetCommit(s.deps, req)
	if err != nil {
		return nil, err
	}

	if req.GetMemberId() == "" || req.GetMemberEpoch() < 0 {
		if err := s.checkNoQueue(req.GetGroup()); err != nil {
			return nil, err
		}
	}

	if req.GetResetId() != "" {
		return &multiraftv1.CommitOffsetsResponse{}, s.resetOffsets(ctx, req, offsets)
	}

	err = s.runAtCoordinator(ctx, req.GetGroup(), req, new(multiraftv1.CommitOffsetsResponse),
		func(reply func(error)) coordinator.Request {
			if req.GetMemberId() == "" {
				return &coordinator.OffsetCommitRequest{
					Group:      req.GetGroup(),
					User:       access.UserFromContext(ctx),
					Generation: -1,
					Offsets:    offsets,
					Reply:      reply,
				}
			}

			return &coordinator.OffsetCommitRequest{
				Group:      req.GetGroup(),
				User:       access.UserFromContext(ctx),
				Generation: req.GetMemberEpoch(),
				MemberID:   req.GetMemberId(),
				Offsets:    offsets,
				Reply:      func(err error) { reply(MapGroupMemberError(err)) },
			}
		})
	return &multiraftv1.CommitOffsetsResponse{}, err
}

// ParseOffsetCommit validates an offset commit and converts it to the coordinator's form.
func ParseOffsetCommit(
	d *request.Deps, req *multiraftv1.CommitOffsetsRequest,
) (all []*coordinatorv1.Committed, err error) {
	if len(req.GetOffsets()) == 0 {
		return nil, reason.InvalidField("offsets", "the commit request must contain at least one offset")
	}

	if id := req.GetResetId(); len(id) > coordinator.ResetIDBytesMax || id != "" && req.GetMemberId() != "" {
		return nil, reason.InvalidField("reset_id", "a reset must have an ID of at most %d bytes, and no member ID",
			coordinator.ResetIDBytesMax)
	}

	table := d.Backend.Table()
	for _, o := range req.GetOffsets() {
		if err := request.CheckPartitionForOffsetCommit(table, o.GetTopicId(), o.GetPartition()); err != nil {
			return nil, request.ClientError(d.Backend, err)
		}
		if o.GetOffset() < 0 {
			return nil, reason.InvalidField("offset", "%d is negative", o.GetOffset())
		}

		// Commit the leader epoch as -1 (unknown). Java clients validate any other epoch with the
		// partition leader, and reset their position if the leader does not know it.
		all = append(all, &coordinatorv1.Committed{
			TopicId:     o.GetTopicId(),
			Partition:   o.GetPartition(),
			Offset:      o.GetOffset(),
			LeaderEpoch: -1,
			Metadata:    o.GetMetadata(),
		})
	}

	return all, nil
}

// DeleteConsumerGroup deletes a consumer group that has no members.
func (s *ConsumerGroups) DeleteConsumerGroup(
	ctx context.Context, req *multiraftv1.DeleteConsumerGroupRequest,
) (*multiraftv1.DeleteConsumerGroupResponse, error) {
	ctx, endCall, err := request.BeginCall(ctx, s.deps.CallTracker)
	if err != nil {
		return nil, err
	}
	defer endCall()

	err = s.runAtCoordinator(ctx, req.GetGroup(), req, new(multiraftv1.DeleteConsumerGroupResponse),
		func(reply func(error)) coordinator.Request {
			return &coordinator.DeleteGroupRequest{Group: req.GetGroup(), Reply: reply}
		})
	return &multiraftv1.DeleteConsumerGroupResponse{}, err
}

// checkNoQueue rejects a request that could create a consumer group with the name of a queue.
func (s *ConsumerGroups) checkNoQueue(group string) error {
	if s.deps.Backend.Table().Meta.IsQueueName(group) {
		return reason.Errorf(reason.QueueExists, "a queue is named %.80q; choose another name for the consumer group",
			group)
	}
	return nil
}

// coordinatorRaftGroup returns the Raft group that coordinates a consumer group.
func (s *ConsumerGroups) coordinatorRaftGroup(group string) (raftcore.GroupID, error) {
	meta := s.deps.Backend.Table().Meta
	p, ok := meta.CoordinatorOf(group)
	if !ok {
		return 0, request.NoCoordinators()
	}
	return raftcore.GroupID(meta.Coordinators().GetPartitions()[p].GetGroupId()), nil
}

// runAtCoordinator runs a request on a consumer group's coordinator and returns only its error. If
// this node leads the coordinator, it runs the request that newRequest builds. Otherwise it
// forwards req to the leader.
func (s *ConsumerGroups) runAtCoordinator(
	ctx context.Context,
	group string,
	req proto.Message,
	resp any,
	newRequest func(reply func(error)) coordinator.Request,
) error {
	return s.serveAtCoordinator(ctx, group, req, resp, func(ctx context.Context, h *dispatch.ReplicaHandle) error {
		return s.sendToCoordinator(ctx, h, newRequest)
	})
}

func (s *ConsumerGroups) sendToCoordinator(
	ctx context.Context, h *dispatch.ReplicaHandle, newRequest func(reply func(error)) coordinator.Request,
) error {
	_, err := callCoordinator(ctx, s.deps, h, func(reply func(struct{}, error)) coordinator.Request {
		return newRequest(func(err error) { reply(struct{}{}, err) })
	})
	return err
}

// serveAtCoordinator calls serve if this node is the consumer group's coordinator, and otherwise forwards req.
func (s *ConsumerGroups) serveAtCoordinator(
	ctx context.Context, group string, req proto.Message, resp any,
	serve func(context.Context, *dispatch.ReplicaHandle) error,
) error {
	g, err := s.coordinatorRaftGroup(group)
	if err != nil {
		return err
	}

	type none = struct{}
	_, err = request.RouteToLeaderAndAudit(ctx, s.deps.Routes, g, req,
		func(ctx context.Context, h *dispatch.ReplicaHandle) (none, error) {
			return none{}, serve(ctx, h)
		}, func(o request.Origin, n raftcore.NodeID) (none, error) {
			return none{}, s.deps.Config.RemoteCaller.Call(ctx, n, o, request.ConnLostOutcomeUnknown, req, resp)
		})
	return err
}

// ledReplica returns the local replica of g, if its published status is that of a leader.
func ledReplica(table *dispatch.Table, g raftcore.GroupID) (*dispatch.ReplicaHandle, bool) {
	h, ok := table.Replica(g)
	if !ok {
		return nil, false
	}

	st := h.Status.Load()
	return h, st != nil && st.Role == raftcore.Leader
}

// callCoordinator sends a request to a coordinator that this node leads and waits for the response.
func callCoordinator[T any](
	ctx context.Context,
	s *request.Deps,
	h *dispatch.ReplicaHandle,
	newRequest func(reply func(T, error)) coordinator.Request,
) (T, error) {
	v, err := request.CallReplica(ctx, s, h.Group, func(reply func(T, error)) actors.Request {
		return &actors.ConsumerGroupRequest{Request: newRequest(reply)}
	})
	return v, MapCoordinatorError(err)
}

// MapCoordinatorError maps a coordinator's errors to client errors. It returns other errors
// unchanged.
func MapCoordinatorError(err error) error {
	switch {
	case errors.Is(err, coordinator.ErrInvalidGroupID):
		return reason.InvalidField("group", "%v", err)
	case errors.Is(err, coordinator.ErrOffsetMetadataTooLarge):
		return reason.InvalidField("metadata", "%v", err)
	case errors.Is(err, coordinator.ErrUnknownGroup):
		return reason.Errorf(reason.UnknownConsumerGroup, "%v", err)
	case errors.Is(err, coordinator.ErrUnsafeReset):
		return reason.Errorf(reason.ConsumerGroupInUse, "%v", err)
	case errors.Is(err, coordinator.ErrGroupNotEmpty), errors.Is(err, coordinator.ErrUnknownMember):
		return reason.Errorf(reason.ConsumerGroupInUse, "%v", coordinator.ErrGroupNotEmpty)
	case errors.Is(err, coordinator.ErrLimitReached), errors.Is(err, coordinator.ErrOffsetMemoryFull),
		errors.Is(err, coordinator.ErrMemberMemoryFull):
		return reason.Errorf(reason.Overloaded, "%v", err)
	}
	return err
}
