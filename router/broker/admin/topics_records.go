package admin

import (
	"context"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/broker/audit"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// DeleteRecords deletes the records of a partition before an offset. It rejects the same topics as
// Kafka's DeleteRecords request.
func (s *TopicAdmin) DeleteRecords(
	ctx context.Context, req *multiraftv1.DeleteRecordsRequest,
) (*multiraftv1.DeleteRecordsResponse, error) {
	ctx, endCall, err := request.BeginCall(ctx, s.deps.CallTracker)
	if err != nil {
		return nil, err
	}
	defer endCall()

	if req.GetBeforeOffset() < 0 {
		return nil, reason.InvalidField("before_offset", "%d is negative", req.GetBeforeOffset())
	}

	table := s.deps.Backend.Table()
	g, err := request.RaftGroupOf(table, req.GetTopicId(), req.GetPartition())
	if err != nil {
		return nil, request.ClientError(s.deps.Backend, err)
	}

	t, _ := table.Meta.Topic(req.GetTopicId())
	if c := t.GetConfig(); c.GetCompacting() && !metadata.CleanupPolicyOf(c).Delete {
		return nil, reason.InvalidField("topic_id",
			"cannot delete records of topic %s: its cleanup.policy does not include delete", t.GetName())
	}
	if metadata.IsFollowing(t) {
		return nil, reason.Errorf(reason.TopicReadOnly,
			"cannot delete records of topic %s: the topic is a read-only mirror of another cluster", t.GetName())
	}

	return request.RunAtLeader(ctx, s.deps.Routes, g, request.ConnLostOutcomeUnknown, req,
		func(ctx context.Context, h *dispatch.ReplicaHandle) (*multiraftv1.DeleteRecordsResponse, error) {
			audit.SetChangedNothing(ctx, true) // unless Logs.DeleteRecords proposes a truncation
			err := s.deps.Logs.DeleteRecords(ctx, h, raftcore.Offset(req.GetBeforeOffset()))
			return new(multiraftv1.DeleteRecordsResponse), err
		})
}
