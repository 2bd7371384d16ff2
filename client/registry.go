package client

import (
	"context"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// DescribeRegistry returns the port of the schema registry on the node that serves the call. If topic
// is not empty, it also reports whether the topic has schemas.
func (c *Client) DescribeRegistry(ctx context.Context, topic string) (*multiraftv1.DescribeRegistryResponse, error) {
	return callRPC(ctx, &c.rpcClient, "describe the schema registry",
		multiraftv1.AdminServiceClient.DescribeRegistry, &multiraftv1.DescribeRegistryRequest{Topic: topic})
}
