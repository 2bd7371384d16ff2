package grpcapi

import (
	"context"
	"strconv"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/multiraftd/multiraftd/router/reason"
)

// clusterIDMetadataKey is the metadata key for a cluster ID. A request carries the ID of the
// intended cluster, and a response carries the server's own. A request without the key is not
// checked.
//
// The check is needed because topic IDs are small numbers that every cluster reuses. If another
// cluster took over this cluster's addresses, a client's records could be appended to an unrelated
// topic with the same ID.
const clusterIDMetadataKey = "multiraft-cluster"

// WithClusterID returns a context for calls that only the cluster with the given ID may serve.
func WithClusterID(ctx context.Context, id string) context.Context {
	return metadata.AppendToOutgoingContext(ctx, clusterIDMetadataKey, id)
}

// IsWrongCluster reports whether a call was rejected because it reached a different cluster.
func IsWrongCluster(err error) bool {
	return err != nil && rpcErrorFromStatus(err).reason == reason.WrongCluster
}

// recoveryNumberMetadataKey is the gRPC metadata key for the number of the cluster's latest
// disaster recovery. A request carries the highest number that the client has seen. A response
// carries the node's own number. The key is absent if there was no recovery.
//
// The key lets an obsolete node detect that it missed a recovery. A recovery rebuilds the cluster
// from a minority of its nodes. If the other nodes restart, they can form a majority of their own,
// and only a client's request can reveal the recovery to them.
const recoveryNumberMetadataKey = "multiraft-recovery"

// clusterIdentity holds a server's cluster ID and the number of its latest disaster recovery. Its
// interceptors add both to every response, and reject calls meant for another cluster.
type clusterIdentity struct {
	clusterID      string
	recoveryNumber uint64
}

func (c clusterIdentity) interceptUnary(
	ctx context.Context, req any, _ *grpc.UnaryServerInfo, handler grpc.UnaryHandler,
) (any, error) {
	if err := c.setHeaderAndCheckCluster(ctx); err != nil {
		return nil, err
	}
	return handler(ctx, req)
}

func (c clusterIdentity) interceptStream(
	srv any, rpc grpc.ServerStream, _ *grpc.StreamServerInfo, handler grpc.StreamHandler,
) error {
	if err := c.setHeaderAndCheckCluster(rpc.Context()); err != nil {
		return err
	}
	return handler(srv, rpc)
}

func (c clusterIdentity) setHeaderAndCheckCluster(ctx context.Context) error {
	header := metadata.Pairs(clusterIDMetadataKey, c.clusterID)
	if c.recoveryNumber > 0 {
		header.Set(recoveryNumberMetadataKey, strconv.FormatUint(c.recoveryNumber, 10))
	}
	if err := grpc.SetHeader(ctx, header); err != nil {
		return err
	}

	md, _ := metadata.FromIncomingContext(ctx)
	return c.checkRequestedCluster(md)
}

// checkRequestedCluster rejects a call that is meant for another cluster. It also rejects a call
// from a client that has seen a disaster recovery that this node missed.
func (c clusterIdentity) checkRequestedCluster(md metadata.MD) error {
	for _, value := range md.Get(recoveryNumberMetadataKey) {
		if seen, err := strconv.ParseUint(value, 10, 64); err == nil && seen > c.recoveryNumber {
			f := rpcErrorf(reason.WrongCluster, "this node was left out of a disaster recovery (multiraftd recover) "+
				"of cluster %q; do not use this node's data directory again", c.clusterID)
			f.metadata = map[string]string{"cluster_id": c.clusterID}
			return f
		}
	}

	for _, wanted := range md.Get(clusterIDMetadataKey) {
		if wanted != "" && wanted != c.clusterID {
			// Do not change the words "and the call is for cluster": released clients search for
			// them.
			f := rpcErrorf(reason.WrongCluster, "this node belongs to cluster %q, and the call is for cluster %.64q",
				c.clusterID, wanted)
			f.metadata = map[string]string{"cluster_id": c.clusterID}
			return f
		}
	}

	return nil
}
