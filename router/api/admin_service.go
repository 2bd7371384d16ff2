package api

import (
	"context"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// adminService implements multiraftv1.AdminServiceServer. GetTrace is in trace.go.
type adminService struct{ *serviceDeps }

func (s *adminService) CreateTopic(
	ctx context.Context, req *multiraftv1.CreateTopicRequest,
) (*multiraftv1.CreateTopicResponse, error) {
	return callBroker(ctx, req, s.broker.TopicAdmin.CreateTopic)
}

func (s *adminService) AlterTopic(
	ctx context.Context, req *multiraftv1.AlterTopicRequest,
) (*multiraftv1.AlterTopicResponse, error) {
	return callBroker(ctx, req, s.broker.TopicAdmin.AlterTopic)
}

func (s *adminService) AddPartitions(
	ctx context.Context, req *multiraftv1.AddPartitionsRequest,
) (*multiraftv1.AddPartitionsResponse, error) {
	return callBroker(ctx, req, s.broker.TopicAdmin.AddPartitions)
}

func (s *adminService) ListTopics(
	ctx context.Context, req *multiraftv1.ListTopicsRequest,
) (*multiraftv1.ListTopicsResponse, error) {
	return callBroker(ctx, req, s.broker.TopicAdmin.ListTopics)
}

func (s *adminService) DeleteTopic(
	ctx context.Context, req *multiraftv1.DeleteTopicRequest,
) (*multiraftv1.DeleteTopicResponse, error) {
	return callBroker(ctx, req, s.broker.TopicAdmin.DeleteTopic)
}

func (s *adminService) UndeleteTopic(
	ctx context.Context, req *multiraftv1.UndeleteTopicRequest,
) (*multiraftv1.UndeleteTopicResponse, error) {
	return callBroker(ctx, req, s.broker.TopicAdmin.UndeleteTopic)
}

func (s *adminService) ListDeletedTopics(
	ctx context.Context, req *multiraftv1.ListDeletedTopicsRequest,
) (*multiraftv1.ListDeletedTopicsResponse, error) {
	return callBroker(ctx, req, s.broker.TopicAdmin.ListDeletedTopics)
}

func (s *adminService) KeepDeletedTopics(
	ctx context.Context, req *multiraftv1.KeepDeletedTopicsRequest,
) (*multiraftv1.KeepDeletedTopicsResponse, error) {
	return callBroker(ctx, req, s.broker.TopicAdmin.KeepDeletedTopics)
}

func (s *adminService) ListAutoCreateBlocks(
	ctx context.Context, req *multiraftv1.ListAutoCreateBlocksRequest,
) (*multiraftv1.ListAutoCreateBlocksResponse, error) {
	return callBroker(ctx, req, s.broker.TopicAdmin.ListAutoCreateBlocks)
}

func (s *adminService) UnblockAutoCreate(
	ctx context.Context, req *multiraftv1.UnblockAutoCreateRequest,
) (*multiraftv1.UnblockAutoCreateResponse, error) {
	return callBroker(ctx, req, s.broker.TopicAdmin.UnblockAutoCreate)
}

func (s *adminService) BlockAutoCreate(
	ctx context.Context, req *multiraftv1.BlockAutoCreateRequest,
) (*multiraftv1.BlockAutoCreateResponse, error) {
	return callBroker(ctx, req, s.broker.TopicAdmin.BlockAutoCreate)
}

func (s *adminService) MovePartition(
	ctx context.Context, req *multiraftv1.MovePartitionRequest,
) (*multiraftv1.MovePartitionResponse, error) {
	return callBroker(ctx, req, s.broker.PlacementAdmin.MovePartition)
}

func (s *adminService) TransferLeader(
	ctx context.Context, req *multiraftv1.TransferLeaderRequest,
) (*multiraftv1.TransferLeaderResponse, error) {
	return callBroker(ctx, req, s.broker.PlacementAdmin.TransferLeader)
}

func (s *adminService) DescribeRebalancing(
	ctx context.Context, req *multiraftv1.DescribeRebalancingRequest,
) (*multiraftv1.DescribeRebalancingResponse, error) {
	return callBroker(ctx, req, s.broker.PlacementAdmin.DescribeRebalancing)
}

func (s *adminService) SetRebalancing(
	ctx context.Context, req *multiraftv1.SetRebalancingRequest,
) (*multiraftv1.SetRebalancingResponse, error) {
	return callBroker(ctx, req, s.broker.PlacementAdmin.SetRebalancing)
}

func (s *adminService) UnpinPartitions(
	ctx context.Context, req *multiraftv1.UnpinPartitionsRequest,
) (*multiraftv1.UnpinPartitionsResponse, error) {
	return callBroker(ctx, req, s.broker.PlacementAdmin.UnpinPartitions)
}

func (s *adminService) RegisterNode(
	ctx context.Context, req *multiraftv1.RegisterNodeRequest,
) (*multiraftv1.RegisterNodeResponse, error) {
	return callBroker(ctx, req, s.broker.NodeAdmin.RegisterNode)
}

func (s *adminService) JoinNode(
	ctx context.Context, req *multiraftv1.JoinNodeRequest,
) (*multiraftv1.JoinNodeResponse, error) {
	return callBroker(ctx, req, s.broker.NodeAdmin.JoinNode)
}

func (s *adminService) DrainNode(
	ctx context.Context, req *multiraftv1.DrainNodeRequest,
) (*multiraftv1.DrainNodeResponse, error) {
	return callBroker(ctx, req, s.broker.NodeAdmin.DrainNode)
}

func (s *adminService) RemoveNode(
	ctx context.Context, req *multiraftv1.RemoveNodeRequest,
) (*multiraftv1.RemoveNodeResponse, error) {
	return callBroker(ctx, req, s.broker.NodeAdmin.RemoveNode)
}

func (s *adminService) FinalizeUpgrade(
	ctx context.Context, req *multiraftv1.FinalizeUpgradeRequest,
) (*multiraftv1.FinalizeUpgradeResponse, error) {
	return callBroker(ctx, req, s.broker.NodeAdmin.FinalizeUpgrade)
}

func (s *adminService) NodeStatus(
	ctx context.Context, req *multiraftv1.NodeStatusRequest,
) (*multiraftv1.NodeStatusResponse, error) {
	return callBroker(ctx, req, s.broker.StatusReporter.NodeStatus)
}

func (s *adminService) DescribeGroup(
	ctx context.Context, req *multiraftv1.DescribeGroupRequest,
) (*multiraftv1.DescribeGroupResponse, error) {
	return callBroker(ctx, req, s.broker.StatusReporter.DescribeGroup)
}

func (s *adminService) ClusterStatus(
	ctx context.Context, req *multiraftv1.ClusterStatusRequest,
) (*multiraftv1.ClusterStatusResponse, error) {
	return callBroker(ctx, req, s.broker.StatusReporter.ClusterStatus)
}

func (s *adminService) ClusterHealth(
	ctx context.Context, req *multiraftv1.ClusterHealthRequest,
) (*multiraftv1.ClusterHealthResponse, error) {
	return callBroker(ctx, req, s.broker.StatusReporter.ClusterHealth)
}

func (s *adminService) CanStop(
	ctx context.Context, req *multiraftv1.CanStopRequest,
) (*multiraftv1.CanStopResponse, error) {
	return callBroker(ctx, req, s.broker.StatusReporter.CanStop)
}

func (s *adminService) FindCorruptPack(
	ctx context.Context, req *multiraftv1.FindCorruptPackRequest,
) (*multiraftv1.FindCorruptPackResponse, error) {
	return callBroker(ctx, req, s.broker.PackAdmin.FindCorruptPack)
}

func (s *adminService) DropCorruptPack(
	ctx context.Context, req *multiraftv1.DropCorruptPackRequest,
) (*multiraftv1.DropCorruptPackResponse, error) {
	return callBroker(ctx, req, s.broker.PackAdmin.DropCorruptPack)
}
