package client

import (
	"context"

	"google.golang.org/grpc"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// ListConsumerGroups lists all consumer groups, including those used by Kafka clients, sorted by
// name.
func (c *Client) ListConsumerGroups(ctx context.Context) ([]*multiraftv1.ConsumerGroupSummary, error) {
	var resp *multiraftv1.ListConsumerGroupsResponse
	err := c.rpcClient.callConsumerService(ctx, "list consumer groups",
		func(ctx context.Context, s multiraftv1.ConsumerServiceClient) (err error) {
			resp, err = s.ListConsumerGroups(ctx, &multiraftv1.ListConsumerGroupsRequest{})
			return err
		})
	return resp.GetGroups(), err
}

// DescribeConsumerGroup returns the members, committed offsets and lag of a consumer group. The
// error is [UnknownConsumerGroup] if the consumer group does not exist.
func (c *Client) DescribeConsumerGroup(
	ctx context.Context, group string,
) (*multiraftv1.DescribeConsumerGroupResponse, error) {
	var resp *multiraftv1.DescribeConsumerGroupResponse
	err := c.rpcClient.callConsumerService(ctx, "describe consumer group "+group,
		func(ctx context.Context, s multiraftv1.ConsumerServiceClient) (err error) {
			resp, err = s.DescribeConsumerGroup(ctx, &multiraftv1.DescribeConsumerGroupRequest{Group: group})
			return err
		})
	return resp, err
}

// CommitOffsets sets the committed offsets of an inactive consumer group. The error is
// [ConsumerGroupInUse] if the consumer group has members.
func (c *Client) CommitOffsets(ctx context.Context, group string, offsets ...*multiraftv1.OffsetToCommit) error {
	return c.rpcClient.commitOffsets(ctx, &multiraftv1.CommitOffsetsRequest{Group: group, Offsets: offsets})
}

func (c *rpcClient) commitOffsets(ctx context.Context, req *multiraftv1.CommitOffsetsRequest) error {
	return c.callConsumerService(ctx, "commit offsets of consumer group "+req.GetGroup(),
		func(ctx context.Context, s multiraftv1.ConsumerServiceClient) error {
			_, err := s.CommitOffsets(ctx, req)
			return err
		})
}

func (c *rpcClient) consumerHeartbeat(
	ctx context.Context, req *multiraftv1.ConsumerHeartbeatRequest,
) (resp *multiraftv1.ConsumerHeartbeatResponse, err error) {
	err = c.callConsumerService(ctx, "send heartbeat to consumer group "+req.GetGroup(),
		func(ctx context.Context, s multiraftv1.ConsumerServiceClient) (err error) {
			resp, err = s.ConsumerHeartbeat(ctx, req)
			return err
		})
	return resp, err
}

// DeleteConsumerGroup deletes a consumer group and its committed offsets. The consumer group must
// have no members.
func (c *Client) DeleteConsumerGroup(ctx context.Context, group string) error {
	err := c.rpcClient.callConsumerService(ctx, "delete consumer group "+group,
		func(ctx context.Context, s multiraftv1.ConsumerServiceClient) error {
			_, err := s.DeleteConsumerGroup(ctx, &multiraftv1.DeleteConsumerGroupRequest{Group: group})
			return err
		})
	if isRetryRejected(err, UnknownConsumerGroup) {
		return nil // an earlier attempt deleted the consumer group
	}
	return err
}

func (c *rpcClient) callConsumerService(
	ctx context.Context, op string, call func(context.Context, multiraftv1.ConsumerServiceClient) error,
) error {
	return c.callWithRetries(ctx, unaryRequest{
		operationName:  op,
		attemptTimeout: rpcAttemptTimeout,
		changesState:   true,
		call: func(ctx context.Context, conn *grpc.ClientConn) error {
			return call(ctx, multiraftv1.NewConsumerServiceClient(conn))
		},
	})
}
