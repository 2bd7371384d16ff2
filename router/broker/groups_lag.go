package broker

import (
	"context"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/internal/lag"
	"github.com/multiraftd/multiraftd/router/reason"
)

// MeasureLag returns the end offsets and latest consumer fetches of the local replicas that req
// lists.
func (s *ConsumerGroups) MeasureLag(_ context.Context, req *multiraftv1.MeasureLagRequest) (*multiraftv1.MeasureLagResponse, error) {
	if err := s.calls.Enter(); err != nil {
		return nil, err
	}
	defer s.calls.Exit()
	if n := len(req.GetQuestions()); n > lag.QueriesPerCallMax {
		return nil, reason.InvalidField("questions", "the request has %d lag queries, which exceeds the limit of %d", n, lag.QueriesPerCallMax)
	}
	resp, err := s.lagMonitor.MeasureLocalReplicas(req)
	return resp, clientError(s.core, err)
}

// lagCluster implements [lag.Cluster].
type lagCluster struct{ *sharedDeps }

func (s lagCluster) CoordinatedGroups(ctx context.Context, offsetsMax int) (groups []*multiraftv1.DescribeConsumerGroupResponse, left int) {
	table := s.core.Table()
	for _, p := range table.Meta.Coordinators().GetPartitions() {
		h, ok := table.Hosted(raftcore.GroupID(p.GetGroupId()))
		if !ok {
			continue
		}
		if st := h.Board.Load(); st == nil || st.Role != raftcore.Leader {
			continue
		}
		surveyed, err := s.describeGroups(ctx, h, offsetsMax)
		if err != nil {
			continue // another node now leads this coordinator and measures its consumer groups
		}
		left += surveyed.OmittedGroups
		for _, g := range surveyed.Groups {
			offsetsMax -= len(g.Committed)
			groups = append(groups, describeConsumerGroup(s.core, g.Description, g.Committed))
		}
	}
	return groups, left
}

func (s lagCluster) describeGroups(ctx context.Context, h *dispatch.Hosted, offsetsMax int) (coordinator.GroupOffsetsResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, StatusTimeout)
	defer cancel()
	return callCoordinator(ctx, s.sharedDeps, h, func(reply func(coordinator.GroupOffsetsResponse, error)) coordinator.Request {
		return &coordinator.GroupOffsetsRequest{MaxOffsets: offsetsMax, Reply: reply}
	})
}

func (lagCluster) GroupOf(t *dispatch.Table, topic uint64, partition uint32) (raftcore.GroupID, error) {
	return raftGroupOf(t, topic, partition)
}

func (s lagCluster) ReplicaNodes(t *dispatch.Table, g raftcore.GroupID) []raftcore.NodeID {
	return s.routes.replicaNodes(t, g)
}

func (s lagCluster) MeasureAt(ctx context.Context, n raftcore.NodeID, req *multiraftv1.MeasureLagRequest) (*multiraftv1.MeasureLagResponse, error) {
	return forward[multiraftv1.MeasureLagResponse](access.WithoutCaller(ctx), s.routes, OriginOf(ctx), n, onLossRetry, req)
}

// ConsumerLag returns the latest measured lag of the consumer groups that this node coordinates,
// and the number of groups that were not measured because of the monitoring limit.
func (s *ConsumerGroups) ConsumerLag() (all []lag.TopicLag, left int) {
	return s.lagTracker.ConsumerLag()
}
