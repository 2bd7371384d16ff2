package client

import (
	"context"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// ListConsumerGroups lists all consumer groups, including those used by Kafka clients, sorted by
// name.
func (c *Client) ListConsumerGroups(ctx context.Context) ([]*multiraftv1.ConsumerGroupSummary, error) {
	resp, err := callRPC(ctx, &c.rpcClient, "list consumer groups",
		multiraftv1.ConsumerServiceClient.ListConsumerGroups, &multiraftv1.ListConsumerGroupsRequest{})
	return resp.GetGroups(), err
}

// DescribeConsumerGroup returns the members, committed offsets and lag of a consumer group. The
// error is [UnknownConsumerGroup] if the consumer group does not exist.
func (c *Client) DescribeConsumerGroup(
	ctx context.Context, group string,
) (*multiraftv1.DescribeConsumerGroupResponse, error) {
	return callRPC(ctx, &c.rpcClient, "describe consumer group "+group,
		multiraftv1.ConsumerServiceClient.DescribeConsumerGroup,
		&multiraftv1.DescribeConsumerGroupRequest{Group: group})
}

// CommitOffsets sets the committed offsets of an inactive consumer group. The error is
// [ConsumerGroupInUse] if the consumer group has members.
func (c *Client) CommitOffsets(ctx context.Context, group string, offsets ...*multiraftv1.OffsetToCommit) error {
	return c.rpcClient.commitOffsets(ctx, &multiraftv1.CommitOffsetsRequest{Group: group, Offsets: offsets})
}

func (c *rpcClient) commitOffsets(ctx context.Context, req *multiraftv1.CommitOffsetsRequest) error {
	_, err := callRPC(ctx, c, "commit offsets of consumer group "+req.GetGroup(),
		multiraftv1.ConsumerServiceClient.CommitOffsets, req)
	return err
}

func (c *rpcClient) consumerHeartbeat(
	ctx context.Context, req *multiraftv1.ConsumerHeartbeatRequest,
) (*multiraftv1.ConsumerHeartbeatResponse, error) {
	return callRPC(ctx, c, "send heartbeat to consumer group "+req.GetGroup(),
		multiraftv1.ConsumerServiceClient.ConsumerHeartbeat, req)
}

// DeleteConsumerGroup deletes a consumer group and its committed offsets. The consumer group must
// have no members.
func (c *Client) DeleteConsumerGroup(ctx context.Context, group string) error {
	_, err := callRPC(ctx, &c.rpcClient, "delete consumer group "+group,
		multiraftv1.ConsumerServiceClient.DeleteConsumerGroup, &multiraftv1.DeleteConsumerGroupRequest{Group: group})
	if isRetryRejected(err, UnknownConsumerGroup) {
		return nil // an earlier attempt deleted the consumer group
	}
	return err
}
