package client

import (
	"context"

	"google.golang.org/grpc"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// DescribeRegistry returns the port of the schema registry on the node that serves the call. If topic
// is not empty, it also reports whether the topic has schemas.
func (c *Client) DescribeRegistry(ctx context.Context, topic string) (*multiraftv1.DescribeRegistryResponse, error) {
	var resp *multiraftv1.DescribeRegistryResponse
	err := c.rpcClient.callWithRetries(ctx, unaryRequest{
		operationName:  "describe the schema registry",
		attemptTimeout: rpcAttemptTimeout,
		call: func(ctx context.Context, conn *grpc.ClientConn) (err error) {
			resp, err = multiraftv1.NewAdminServiceClient(conn).DescribeRegistry(ctx,
				&multiraftv1.DescribeRegistryRequest{Topic: topic})
			return err
		},
	})
	return resp, err
}
