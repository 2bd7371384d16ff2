package client

import (
	"context"
	"crypto/rand"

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
// [ConsumerGroupInUse] if the consumer group has members. For such a group, use
// [Client.ResetOffsets].
func (c *Client) CommitOffsets(ctx context.Context, group string, offsets ...*multiraftv1.OffsetToCommit) error {
	return c.rpcClient.commitOffsets(ctx, &multiraftv1.CommitOffsetsRequest{Group: group, Offsets: offsets})
}

// ResetOffsets sets the committed offsets of a consumer group, even while its consumers run. The
// members lose their partitions, rejoin and continue from the committed offsets. The reset takes
// effect at most once, although the client retries it.
//
// If the consumers could not follow safely, nothing changes, and the error is [ConsumerGroupInUse]
// with the cause. [Client.DescribeConsumerGroup] reports that cause in advance.
func (c *Client) ResetOffsets(ctx context.Context, group string, offsets ...*multiraftv1.OffsetToCommit) error {
	_, err := callRPC(ctx, &c.rpcClient, "reset offsets of consumer group "+group,
		multiraftv1.ConsumerServiceClient.CommitOffsets,
		&multiraftv1.CommitOffsetsRequest{Group: group, Offsets: offsets, ResetId: rand.Text()})
	return err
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
