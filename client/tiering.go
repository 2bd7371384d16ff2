package client

import (
	"context"
	"fmt"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// VerifyRemoteObjects reads and checks the next part of a tiered partition's objects. Start with a
// fromOffset of 0, and continue with the response's NextOffset until that is 0.
func (c *Client) VerifyRemoteObjects(
	ctx context.Context, topic string, partition uint32, fromOffset int64,
) (*multiraftv1.VerifyRemoteObjectsResponse, error) {
	req := &multiraftv1.VerifyRemoteObjectsRequest{Topic: topic, Partition: partition, FromOffset: fromOffset}
	return callRPC(ctx, &c.rpcClient, fmt.Sprintf("verify the objects of %s/%d", topic, partition),
		multiraftv1.AdminServiceClient.VerifyRemoteObjects, req)
}

// ClaimRemoteStorage makes the cluster the owner of its bucket, so that it deletes objects again after
// a conflict with a clone. It returns the bucket's location. Without force, it refuses a bucket that has
// none of the cluster's objects.
func (c *Client) ClaimRemoteStorage(ctx context.Context, force bool) (location string, err error) {
	resp, err := callRPC(ctx, &c.rpcClient, "claim the remote storage",
		multiraftv1.AdminServiceClient.ClaimRemoteStorage, &multiraftv1.ClaimRemoteStorageRequest{Force: force})
	return resp.GetLocation(), err
}

// MoveRemoteStorage changes the cluster's remote storage to the location with which all nodes have been
// restarted. The cluster first checks that the location has every retained object. Repeat the call
// while the response has IsChecking.
func (c *Client) MoveRemoteStorage(ctx context.Context) (*multiraftv1.ClaimRemoteStorageResponse, error) {
	// One call reads many objects.
	request := unaryRequest{operationName: "move the remote storage", attemptTimeout: 4 * rpcAttemptTimeout}
	return callRPCWith(ctx, &c.rpcClient, request, multiraftv1.AdminServiceClient.ClaimRemoteStorage,
		&multiraftv1.ClaimRemoteStorageRequest{Move: true})
}
