package client

import (
	"context"
	"errors"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// ClusterDefaults returns the cluster-wide defaults that are set, under the names of Kafka's broker
// settings. docs/defaults.md lists them. A cluster of an earlier release has none.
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
	if isUnknownMethod(err) {
		return nil, nil
	}
	return resp.GetDefaults(), err
}

// AlterClusterDefaults sets and resets cluster-wide defaults, all or none, and returns the defaults
// that are then set. It never changes the retention of an existing topic. The call fails with
// [UpgradeIncomplete] before cluster version 10.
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
	if isUnknownMethod(err) {
		return nil, &Error{Op: operation, Code: codes.FailedPrecondition, Reason: UpgradeIncomplete,
			Message: "the node runs an earlier release; upgrade all nodes, then run mrctl cluster finalize"}
	}
	return resp.GetDefaults(), err
}

// isUnknownMethod reports whether err comes from a node whose release lacks the call.
func isUnknownMethod(err error) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && e.Code == codes.Unimplemented && !e.addrLacksClientAPI()
}
