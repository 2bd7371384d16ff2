package api

import (
	"context"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// consumerService implements multiraftv1.ConsumerServiceServer.
type consumerService struct{ *serviceDeps }

func (s *consumerService) ListConsumerGroups(
	ctx context.Context, req *multiraftv1.ListConsumerGroupsRequest,
) (*multiraftv1.ListConsumerGroupsResponse, error) {
	return callBroker(ctx, req, s.broker.ConsumerGroups.ListConsumerGroups)
}

func (s *consumerService) DescribeConsumerGroup(
	ctx context.Context, req *multiraftv1.DescribeConsumerGroupRequest,
) (*multiraftv1.DescribeConsumerGroupResponse, error) {
	return callBroker(ctx, req, s.broker.ConsumerGroups.DescribeConsumerGroup)
}

func (s *consumerService) DeleteConsumerGroup(
	ctx context.Context, req *multiraftv1.DeleteConsumerGroupRequest,
) (*multiraftv1.DeleteConsumerGroupResponse, error) {
	return callBroker(ctx, req, s.broker.ConsumerGroups.DeleteConsumerGroup)
}

func (s *consumerService) CommitOffsets(
	ctx context.Context, req *multiraftv1.CommitOffsetsRequest,
) (*multiraftv1.CommitOffsetsResponse, error) {
	return callBroker(ctx, req, s.broker.ConsumerGroups.CommitOffsets)
}

func (s *consumerService) ConsumerHeartbeat(
	ctx context.Context, req *multiraftv1.ConsumerHeartbeatRequest,
) (*multiraftv1.ConsumerHeartbeatResponse, error) {
	return callBroker(ctx, req, s.broker.ConsumerGroups.ConsumerHeartbeat)
}

func (s *consumerService) MeasureLag(
	ctx context.Context, req *multiraftv1.MeasureLagRequest,
) (*multiraftv1.MeasureLagResponse, error) {
	return callBroker(ctx, req, s.broker.ConsumerGroups.MeasureLag)
}
