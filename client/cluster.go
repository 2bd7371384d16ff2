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

// clusterKey has the id of a cluster: in a call, of the one that it is for; in the answer, of the one that gives it.
const clusterKey = "multiraft-cluster"

// recoveryKey has the number of the cluster's latest recovery from a minority of its disks; absent = there was none.
const recoveryKey = "multiraft-recovery"

// home is the cluster that a Client belongs to: that of the node which was the first to do what it was asked. An error makes
// no home: the topic may be in the cluster of the next address. It never changes. Nodes of a version that names no cluster
// leave it open, and get calls without a name as before.
//
// Invariant: a call that may change something never goes out without a name when the node that gets it would have told
// one (greet). So only calls that ask can meet two clusters before either is home, and of those the second is asked again.
//
// After a recovery the disks that were lost may come back, and be a majority among themselves. So calls say of which recovery the Client
// has heard: nodes from before it refuse them, and the answers of builds that can't are not believed.
type home struct {
	id       atomic.Pointer[string] // nil = not known yet
	recovery atomic.Uint64          // the highest that a node has told
}

// named returns the context of a call for this cluster.
func (h *home) named(ctx context.Context) (_ context.Context, known bool) {
	id := h.id.Load()
	if id == nil {
		return ctx, false
	}
	if recovery := h.recovery.Load(); recovery > 0 {
		ctx = metadata.AppendToOutgoingContext(ctx, recoveryKey, strconv.FormatUint(recovery, 10))
	}
	return metadata.AppendToOutgoingContext(ctx, clusterKey, *id), true
}

// old says whether an answer is from a node of this cluster whose disk is from before a recovery, and takes note of a later one.
func (h *home) old(answer metadata.MD) bool {
	id, known := answer.Get(clusterKey), h.id.Load()
	if len(id) == 0 || known == nil || id[0] != *known {
		return false
	}
	told := uint64(0)
	if number := answer.Get(recoveryKey); len(number) > 0 {
		told, _ = strconv.ParseUint(number[0], 10, 64) // 0 for what is no number: as if it had said nothing
	}
	for {
		highest := h.recovery.Load()
		if told <= highest {
			return told < highest
		}
		if h.recovery.CompareAndSwap(highest, told) {
			return false
		}
	}
}

// met takes the header of an answer, and says whether it may be from home.
func (h *home) met(answer metadata.MD, err error) bool {
	id := answer.Get(clusterKey)
	if len(id) == 0 {
		return true
	}
	if err == nil {
		h.id.CompareAndSwap(nil, &id[0])
	}
	known := h.id.Load()
	return known == nil || *known == id[0]
}

func (h *home) unary(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, call grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	for {
		ctx, known := h.named(ctx)
		var answer metadata.MD
		err := call(ctx, method, req, reply, conn, append(opts, grpc.Header(&answer))...)
		met := h.met(answer, err)
		if h.old(answer) && err == nil {
			return errOldDisk
		}
		if met || known {
			return err
		}
		// Another answer was faster. Under its name this node refuses.
	}
}

// errOldDisk takes the place of an answer from before a recovery. It reads as if the node had refused: for all that counts, it is of another
// cluster.
var errOldDisk = func() error {
	said := status.New(codes.FailedPrecondition, "this node was left out of a disaster recovery of the cluster, so its data directory is stale and must not be used")
	with, err := said.WithDetails(&errdetails.ErrorInfo{Domain: errorDomain, Reason: string(WrongCluster)})
	if err != nil { // only for a message that can't be encoded
		panic(err)
	}
	return with.Err()
}()

// stream only names the cluster: who opens a stream has resolved a topic before.
func (h *home) stream(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	ctx, _ = h.named(ctx)
	return open(ctx, desc, conn, method, opts...)
}

// greet learns whose node it is, if that is not known, by a call that changes nothing.
func (h *home) greet(ctx context.Context, conn *grpc.ClientConn) error {
	if h.id.Load() != nil {
		return nil
	}
	_, err := healthv1.NewHealthClient(conn).Check(ctx, &healthv1.HealthCheckRequest{})
	if status.Code(err) == codes.Unimplemented {
		return nil
	}
	return err
}
