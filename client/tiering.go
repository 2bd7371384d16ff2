package client

import (
	"context"
	"fmt"

	"google.golang.org/grpc"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// VerifyRemoteObjects reads and checks the next part of a tiered partition's objects. Start with a
// fromOffset of 0, and continue with the response's NextOffset until that is 0.
func (c *Client) VerifyRemoteObjects(
	ctx context.Context, topic string, partition uint32, fromOffset int64,
) (resp *multiraftv1.VerifyRemoteObjectsResponse, err error) {
	req := &multiraftv1.VerifyRemoteObjectsRequest{Topic: topic, Partition: partition, FromOffset: fromOffset}
	err = c.rpcClient.callWithRetries(ctx, unaryRequest{
		operationName:  fmt.Sprintf("verify the objects of %s/%d", topic, partition),
		attemptTimeout: rpcAttemptTimeout,
		call: func(ctx context.Context, conn *grpc.ClientConn) (err error) {
			resp, err = multiraftv1.NewAdminServiceClient(conn).VerifyRemoteObjects(ctx, req)
			return err
		},
	})
	return resp, err
}

// ClaimRemoteStorage makes the cluster the owner of its bucket, so that it deletes objects again after
// a conflict with a clone. It returns the bucket's location. Without force, it refuses a bucket that has
// none of the cluster's objects.
func (c *Client) ClaimRemoteStorage(ctx context.Context, force bool) (location string, err error) {
	err = c.rpcClient.callWithRetries(ctx, unaryRequest{
		operationName:  "claim the remote storage",
		attemptTimeout: rpcAttemptTimeout,
		changesState:   true,
		call: func(ctx context.Context, conn *grpc.ClientConn) error {
			resp, err := multiraftv1.NewAdminServiceClient(conn).ClaimRemoteStorage(ctx,
				&multiraftv1.ClaimRemoteStorageRequest{Force: force})
			location = resp.GetLocation()
			return err
		},
	})
	return location, err
}

// MoveRemoteStorage changes the cluster's remote storage to the location with which all nodes have been
// restarted. The cluster first checks that the location has every retained object. Repeat the call
// while the response has IsChecking.
func (c *Client) MoveRemoteStorage(ctx context.Context) (resp *multiraftv1.ClaimRemoteStorageResponse, err error) {
	err = c.rpcClient.callWithRetries(ctx, unaryRequest{
		operationName:  "move the remote storage",
		attemptTimeout: 4 * rpcAttemptTimeout, // one call reads many objects
		changesState:   true,
		call: func(ctx context.Context, conn *grpc.ClientConn) (err error) {
			resp, err = multiraftv1.NewAdminServiceClient(conn).ClaimRemoteStorage(ctx,
				&multiraftv1.ClaimRemoteStorageRequest{Move: true})
			return err
		},
	})
	return resp, err
}
