package client

import (
	"context"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// NodeStatus returns the local state of one node, such as its free disk space. The response lists
// the node's replicas of the given Raft groups, or all its replicas if none is given.
func (c *Client) NodeStatus(
	ctx context.Context, node uint64, groups ...uint64,
) (*multiraftv1.NodeStatusResponse, error) {
	req := &multiraftv1.NodeStatusRequest{NodeId: node, GroupIds: groups}

	return callRPC(ctx, &c.rpcClient, "get node status", multiraftv1.AdminServiceClient.NodeStatus, req)
}

// SetSealingPaused pauses or resumes the sorting of old records into sealed files, on all nodes.
// [Client.NodeStatus] reports the state of each node's sealing.
func (c *Client) SetSealingPaused(ctx context.Context, paused bool) error {
	_, err := callRPC(ctx, &c.rpcClient, "pause or resume sealing", multiraftv1.AdminServiceClient.SetSealing,
		&multiraftv1.SetSealingRequest{Paused: paused})
	return err
}
