package client

import (
	"context"
	"strconv"
	"sync/atomic"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// clusterIDHeader is the gRPC metadata key for a cluster ID. A request carries the ID of the
// cluster it is meant for, and a response the ID of the cluster that sent it.
const clusterIDHeader = "multiraft-cluster"

// recoveryNumberHeader is the gRPC metadata key for the number of the cluster's latest disaster
// recovery. It is absent if the cluster has never been recovered.
const recoveryNumberHeader = "multiraft-recovery"

// clusterBinding ties a Client permanently to the cluster that serves its first successful call.
// After a failed call the Client stays unbound, because the requested topic may exist in a
// different cluster at the next address. The Client also stays unbound if the nodes run an older
// build that reports no cluster ID.
//
// Invariant: a request that changes state always carries a cluster ID, unless the node reports none
// (see ensureBound). Only read-only requests can therefore reach two clusters before the Client is
// bound. The request whose response arrives second is retried.
//
// After a disaster recovery, the nodes that were lost may return and form a majority of their own.
// Each request therefore carries the highest recovery number that the Client has seen. Nodes from
// before that recovery reject the request. Older builds cannot reject it, so the Client discards
// their responses.
type clusterBinding struct {
	clusterID       atomic.Pointer[string] // cluster ID; nil until the Client is bound
	highestRecovery atomic.Uint64          // highest disaster recovery number reported by any node
}

// withClusterID adds the cluster ID and recovery number to ctx. known is false if the Client is not
// bound yet.
func (b *clusterBinding) withClusterID(ctx context.Context) (_ context.Context, known bool) {
	id := b.clusterID.Load()
	if id == nil {
		return ctx, false
	}
	if recovery := b.highestRecovery.Load(); recovery > 0 {
		ctx = metadata.AppendToOutgoingContext(ctx, recoveryNumberHeader, strconv.FormatUint(recovery, 10))
	}
	return metadata.AppendToOutgoingContext(ctx, clusterIDHeader, *id), true
}

// predatesRecovery reports whether a response comes from a node of this cluster whose data predates
// a disaster recovery. If the response has a higher recovery number, predatesRecovery records it.
func (b *clusterBinding) predatesRecovery(header metadata.MD) bool {
	id, known := header.Get(clusterIDHeader), b.clusterID.Load()
	if len(id) == 0 || known == nil || id[0] != *known {
		return false
	}
	reported := uint64(0)
	if number := header.Get(recoveryNumberHeader); len(number) > 0 {
		reported, _ = strconv.ParseUint(number[0], 10, 64) // a malformed number counts as 0
	}
	for {
		highest := b.highestRecovery.Load()
		if reported <= highest {
			return reported < highest
		}
		if b.highestRecovery.CompareAndSwap(highest, reported) {
			return false
		}
	}
}

// observeResponse binds an unbound Client to the cluster that is named in the header of a
// successful response. It returns false if the header names a cluster other than the bound one.
func (b *clusterBinding) observeResponse(header metadata.MD, err error) bool {
	id := header.Get(clusterIDHeader)
	if len(id) == 0 {
		return true
	}
	if err == nil {
		b.clusterID.CompareAndSwap(nil, &id[0])
	}
	known := b.clusterID.Load()
	return known == nil || *known == id[0]
}

func (b *clusterBinding) interceptUnary(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, call grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	for {
		ctx, known := b.withClusterID(ctx)
		var header metadata.MD
		err := call(ctx, method, req, reply, conn, append(opts, grpc.Header(&header))...)
		sameCluster := b.observeResponse(header, err)
		if b.predatesRecovery(header) && err == nil {
			return errStaleNode
		}
		if sameCluster || known {
			return err
		}
		// A concurrent call has bound the Client to another cluster. Retry with that cluster's ID,
		// which this node will reject.
	}
}

// errStaleNode replaces a response from a node whose data predates a disaster recovery. It has the
// reason WrongCluster, because such a node effectively belongs to another cluster.
var errStaleNode = func() error {
	st := status.New(codes.FailedPrecondition, "this node was left out of a disaster recovery of the cluster, so its data directory is stale and must not be used")
	detailed, err := st.WithDetails(&errdetails.ErrorInfo{Domain: errorDomain, Reason: string(WrongCluster)})
	if err != nil { // fails only if the details cannot be encoded
		panic(err)
	}
	return detailed.Err()
}()

// interceptStream adds the cluster ID to a streaming RPC. It need not bind the Client to a cluster,
// because the topic lookup before every stream has already done so.
func (b *clusterBinding) interceptStream(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	ctx, _ = b.withClusterID(ctx)
	return open(ctx, desc, conn, method, opts...)
}

// ensureBound binds an unbound Client to the cluster of the node at conn. It sends a health check,
// which has no side effects, and interceptUnary takes the cluster ID from the response.
func (b *clusterBinding) ensureBound(ctx context.Context, conn *grpc.ClientConn) error {
	if b.clusterID.Load() != nil {
		return nil
	}
	_, err := healthv1.NewHealthClient(conn).Check(ctx, &healthv1.HealthCheckRequest{})
	if status.Code(err) == codes.Unimplemented {
		return nil
	}
	return err
}
