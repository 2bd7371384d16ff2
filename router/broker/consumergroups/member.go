package consumergroups

import (
	"context"
	"errors"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/transport/guard"
)

// fastHeartbeatIntervalMillis is the heartbeat interval of a consumer group member that cannot
// start reading a newly assigned partition yet, because an open transaction may still change the
// partition's committed offset.
const fastHeartbeatIntervalMillis = 200

// ConsumerHeartbeat processes a consumer group member's heartbeat and returns its partition
// assignment.
func (s *ConsumerGroups) ConsumerHeartbeat(
	ctx context.Context, req *multiraftv1.ConsumerHeartbeatRequest,
) (*multiraftv1.ConsumerHeartbeatResponse, error) {
	ctx, endCall, err := request.BeginCall(ctx, s.deps.CallTracker)
	if err != nil {
		return nil, err
	}
	defer endCall()

	if err := validateHeartbeatRequest(req); err != nil {
		return nil, err
	}
	if req.GetMemberEpoch() == 0 {
		if err := s.checkNoQueue(req.GetGroup()); err != nil {
			return nil, err
		}
	}
	if request.OriginFromContext(ctx).ForwardedHops == 0 {
		req.Host = guard.ClientHost(ctx)
	}

	g, err := s.coordinatorRaftGroup(req.GetGroup())
	if err != nil {
		return nil, err
	}

	return request.RunAtLeader(ctx, s.deps.Routes, g, request.ConnLostOutcomeUnknown, req,
		func(ctx context.Context, h *dispatch.ReplicaHandle) (*multiraftv1.ConsumerHeartbeatResponse, error) {
			return s.handleHeartbeatAsCoordinator(ctx, h, req)
		})
}

func validateHeartbeatRequest(req *multiraftv1.ConsumerHeartbeatRequest) error {
	leaving := req.GetMemberEpoch() == coordinator.MemberEpochLeave
	switch {
	case req.GetMemberId() == "" || len(req.GetMemberId()) > coordinator.GroupIDBytesMax:
		return reason.InvalidField("member_id", "the member ID must be 1 to %d bytes long", coordinator.GroupIDBytesMax)
	case len(req.GetClientId()) > coordinator.GroupIDBytesMax:
		return reason.InvalidField("client_id", "the client ID must be at most %d bytes long",
			coordinator.GroupIDBytesMax)
	case req.GetMemberEpoch() < 0 && !leaving:
		return reason.InvalidField("member_epoch", "%d is not a valid member epoch", req.GetMemberEpoch())
	case len(req.GetTopics()) == 0 && !leaving:
		return reason.InvalidField("topics", "the consumer must subscribe to at least one topic")
	case req.GetReleaseTimeoutMs() == 0 && !leaving:
		return reason.InvalidField("release_timeout_ms", "this field is required")
	}
	return nil
}

func (s *ConsumerGroups) handleHeartbeatAsCoordinator(
	ctx context.Context, h *dispatch.ReplicaHandle, req *multiraftv1.ConsumerHeartbeatRequest,
) (*multiraftv1.ConsumerHeartbeatResponse, error) {
	reads := []coordinator.Partition{}
	for _, t := range req.GetReads() {
		for _, p := range t.GetPartitions() {
			reads = append(reads, coordinator.Partition{TopicID: t.GetTopicId(), PartitionIndex: p})
		}
	}

	assigned, err := callCoordinator(ctx, s.deps, h,
		func(reply func(coordinator.ConsumerHeartbeatResponse, error)) coordinator.Request {
			return &coordinator.ConsumerHeartbeatRequest{
				Group:       req.GetGroup(),
				User:        access.UserFromContext(ctx),
				MemberID:    req.GetMemberId(),
				MemberEpoch: req.GetMemberEpoch(),
				// Kafka's tools expect a member's host to start with a slash.
				ClientID:               req.GetClientId(),
				ClientHost:             "/" + req.GetHost(),
				RebalanceTimeoutMillis: int64(req.GetReleaseTimeoutMs()),
				SubscribedTopics:       req.GetTopics(),
				OwnedPartitions:        reads,
				// The gRPC API cannot subscribe to a topic pattern, but the same member ID may have
				// set one through the Kafka protocol. Clear the pattern, because it would match
				// topics without any ACL check.
				TopicPattern: new(string),
				Reply: func(a coordinator.ConsumerHeartbeatResponse, err error) {
					reply(a, MapGroupMemberError(err))
				},
			}
		})
	if err != nil {
		return nil, err
	}

	committed, unstable, err := s.fetchStableOffsets(ctx, h, req.GetGroup(), req.GetMemberId(),
		subtractPartitions(assigned.Assignment, reads))
	if err != nil {
		return nil, err
	}

	// Omit from the assignment each partition whose committed offset an open transaction may still
	// change. Failing the whole heartbeat instead would also stop the member from reading and
	// releasing its other partitions.
	resp := &multiraftv1.ConsumerHeartbeatResponse{
		MemberEpoch:         assigned.MemberEpoch,
		HeartbeatIntervalMs: uint32(assigned.HeartbeatIntervalMillis),
		Reads: partitionsByTopic(s.deps.Backend.Table().Meta,
			subtractPartitions(assigned.Assignment, unstable)),
		Committed:           committed,
		AwaitsStableOffsets: len(unstable) > 0,
	}
	if resp.GetAwaitsStableOffsets() {
		resp.HeartbeatIntervalMs = min(resp.GetHeartbeatIntervalMs(), fastHeartbeatIntervalMillis)
	}
	return resp, nil
}

