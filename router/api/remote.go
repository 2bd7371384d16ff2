package api

import (
	"context"
	"strconv"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker"
	"github.com/multiraftd/multiraftd/router/reason"
)

// These metadata keys carry a call's [broker.Origin].
const (
	hopsKey      = "multiraft-hops"
	noForwardKey = "multiraft-no-forward"
)

// remote calls the client addresses of other nodes. It implements [broker.Remote].
type remote struct {
	cfg   *ServicesConfig
	conns *conns
}

// methodByRequest maps each request message to the full name of the RPC that takes it. No two RPCs
// share a request message, which buf lint enforces.
var methodByRequest = func() map[protoreflect.FullName]string {
	all := map[protoreflect.FullName]string{}
	for _, file := range []protoreflect.FileDescriptor{
		multiraftv1.File_multiraft_v1_log_proto, multiraftv1.File_multiraft_v1_admin_proto,
		multiraftv1.File_multiraft_v1_consumer_proto, multiraftv1.File_multiraft_v1_access_proto,
	} {
		for i := range file.Services().Len() {
			service := file.Services().Get(i)
			for j := range service.Methods().Len() {
				m := service.Methods().Get(j)
				all[m.Input().FullName()] = "/" + string(service.FullName()) + "/" + string(m.Name())
			}
		}
	}
	return all
}()

// Call is part of broker.Remote.
func (r *remote) Call(ctx context.Context, n raftcore.NodeID, o broker.Origin, cut reason.Reason, req proto.Message, resp any) error {
	return toCore(r.at(ctx, o, n, cut, func(ctx context.Context, conn *grpc.ClientConn) error {
		return conn.Invoke(ctx, methodByRequest[proto.MessageName(req)], req, resp, grpc.StaticMethod())
	}))
}

// Failing is part of broker.Remote.
func (r *remote) Failing(n raftcore.NodeID) bool { return r.conns.failing(n) }

// withOrigin returns a context from which the broker can read the origin of a gRPC call.
func withOrigin(ctx context.Context) context.Context { return broker.WithOrigin(ctx, originOf(ctx)) }

// originOf reads a call's metadata. Metadata that can't be read count as forwarded to the end.
func originOf(ctx context.Context) broker.Origin {
	md, ok := metadata.FromIncomingContext(ctx)
	if !ok {
		return broker.Origin{}
	}
	var o broker.Origin
	if v := md.Get(hopsKey); len(v) > 0 {
		n, err := strconv.ParseUint(v[0], 10, 8)
		if err != nil {
			n = broker.HopsMax
		}
		o.Hops = int(n)
	}
	if v := md.Get(noForwardKey); len(v) > 0 {
		o.NoForward = v[0] == "1"
	}
	return o
}

// forwarded returns the context of a call to another node on behalf of this one. It names this node's cluster whether its
// own caller did or not: somebody else's node may have the other's address by now.
func (r *remote) forwarded(ctx context.Context, o broker.Origin) context.Context {
	md := metadata.Pairs(hopsKey, strconv.Itoa(o.Hops+1), clusterKey, r.cfg.Cluster)
	if who, outside := access.Of(ctx); outside && who.Node == 0 { // a node is believed whatever it asks for
		md.Set(callerKey, who.User+"\x00"+who.Host)
	} else if r.cfg.Login != "" {
		md.Set(loginKey, r.cfg.Login)
	}
	if span := broker.SpanOf(ctx); span != nil {
		md.Set(broker.TraceparentKey, span.At().Traceparent())
	}
	return metadata.NewOutgoingContext(ctx, md)
}

// at makes a call to another node. Its error is a *failure.
func (r *remote) at(ctx context.Context, o broker.Origin, n raftcore.NodeID, cut reason.Reason, call func(context.Context, *grpc.ClientConn) error) error {
	conn, err := r.connect(ctx, n)
	if err != nil {
		return err
	}
	r.cfg.Counters.Forwarded.Add(1)
	if err := call(r.forwarded(ctx, o), conn); err != nil {
		return broken(ctx, n, err, cut)
	}
	return nil
}

// broken explains the error of a call to node n: what its services said, the caller's own end, or a
// connection that was lost.
func broken(ctx context.Context, n raftcore.NodeID, err error, cut reason.Reason) *failure {
	f := fromStatus(err)
	if f.reason != reason.Plain || ctx.Err() != nil || f.code == codes.DeadlineExceeded {
		return secondHand(n, f)
	}
	switch f.code {
	case codes.Unavailable, codes.Canceled, codes.Unknown, codes.Internal, codes.Aborted:
		return fail(cut, "the request was forwarded to node %d, but the call failed: %s", n, f.message)
	default:
		return f
	}
}

// secondHand is what another node's failure means to a client of this one: that the other is stopping, or has lost its
// address to another cluster, is no reason to leave this one.
func secondHand(n raftcore.NodeID, f *failure) *failure {
	switch f.reason {
	case reason.Stopping:
		return fail(reason.NoLeader, "the leader, node %d, is shutting down", n)
	case reason.WrongCluster:
		return fail(reason.NoLeader, "cannot forward the request to node %d: that node's address now belongs to a different cluster: %s", n, f.message)
	}
	return f
}
