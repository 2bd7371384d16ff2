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

// clusterKey is the gRPC metadata key for a cluster ID. A request carries the ID of the cluster it
// is meant for, and a response the ID of the cluster that sent it.
const clusterKey = "multiraft-cluster"

// recoveryKey is the gRPC metadata key for the number of the cluster's latest disaster recovery. It
// is absent if the cluster has never been recovered.
const recoveryKey = "multiraft-recovery"

// clusterBinding binds a Client permanently to the cluster that serves its first successful call. A
// failed call does not bind, because the topic may be in the cluster at the next address. Nodes of
// older builds report no cluster ID, so the Client stays unbound and sends none.
//
// Invariant: a request that changes state is never sent without a cluster ID to a node that reports
// one (see bind). Only read-only requests can therefore reach two clusters before the Client is
// bound, and the one whose response arrives second is retried.
//
// After a disaster recovery, the nodes that were lost may return and form a majority of their own.
// Each request therefore carries the highest recovery number that the Client has seen. Nodes from
// before that recovery reject the request. Older builds cannot reject it, so the Client discards
// their responses.
type clusterBinding struct {
	id       atomic.Pointer[string] // cluster ID; nil until the Client is bound
	recovery atomic.Uint64          // highest recovery number that any node has reported
}

// withClusterID adds the cluster ID and recovery number to ctx. known is false if the Client is not
// bound yet.
func (b *clusterBinding) withClusterID(ctx context.Context) (_ context.Context, known bool) {
	id := b.id.Load()
	if id == nil {
		return ctx, false
	}
	if recovery := b.recovery.Load(); recovery > 0 {
		ctx = metadata.AppendToOutgoingContext(ctx, recoveryKey, strconv.FormatUint(recovery, 10))
	}
	return metadata.AppendToOutgoingContext(ctx, clusterKey, *id), true
}

// isStale reports whether a response comes from a node of this cluster whose data predates a
// disaster recovery. If the response has a higher recovery number, isStale records it.
func (b *clusterBinding) isStale(header metadata.MD) bool {
	id, known := header.Get(clusterKey), b.id.Load()
	if len(id) == 0 || known == nil || id[0] != *known {
		return false
	}
	reported := uint64(0)
	if number := header.Get(recoveryKey); len(number) > 0 {
		reported, _ = strconv.ParseUint(number[0], 10, 64) // a malformed number counts as 0
	}
	for {
		highest := b.recovery.Load()
		if reported <= highest {
			return reported < highest
		}
		if b.recovery.CompareAndSwap(highest, reported) {
			return false
		}
	}
}

// observe binds the Client to the cluster in a response header if the Client is unbound and the
// call succeeded. It returns false if the response is known to come from another cluster.
func (b *clusterBinding) observe(header metadata.MD, err error) bool {
	id := header.Get(clusterKey)
	if len(id) == 0 {
		return true
	}
	if err == nil {
		b.id.CompareAndSwap(nil, &id[0])
	}
	known := b.id.Load()
	return known == nil || *known == id[0]
}

func (b *clusterBinding) unary(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, call grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	for {
		ctx, known := b.withClusterID(ctx)
		var header metadata.MD
		err := call(ctx, method, req, reply, conn, append(opts, grpc.Header(&header))...)
		sameCluster := b.observe(header, err)
		if b.isStale(header) && err == nil {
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

// stream is the stream interceptor. It only adds the cluster ID, because the topic lookup that
// precedes every stream has already bound the Client.
func (b *clusterBinding) stream(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	ctx, _ = b.withClusterID(ctx)
	return open(ctx, desc, conn, method, opts...)
}

// bind sends a health check, which has no side effects, so that the unary interceptor binds the
// Client to the node's cluster. It does nothing if the Client is already bound.
func (b *clusterBinding) bind(ctx context.Context, conn *grpc.ClientConn) error {
	if b.id.Load() != nil {
		return nil
	}
	_, err := healthv1.NewHealthClient(conn).Check(ctx, &healthv1.HealthCheckRequest{})
	if status.Code(err) == codes.Unimplemented {
		return nil
	}
	return err
}
