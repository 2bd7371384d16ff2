package api

import (
	"context"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// adminService implements multiraftv1.AdminServiceServer. GetTrace is in trace.go.
type adminService struct{ *serviceDeps }

func (s *adminService) CreateTopic(ctx context.Context, req *multiraftv1.CreateTopicRequest) (*multiraftv1.CreateTopicResponse, error) {
	return callBroker(ctx, req, s.broker.Topics.CreateTopic)
}

func (s *adminService) AlterTopic(ctx context.Context, req *multiraftv1.AlterTopicRequest) (*multiraftv1.AlterTopicResponse, error) {
	return callBroker(ctx, req, s.broker.Topics.AlterTopic)
}

func (s *adminService) AddPartitions(ctx context.Context, req *multiraftv1.AddPartitionsRequest) (*multiraftv1.AddPartitionsResponse, error) {
	return callBroker(ctx, req, s.broker.Topics.AddPartitions)
}

func (s *adminService) ListTopics(ctx context.Context, req *multiraftv1.ListTopicsRequest) (*multiraftv1.ListTopicsResponse, error) {
	return callBroker(ctx, req, s.broker.Topics.ListTopics)
}

func (s *adminService) DeleteTopic(ctx context.Context, req *multiraftv1.DeleteTopicRequest) (*multiraftv1.DeleteTopicResponse, error) {
	return callBroker(ctx, req, s.broker.Topics.DeleteTopic)
}

func (s *adminService) UndeleteTopic(ctx context.Context, req *multiraftv1.UndeleteTopicRequest) (*multiraftv1.UndeleteTopicResponse, error) {
	return callBroker(ctx, req, s.broker.Topics.UndeleteTopic)
}

func (s *adminService) ListDeletedTopics(ctx context.Context, req *multiraftv1.ListDeletedTopicsRequest) (*multiraftv1.ListDeletedTopicsResponse, error) {
	return callBroker(ctx, req, s.broker.Topics.ListDeletedTopics)
}

func (s *adminService) KeepDeletedTopics(ctx context.Context, req *multiraftv1.KeepDeletedTopicsRequest) (*multiraftv1.KeepDeletedTopicsResponse, error) {
	return callBroker(ctx, req, s.broker.Topics.KeepDeletedTopics)
}

func (s *adminService) MovePartition(ctx context.Context, req *multiraftv1.MovePartitionRequest) (*multiraftv1.MovePartitionResponse, error) {
	return callBroker(ctx, req, s.broker.Placement.MovePartition)
}

func (s *adminService) TransferLeader(ctx context.Context, req *multiraftv1.TransferLeaderRequest) (*multiraftv1.TransferLeaderResponse, error) {
	return callBroker(ctx, req, s.broker.Placement.TransferLeader)
}

func (s *adminService) RegisterNode(ctx context.Context, req *multiraftv1.RegisterNodeRequest) (*multiraftv1.RegisterNodeResponse, error) {
	return callBroker(ctx, req, s.broker.Nodes.RegisterNode)
}

func (s *adminService) JoinNode(ctx context.Context, req *multiraftv1.JoinNodeRequest) (*multiraftv1.JoinNodeResponse, error) {
	return callBroker(ctx, req, s.broker.Nodes.JoinNode)
}

func (s *adminService) DrainNode(ctx context.Context, req *multiraftv1.DrainNodeRequest) (*multiraftv1.DrainNodeResponse, error) {
	return callBroker(ctx, req, s.broker.Nodes.DrainNode)
}

func (s *adminService) RemoveNode(ctx context.Context, req *multiraftv1.RemoveNodeRequest) (*multiraftv1.RemoveNodeResponse, error) {
	return callBroker(ctx, req, s.broker.Nodes.RemoveNode)
}

func (s *adminService) FinalizeUpgrade(ctx context.Context, req *multiraftv1.FinalizeUpgradeRequest) (*multiraftv1.FinalizeUpgradeResponse, error) {
	return callBroker(ctx, req, s.broker.Nodes.FinalizeUpgrade)
}

func (s *adminService) NodeStatus(ctx context.Context, req *multiraftv1.NodeStatusRequest) (*multiraftv1.NodeStatusResponse, error) {
	return callBroker(ctx, req, s.broker.Status.NodeStatus)
}

func (s *adminService) DescribeGroup(ctx context.Context, req *multiraftv1.DescribeGroupRequest) (*multiraftv1.DescribeGroupResponse, error) {
	return callBroker(ctx, req, s.broker.Status.DescribeGroup)
}

func (s *adminService) ClusterStatus(ctx context.Context, req *multiraftv1.ClusterStatusRequest) (*multiraftv1.ClusterStatusResponse, error) {
	return callBroker(ctx, req, s.broker.Status.ClusterStatus)
}

func (s *adminService) ClusterHealth(ctx context.Context, req *multiraftv1.ClusterHealthRequest) (*multiraftv1.ClusterHealthResponse, error) {
	return callBroker(ctx, req, s.broker.Status.ClusterHealth)
}

func (s *adminService) CanStop(ctx context.Context, req *multiraftv1.CanStopRequest) (*multiraftv1.CanStopResponse, error) {
	return callBroker(ctx, req, s.broker.Status.CanStop)
}
