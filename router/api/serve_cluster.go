package api

import (
	"context"
	"strconv"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/multiraftd/multiraftd/router/reason"
)

// clusterKey is the metadata key for a cluster ID. In a request it names the intended cluster, and
// in a response the cluster that responds.
//
// Topic and node IDs are numbers that another cluster may also use. If that cluster took over this
// one's addresses, records would be appended to whichever of its topics has the same ID. Clients
// therefore name the cluster that they got their IDs from, and nodes name their own when they
// forward. A call that names no cluster is not checked.
const clusterKey = "multiraft-cluster"

// ForCluster returns a context for calls that only the cluster with the given ID may serve.
func ForCluster(ctx context.Context, id string) context.Context {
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
// A recovery rebuilds the cluster from a minority of its disks. If the other disks come back, they
// can form a majority of their own, and only a client's request can reveal that they are obsolete.
const recoveryKey = "multiraft-recovery"

// clusterIdentity holds the ID of a server's cluster and the latest recovery that its store took
// part in. Its interceptors add both to every response, and reject calls for other clusters.
type clusterIdentity struct {
	id       string
	recovery uint64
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
	if c.recovery > 0 {
		header.Set(recoveryKey, strconv.FormatUint(c.recovery, 10))
	}
	if err := grpc.SetHeader(ctx, header); err != nil {
		return err
	}
	md, _ := metadata.FromIncomingContext(ctx)
	return c.mayServe(md)
}

// mayServe rejects a call for another cluster, or from a client that has seen a recovery that this
// node was not part of.
func (c clusterIdentity) mayServe(md metadata.MD) error {
	for _, value := range md.Get(recoveryKey) {
		if seen, err := strconv.ParseUint(value, 10, 64); err == nil && seen > c.recovery {
			f := rpcErrorf(reason.WrongCluster, "this node was left out of a disaster recovery (multiraftd recover) of cluster %q; do not use this node's data directory again", c.id)
			f.metadata = map[string]string{"cluster_id": c.id}
			return f
		}
	}
	for _, wanted := range md.Get(clusterKey) {
		if wanted != "" && wanted != c.id {
			// Clients, including released ones, match "and the call is for cluster" to add advice.
			f := rpcErrorf(reason.WrongCluster, "this node belongs to cluster %q, and the call is for cluster %.64q", c.id, wanted)
			f.metadata = map[string]string{"cluster_id": c.id}
			return f
		}
	}
	return nil
}
