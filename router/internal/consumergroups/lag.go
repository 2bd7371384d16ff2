package consumergroups

import (
	"context"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/internal/lag"
	"github.com/multiraftd/multiraftd/router/internal/request"
	"github.com/multiraftd/multiraftd/router/reason"
)

// MeasureLag returns the data for computing consumer lag. For each partition and consumer that req
// lists, it returns the local replica's log end offset and that consumer's latest fetch.
func (s *ConsumerGroups) MeasureLag(
	_ context.Context, req *multiraftv1.MeasureLagRequest,
) (*multiraftv1.MeasureLagResponse, error) {
	if err := s.deps.CallTracker.BeginCall(); err != nil {
		return nil, err
	}
	defer s.deps.CallTracker.EndCall()

	if n := len(req.GetQuestions()); n > lag.QueriesPerRPCMax {
		return nil, reason.InvalidField("questions", "the request has %d lag queries, which exceeds the limit of %d",
			n, lag.QueriesPerRPCMax)
	}

	resp, err := s.lagMonitor.MeasureLocalReplicas(req)
	return resp, request.ClientError(s.deps.Backend, err)
}

// lagClusterAdapter implements [lag.Cluster], through which the lag monitor reaches consumer group
// coordinators and other nodes.
type lagClusterAdapter struct{ deps *request.Deps }

func (s lagClusterAdapter) CoordinatedGroups(
	ctx context.Context, offsetsMax int,
) (groups []*multiraftv1.DescribeConsumerGroupResponse, skippedGroups int) {
	table := s.deps.Backend.Table()
	for _, p := range table.Meta.Coordinators().GetPartitions() {
		h, ok := table.Hosted(raftcore.GroupID(p.GetGroupId()))
		if !ok {
			continue
		}
		if st := h.Board.Load(); st == nil || st.Role != raftcore.Leader {
			continue
		}

		surveyed, err := s.fetchGroupOffsets(ctx, h, offsetsMax)
		if err != nil {
			continue // another node now leads the coordinator and measures its consumer groups' lag
		}

		skippedGroups += surveyed.OmittedGroupCount
		for _, g := range surveyed.Groups {
			offsetsMax -= len(g.CommittedOffsets)
			groups = append(groups, describeConsumerGroup(s.deps.Backend, g.GroupDescription, g.CommittedOffsets))
		}
	}
	return groups, skippedGroups
}

func (s lagClusterAdapter) fetchGroupOffsets(
	ctx context.Context, h *dispatch.Hosted, offsetsMax int,
) (coordinator.GroupOffsetsResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, request.StatusTimeout)
	defer cancel()
	return callCoordinator(ctx, s.deps, h,
		func(reply func(coordinator.GroupOffsetsResponse, error)) coordinator.Request {
			return &coordinator.GroupOffsetsRequest{MaxOffsets: offsetsMax, Reply: reply}
		})
}

func (lagClusterAdapter) RaftGroupOf(t *dispatch.Table, topic uint64, partition uint32) (raftcore.GroupID, error) {
	return request.RaftGroupOf(t, topic, partition)
}

func (s lagClusterAdapter) ReplicaNodes(t *dispatch.Table, g raftcore.GroupID) []raftcore.NodeID {
	return request.ReplicaNodes(t, g)
}

func (s lagClusterAdapter) MeasureLagOnNode(
	ctx context.Context, n raftcore.NodeID, req *multiraftv1.MeasureLagRequest,
) (*multiraftv1.MeasureLagResponse, error) {
	return request.ForwardToNode[multiraftv1.MeasureLagResponse](access.ContextWithoutCaller(ctx), s.deps.Routes,
		request.OriginFromContext(ctx), n, request.ConnLostSafeToRetry, req)
}

// ConsumerLag returns the latest measured lag of the consumer groups that this node coordinates.
// skippedGroups counts the consumer groups that were not measured, because the node monitors only a
// limited number of committed offsets.
func (s *ConsumerGroups) ConsumerLag() (all []lag.TopicLag, skippedGroups int) {
	return s.lagTracker.ConsumerLag()
}
