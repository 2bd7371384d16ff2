package consumergroups

import (
	"context"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker/lag"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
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

func (s lagClusterAdapter) CoordinatedGroups(ctx context.Context) (all []coordinator.GroupActivity) {
	table := s.deps.Backend.Table()
	for _, p := range table.Meta.Coordinators().GetPartitions() {
		all = append(all, s.queryCoordinator(ctx, table, raftcore.GroupID(p.GetGroupId()), nil).Activity...)
	}
	return all
}

func (s lagClusterAdapter) DescribeGroups(
	ctx context.Context, names []string,
) (all []*multiraftv1.DescribeConsumerGroupResponse) {
	table := s.deps.Backend.Table()
	coordinators := table.Meta.Coordinators().GetPartitions()
	namesByCoordinator := make([][]string, len(coordinators))
	for _, name := range names {
		if i, ok := table.Meta.CoordinatorOf(name); ok {
			namesByCoordinator[i] = append(namesByCoordinator[i], name)
		}
	}

	for i, names := range namesByCoordinator {
		if len(names) == 0 {
			continue
		}
		for _, g := range s.queryCoordinator(ctx, table, raftcore.GroupID(coordinators[i].GetGroupId()), names).Groups {
			all = append(all, describeConsumerGroup(s.deps.Backend, g.GroupDescription, g.CommittedOffsets))
		}
	}
	return all
}

// queryCoordinator sends a GroupOffsetsRequest to the coordinator with Raft group g. The response is
// empty unless this node leads the coordinator.
func (s lagClusterAdapter) queryCoordinator(
	ctx context.Context, table *dispatch.Table, g raftcore.GroupID, names []string,
) (none coordinator.GroupOffsetsResponse) {
	h, ok := ledReplica(table, g)
	if !ok {
		return none
	}

	ctx, cancel := context.WithTimeout(ctx, request.StatusTimeout)
	defer cancel()

	resp, err := callCoordinator(ctx, s.deps, h,
		func(reply func(coordinator.GroupOffsetsResponse, error)) coordinator.Request {
			return &coordinator.GroupOffsetsRequest{Groups: names, Reply: reply}
		})
	if err != nil {
		return none // another node now leads the coordinator and measures its consumer groups' lag
	}
	return resp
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

// ConsumerLag returns the latest measured lag of the consumer groups that this node coordinates. See
// [lag.Tracker.ConsumerLag].
func (s *ConsumerGroups) ConsumerLag() (all []lag.TopicLag, skippedGroups int) {
	return s.lagTracker.ConsumerLag()
}
