package api

import (
	"context"
	"strconv"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/multiraftd/multiraftd/router/reason"
)

// clusterKey is the metadata key for a cluster ID. A request carries the ID of the intended
// cluster, and a response carries the server's own. A request without the key is not checked.
//
// The check is needed because topic IDs are small numbers that every cluster reuses. If another
// cluster took over this cluster's addresses, a client's records could be appended to an unrelated
// topic with the same ID.
const clusterKey = "multiraft-cluster"

// WithClusterID returns a context for calls that only the cluster with the given ID may serve.
func WithClusterID(ctx context.Context, id string) context.Context {
	return metadata.AppendToOutgoingContext(ctx, clusterKey, id)
}

// IsWrongCluster reports whether a call was rejected because it reached a different cluster.
func IsWrongCluster(err error) bool {
	return err != nil && fromStatus(err).reason == reason.WrongCluster
}

// recoveryKey is the metadata key for the number of the cluster's latest disaster recovery. A
// request carries the highest number that the client has seen, and a response carries the node's
// own. The key is absent if there was no recovery.
//
// A recovery rebuilds the cluster from a minority of its nodes. If the other nodes come back, they
// can form a majority of their own. They learn that they are obsolete only from this key in a
// client's request.
const recoveryKey = "multiraft-recovery"

// clusterIdentity holds the ID of a server's cluster and the latest recovery that its store took
// part in. Its interceptors add both to every response, and reject calls for other clusters.
type clusterIdentity struct {
	id             string
	recoveryNumber uint64
}

func (c clusterIdentity) unary(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	if err := c.exchangeIdentity(ctx); err != nil {
		return nil, err
	}
	return handler(ctx, req)
}

func (c clusterIdentity) stream(srv any, rpc grpc.ServerStream, _ *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	if err := c.exchangeIdentity(rpc.Context()); err != nil {
		return err
	}
	return handler(srv, rpc)
}

func (c clusterIdentity) exchangeIdentity(ctx context.Context) error {
	header := metadata.Pairs(clusterKey, c.id)
	if c.recoveryNumber > 0 {
		header.Set(recoveryKey, strconv.FormatUint(c.recoveryNumber, 10))
	}
	if err := grpc.SetHeader(ctx, header); err != nil {
		return err
	}
	md, _ := metadata.FromIncomingContext(ctx)
	return c.checkRequestIdentity(md)
}

// checkRequestIdentity rejects a call for another cluster, or from a client that has seen a
// recovery that this node was not part of.
func (c clusterIdentity) checkRequestIdentity(md metadata.MD) error {
	for _, value := range md.Get(recoveryKey) {
		if seen, err := strconv.ParseUint(value, 10, 64); err == nil && seen > c.recoveryNumber {
			f := rpcErrorf(reason.WrongCluster, "this node was left out of a disaster recovery (multiraftd recover) of cluster %q; do not use this node's data directory again", c.id)
			f.metadata = map[string]string{"cluster_id": c.id}
			return f
		}
	}
	for _, wanted := range md.Get(clusterKey) {
		if wanted != "" && wanted != c.id {
			// Do not change the words "and the call is for cluster": released clients search for
			// them.
			f := rpcErrorf(reason.WrongCluster, "this node belongs to cluster %q, and the call is for cluster %.64q", c.id, wanted)
			f.metadata = map[string]string{"cluster_id": c.id}
			return f
		}
	}
	return nil
}