// MapGroupMemberError converts the coordinator's errors about group membership, such as a fenced
// member epoch, to client errors.
func MapGroupMemberError(err error) error {
	switch {
	case errors.Is(err, coordinator.ErrUnknownMember), errors.Is(err, coordinator.ErrFencedEpoch),
		errors.Is(err, coordinator.ErrStaleEpoch),
		errors.Is(err, coordinator.ErrOldGeneration):
		return reason.Errorf(reason.ConsumerReplaced,
			"this member was removed from the consumer group and must rejoin: %v", err)
	case errors.Is(err, coordinator.ErrCannotConvertGroup):
		return reason.Errorf(reason.ConsumerGroupInUse,
			"cannot join the consumer group: %v; use a different consumer group", err)
	}
	return err
}

func subtractPartitions(all, toRemove []coordinator.Partition) (remaining []coordinator.Partition) {
	out := map[coordinator.Partition]bool{}
	for _, p := range toRemove {
		out[p] = true
	}

	for _, p := range all {
		if !out[p] {
			remaining = append(remaining, p)
		}
	}
	return remaining
}

// partitionsByTopic groups partitions by topic and adds the topic names. The input must list the
// partitions of each topic consecutively.
func partitionsByTopic(meta *metadata.State, all []coordinator.Partition) (topics []*multiraftv1.PartitionsOfTopic) {
	for _, p := range all {
		if n := len(topics); n == 0 || topics[n-1].GetTopicId() != p.TopicID {
			t, _ := meta.Topic(p.TopicID)
			topics = append(topics, &multiraftv1.PartitionsOfTopic{Topic: t.GetName(), TopicId: p.TopicID})
		}
		last := topics[len(topics)-1]
		last.Partitions = append(last.Partitions, p.PartitionIndex)
	}
	return topics
}

// fetchStableOffsets returns a consumer group's committed offsets for the given partitions. The
// second result lists the partitions whose offsets an open transaction may still change. The caller
// must not give those partitions to the member yet.
func (s *ConsumerGroups) fetchStableOffsets(
	ctx context.Context, h *dispatch.ReplicaHandle, group, memberID string, partitions []coordinator.Partition,
) ([]*multiraftv1.ConsumerPosition, []coordinator.Partition, error) {
	if len(partitions) == 0 {
		return nil, nil, nil
	}

	// The coordinator's actor writes this slice, so read it only after the coordinator has replied.
	var unstable []coordinator.Partition
	committed, err := callCoordinator(ctx, s.deps, h,
		func(reply func([]*coordinatorv1.Committed, error)) coordinator.Request {
			return &coordinator.OffsetFetchRequest{
				Group:                       group,
				Partitions:                  partitions,
				Reply:                       reply,
				RequireStable:               true,
				MemberAwaitingStableOffsets: memberID,
				OnUnstableOffset:            func(p coordinator.Partition) { unstable = append(unstable, p) },
			}
		})
	if err != nil {
		return nil, nil, err
	}
	return listConsumerPositions(s.deps.Backend.Table().Meta, nil, committed), unstable, nil
}
