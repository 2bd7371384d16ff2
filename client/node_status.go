package client

import (
	"context"

	"google.golang.org/grpc"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// NodeStatus returns the local state of one node, such as its free disk space. The response lists
// the node's replicas of the given Raft groups, or all its replicas if none is given.
func (c *Client) NodeStatus(
	ctx context.Context, node uint64, groups ...uint64,
) (*multiraftv1.NodeStatusResponse, error) {
	req := &multiraftv1.NodeStatusRequest{NodeId: node, GroupIds: groups}

	var resp *multiraftv1.NodeStatusResponse
	err := c.rpcClient.callWithRetries(ctx, unaryRequest{
		operationName:  "get node status",
		attemptTimeout: rpcAttemptTimeout,
		call: func(ctx context.Context, conn *grpc.ClientConn) (err error) {
			resp, err = multiraftv1.NewAdminServiceClient(conn).NodeStatus(ctx, req)
			return err
		},
	})
	return resp, err
}

// SetSealingPaused pauses or resumes the sorting of old records into sealed files, on all nodes.
// [Client.NodeStatus] reports the state of each node's sealing.
func (c *Client) SetSealingPaused(ctx context.Context, paused bool) error {
	return c.rpcClient.callWithRetries(ctx, unaryRequest{
		operationName:  "pause or resume sealing",
		attemptTimeout: rpcAttemptTimeout,
		call: func(ctx context.Context, conn *grpc.ClientConn) error {
			_, err := multiraftv1.NewAdminServiceClient(conn).SetSealing(ctx,
				&multiraftv1.SetSealingRequest{Paused: paused})
			return err
		},
	})
}
