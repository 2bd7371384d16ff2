package client

import (
	"context"

	"google.golang.org/grpc"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// ClusterDefaults returns the cluster-wide defaults that are set, under the names of Kafka's broker
// settings. docs/defaults.md lists them.
func (c *Client) ClusterDefaults(ctx context.Context) (map[string]string, error) {
	var resp *multiraftv1.DescribeClusterDefaultsResponse
	err := c.rpcClient.callWithRetries(ctx, unaryRequest{
		operationName:  "read the cluster-wide defaults",
		attemptTimeout: rpcAttemptTimeout,
		call: func(ctx context.Context, conn *grpc.ClientConn) (err error) {
			resp, err = multiraftv1.NewAdminServiceClient(conn).DescribeClusterDefaults(ctx,
				&multiraftv1.DescribeClusterDefaultsRequest{})
			return err
		},
	})
	return resp.GetDefaults(), err
}

// AlterClusterDefaults sets and resets cluster-wide defaults, all or none, and returns the defaults
// that are then set. It never changes the retention of an existing topic.
func (c *Client) AlterClusterDefaults(
	ctx context.Context, set map[string]string, reset ...string,
) (map[string]string, error) {
	const operation = "change the cluster-wide defaults"

	req := &multiraftv1.AlterClusterDefaultsRequest{Changes: settingsToProto(set)}
	for _, name := range reset {
		req.Changes = append(req.Changes, &multiraftv1.TopicSetting{Name: name})
	}

	var resp *multiraftv1.AlterClusterDefaultsResponse
	err := c.rpcClient.callWithRetries(ctx, unaryRequest{
		operationName:  operation,
		attemptTimeout: rpcAttemptTimeout,
		changesState:   true,
		call: func(ctx context.Context, conn *grpc.ClientConn) (err error) {
			resp, err = multiraftv1.NewAdminServiceClient(conn).AlterClusterDefaults(ctx, req)
			return err
		},
	})
	return resp.GetDefaults(), err
}
