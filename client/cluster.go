package client

import (
	"context"
	"strconv"
	"sync/atomic"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// clusterIDHeader is the gRPC metadata key for a cluster ID. A request carries the ID of the
// cluster it is meant for, and a response the ID of the cluster that sent it.
const clusterIDHeader = "multiraft-cluster"

// disasterRecoveryNumberHeader is the gRPC metadata key for the number of the cluster's latest
// disaster recovery. It is absent if the cluster has never been recovered.
const disasterRecoveryNumberHeader = "multiraft-recovery"

// clusterBinding makes sure that a Client uses only one cluster, even if another cluster takes over
// the same addresses.
//
// The first successful call binds the Client to the cluster ID in the response. A failed call does
// not, because the requested topic may exist in another cluster at the next address.
//
// Invariant: a request that changes state always carries a cluster ID (see
// verifyCluster). So only read-only requests can reach two different clusters, and only
// before the Client is bound. If two concurrent requests reach different clusters, the first
// response binds the Client, and the other request is retried.
//
// clusterBinding also keeps the Client away from nodes that missed a disaster recovery. A recovery
// rebuilds a cluster without its lost nodes, but those nodes may return and form a majority of
// their own. Recoveries are numbered, and each request carries the highest number that the Client
// has seen. A node that missed that recovery rejects the request. A request that was sent before the
// Client saw that number lacks it, so the Client also discards the responses of such a node.
type clusterBinding struct {
	// clusterID is nil until the Client has learned the ID from a successful call.
	clusterID atomic.Pointer[string]
	// latestDisasterRecoveryNumber identifies the most recent disaster recovery that any node has
	// reported. Later recoveries have higher numbers.
	latestDisasterRecoveryNumber atomic.Uint64
	// isVerified is set once verifyCluster has succeeded.
	isVerified atomic.Bool
}

// withClusterID adds the cluster ID to the outgoing gRPC metadata in ctx, along with the number of
// the cluster's latest disaster recovery, if any. known is false if the Client has not learned a
// cluster ID yet.
func (b *clusterBinding) withClusterID(ctx context.Context) (_ context.Context, known bool) {
	id := b.clusterID.Load()
	if id == nil {
		return ctx, false
	}
	if recovery := b.latestDisasterRecoveryNumber.Load(); recovery > 0 {
		ctx = metadata.AppendToOutgoingContext(ctx, disasterRecoveryNumberHeader, strconv.FormatUint(recovery, 10))
	}
	return metadata.AppendToOutgoingContext(ctx, clusterIDHeader, *id), true
}

// nodeMissedDisasterRecovery reports whether a response header comes from a stale node that missed
// a disaster recovery of this cluster. Recoveries are numbered, and the header holds the number of
// the latest recovery that the node knows of. The method remembers the highest number seen, and
// treats a node with a lower number as stale.
func (b *clusterBinding) nodeMissedDisasterRecovery(header metadata.MD) bool {
	id := header.Get(clusterIDHeader)
	known := b.clusterID.Load()
	if len(id) == 0 || known == nil || id[0] != *known {
		return false
	}

	reported := uint64(0)
	if number := header.Get(disasterRecoveryNumberHeader); len(number) > 0 {
		reported, _ = strconv.ParseUint(number[0], 10, 64) // a malformed number counts as 0
	}

	for {
		highest := b.latestDisasterRecoveryNumber.Load()
		if reported <= highest {
			return reported < highest
		}
		if b.latestDisasterRecoveryNumber.CompareAndSwap(highest, reported) {
			return false
		}
	}
}

// learnOrVerifyClusterID stores the cluster ID from the header of the Client's first successful
// response. It returns false if the header has a different cluster ID than the stored one.
func (b *clusterBinding) learnOrVerifyClusterID(header metadata.MD, err error) bool {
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

func (b *clusterBinding) interceptUnary(
	ctx context.Context,
	method string,
	req, reply any,
	conn *grpc.ClientConn,
	call grpc.UnaryInvoker,
	opts ...grpc.CallOption,
) error {
	if changesState(method) {
		if err := b.verifyCluster(ctx, conn); err != nil {
			return err
		}
	}

	for {
		ctx, known := b.withClusterID(ctx)
		var header metadata.MD
		err := call(ctx, method, req, reply, conn, append(opts, grpc.Header(&header))...)
		sameCluster := b.learnOrVerifyClusterID(header, err)
		if b.nodeMissedDisasterRecovery(header) && err == nil {
			return errNodeMissedDisasterRecovery
		}
		if sameCluster || known {
			return err
		}
		// This request was sent without a cluster ID. Meanwhile, a concurrent call has bound the
		// Client to a different cluster than this node's. Retry with that cluster's ID, so that
		// this node returns WrongCluster.
	}
}

// errNodeMissedDisasterRecovery is returned instead of a response from a node that missed a
// disaster recovery. Its reason is WrongCluster, because such a node effectively belongs to another
// cluster.
var errNodeMissedDisasterRecovery = newPreconditionStatus(WrongCluster, "this node was left out of a disaster "+
	"recovery of the cluster, so its data directory is stale and must not be used")

var errUnsupportedRelease = newPreconditionStatus(UpgradeIncomplete, "the node runs a release before 0.6.0, "+
	"which this client does not support; upgrade the cluster, or use the client of the node's release")

// newPreconditionStatus returns an error in the form in which a node would send it.
func newPreconditionStatus(reason Reason, message string) error {
	st, err := status.New(codes.FailedPrecondition, message).
		WithDetails(&errdetails.ErrorInfo{Domain: errorDomain, Reason: string(reason)})
	if err != nil { // fails only if the details cannot be encoded
		panic(err)
	}
	return st.Err()
}

// interceptStream adds the cluster ID to a streaming RPC.
func (b *clusterBinding) interceptStream(
	ctx context.Context,
	desc *grpc.StreamDesc,
	conn *grpc.ClientConn,
	method string,
	open grpc.Streamer,
	opts ...grpc.CallOption,
) (grpc.ClientStream, error) {
	if changesState(method) {
		if err := b.verifyCluster(ctx, conn); err != nil {
			return nil, err
		}
	}

	ctx, _ = b.withClusterID(ctx)
	return open(ctx, desc, conn, method, opts...)
}

// verifyCluster must succeed before the Client sends its first change. It learns the cluster ID from
// the node at conn, and refuses a node of a release before 0.6.0.
//
// It calls DescribeRegistry, which 0.6.0 introduced, has no effect and needs no permission.
// interceptUnary takes the ID from the response.
func (b *clusterBinding) verifyCluster(ctx context.Context, conn *grpc.ClientConn) error {
	if b.isVerified.Load() {
		return nil
	}

	_, err := multiraftv1.NewAdminServiceClient(conn).DescribeRegistry(ctx, &multiraftv1.DescribeRegistryRequest{})
	if status.Code(err) == codes.Unimplemented && !errorFromStatus("", err).addrLacksClientAPI() {
		return errUnsupportedRelease
	}
	if err != nil {
		return err
	}

	b.isVerified.Store(true)
	return nil
}
