package request

import (
	"context"
	"errors"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/actors"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/broker/audit"
	"github.com/multiraftd/multiraftd/router/broker/rpcs"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// StatusTimeout is how long a status query waits for the nodes' responses.
const StatusTimeout = 2 * time.Second

// RemoteCaller sends requests to other nodes. Package api implements it over gRPC.
type RemoteCaller interface {
	// Call sends req to node n and decodes the response into resp. The type of req selects the RPC.
	// o holds the number of times that the request has been forwarded so far.
	//
	// Every error is a [reason.Error]. If the connection fails after req was sent, the error has
	// the reason given in onLoss.
	Call(
		ctx context.Context, n raftcore.NodeID, o Origin, onLoss reason.Reason, req proto.Message, resp any,
	) error
	// LastConnectFailed reports whether the last attempt to connect to node n failed.
	LastConnectFailed(n raftcore.NodeID) bool
}

// RemoteReader reads partitions at other nodes.
type RemoteReader interface {
	// Read passes each response of a Read call at node n to visit. Every error is a [reason.Error].
	Read(
		ctx context.Context, n raftcore.NodeID, o Origin, req *multiraftv1.ReadRequest,
		visit func(*multiraftv1.ReadResponse) error,
	) error
}

// These are the error reasons for a forwarded request whose connection fails before the response
// arrives.
const (
	ConnLostOutcomeUnknown = reason.OutcomeUnknown // the request may have taken effect
	ConnLostSafeToRetry    = reason.NoLeader       // the request has no effect that a client can see
)

// ForwardToNode sends req to node n and returns its response, which has the type T.
func ForwardToNode[T any](
	ctx context.Context, s *RouteFinder, o Origin, n raftcore.NodeID, onLoss reason.Reason, req proto.Message,
) (*T, error) {
	resp := new(T)
	if err := s.remoteCaller.Call(ctx, n, o, onLoss, req, resp); err != nil {
		return nil, err
	}
	return resp, nil
}

// RunAtLeader calls serveLocally if this node leads Raft group g, and otherwise forwards req to the
// leader. If leadership moves meanwhile, it makes up to leaderRoutingAttemptsMax attempts. It does
// not retry after other errors.
func RunAtLeader[T any](
	ctx context.Context,
	s *RouteFinder,
	g raftcore.GroupID,
	onLoss reason.Reason,
	req proto.Message,
	serveLocally func(context.Context, *dispatch.ReplicaHandle) (*T, error),
) (*T, error) {
	return RouteToLeaderAndAudit(ctx, s, g, req, serveLocally, func(o Origin, n raftcore.NodeID) (*T, error) {
		return ForwardToNode[T](ctx, s, o, n, onLoss, req)
	})
}

// RouteToLeaderAndAudit calls RouteToLeaderWithRetry. If req is administrative and succeeds on this
// node, it writes the outcome to the audit log.
func RouteToLeaderAndAudit[T any](
	ctx context.Context,
	s *RouteFinder,
	g raftcore.GroupID,
	req proto.Message,
	serveLocally func(context.Context, *dispatch.ReplicaHandle) (T, error),
	callRemote func(Origin, raftcore.NodeID) (T, error),
) (T, error) {
	ctx, call := s.StartAuditedCall(ctx, req)
	v, err := RouteToLeaderWithRetry(ctx, s, g, func(ctx context.Context, h *dispatch.ReplicaHandle) (T, error) {
		v, err := RunOperation(ctx, func(ctx context.Context) (T, error) { return serveLocally(ctx, h) })
		call.LogIfSucceeded(v, err)
		return v, err
	}, callRemote)
	call.End(err)
	return v, err
}

// StartAuditedCall starts the audit record of req. The caller must end the returned call.
func (s *RouteFinder) StartAuditedCall(ctx context.Context, req any) (context.Context, *audit.Call) {
	return audit.StartCall(ctx,
		audit.Origin{
			Authorizer: s.authorizer,
			Node:       uint64(s.backend.Node()),
			Meta:       s.backend.Table().Meta,
			Forwarded:  OriginFromContext(ctx).ForwardedHops > 0,
		}, req, rpcs.AuditActions)
}

// RouteToLeaderWithRetry calls serveLocally if this node leads Raft group g, and otherwise calls
// callRemote with the next node on the route to the leader. It retries if leadership moves.
// If serveLocally has several steps with an effect, it must use RunOperation.
func RouteToLeaderWithRetry[T any](
	ctx context.Context,
	s *RouteFinder,
	g raftcore.GroupID,
	serveLocally func(context.Context, *dispatch.ReplicaHandle) (T, error),
	callRemote func(Origin, raftcore.NodeID) (T, error),
) (T, error) {
	o := OriginFromContext(ctx)
	for attempt := 1; ; attempt++ {
		var v T
		r, err := s.FindLeader(s.backend.Table(), g, o)
		switch {
		case err != nil:
		case r.LocalReplica != nil:
			v, err = serveLocally(ctx, r.LocalReplica)
		default:
			v, err = callRemote(o, r.RemoteNode)
		}

		var moved *actors.NotLeaderError
		if err == nil || attempt == leaderRoutingAttemptsMax || !errors.As(err, &moved) || moved.Leader == 0 {
			return v, ClientError(s.backend, err)
		}
	}
}

// ForwardStatusQueryToLeader forwards a cluster-wide status query to the metadata leader, through
// other nodes if necessary.
//
// ok is false if this node is the leader or cannot reach the leader. If err is also nil, the caller
// must build the response itself. err is set only if the leader is unreachable and another node has
// forwarded the query here. The node that first received the query then builds the response.
func ForwardStatusQueryToLeader[T any](
	ctx context.Context, s *RouteFinder, req proto.Message,
) (resp *T, ok bool, err error) {
	o := OriginFromContext(ctx)
	r, routeErr := s.FindLeader(s.backend.Table(), raftcore.MetadataGroup, o)
	if r.LocalReplica != nil {
		return resp, false, nil
	}

	viewCtx, cancel := context.WithTimeout(ctx, leaderStatusQueryTimeout(ctx))
	defer cancel()

	for _, n := range s.nextHopsToLeader(o, r.RemoteNode, routeErr == nil) {
		resp, err := ForwardToNode[T](viewCtx, s, o, n, ConnLostSafeToRetry, req)
		if err == nil {
			return resp, true, nil
		}
	}

	if o.ForwardedHops > 0 {
		return resp, false, reason.Errorf(reason.NoLeader, "node %d cannot reach the leader of the metadata Raft group",
			s.backend.Node())
	}
	return resp, false, nil
}

// QueryMetadataLeader forwards req to the metadata leader. It returns false if this node is the
// leader, there is no leader, or the call fails.
func QueryMetadataLeader[T any](ctx context.Context, s *RouteFinder, req proto.Message) (*T, bool) {
	o := OriginFromContext(ctx)
	r, err := s.FindLeader(s.backend.Table(), raftcore.MetadataGroup, o)
	if err != nil || r.LocalReplica != nil {
		return nil, false
	}

	ctx, cancel := context.WithTimeout(ctx, StatusTimeout)
	defer cancel()

	v, err := ForwardToNode[T](ctx, s, o, r.RemoteNode, ConnLostSafeToRetry, req)
	return v, err == nil
}
