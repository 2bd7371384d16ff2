package broker

import (
	"context"
	"errors"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/internal/audit"
	"github.com/multiraftd/multiraftd/router/reason"
)

// RemoteCaller sends requests to other nodes. Package api implements it over gRPC.
type RemoteCaller interface {
	// Call sends req to node n and decodes the response into resp. The type of req selects the RPC.
	// o holds the number of times that the request has been forwarded so far.
	//
	// Every error is a [reason.Error]. If the connection fails after req was sent, the error has
	// the reason given in onLoss.
	Call(ctx context.Context, n raftcore.NodeID, o RequestOrigin, onLoss reason.Reason, req proto.Message, resp any) error
	// LastConnectFailed reports whether the last attempt to connect to node n failed.
	LastConnectFailed(n raftcore.NodeID) bool
}

// These are the error reasons for a forwarded request whose connection fails before the response
// arrives.
const (
	connLostOutcomeUnknown = reason.OutcomeUnknown // the request may have taken effect
	connLostSafeToRetry    = reason.NoLeader       // the request has no effect that a client can see
)

// forwardToNode sends req to node n and returns its response, which has the type T.
func forwardToNode[T any](ctx context.Context, s *routeFinder, o RequestOrigin, n raftcore.NodeID, onLoss reason.Reason, req proto.Message) (*T, error) {
	resp := new(T)
	if err := s.remoteCaller.Call(ctx, n, o, onLoss, req, resp); err != nil {
		return nil, err
	}
	return resp, nil
}

// runAtLeader calls serveLocally if this node leads Raft group g, and otherwise forwards req to the
// leader. If leadership moves meanwhile, it makes up to leaderRoutingAttemptsMax attempts. It does
// not retry after other errors.
func runAtLeader[T any](ctx context.Context, s *routeFinder, g raftcore.GroupID, onLoss reason.Reason, req proto.Message,
	serveLocally func(context.Context, *dispatch.Hosted) (*T, error)) (*T, error) {
	return routeToLeaderAndAudit(ctx, s, g, req, serveLocally, func(o RequestOrigin, n raftcore.NodeID) (*T, error) {
		return forwardToNode[T](ctx, s, o, n, onLoss, req)
	})
}

// routeToLeaderAndAudit calls routeToLeaderWithRetry. If req is administrative and succeeds on this
// node, it writes the outcome to the audit log.
func routeToLeaderAndAudit[T any](ctx context.Context, s *routeFinder, g raftcore.GroupID, req proto.Message,
	serveLocally func(context.Context, *dispatch.Hosted) (T, error), callRemote func(RequestOrigin, raftcore.NodeID) (T, error)) (T, error) {
	ctx, call := s.startAuditedCall(ctx, req)
	v, err := routeToLeaderWithRetry(ctx, s, g, func(ctx context.Context, h *dispatch.Hosted) (T, error) {
		v, err := runOperation(ctx, func(ctx context.Context) (T, error) { return serveLocally(ctx, h) })
		call.LogIfSucceeded(v, err)
		return v, err
	}, callRemote)
	call.End(err)
	return v, err
}

func (s *routeFinder) startAuditedCall(ctx context.Context, req any) (context.Context, *audit.Call) {
	return audit.StartCall(ctx, audit.Origin{Gate: s.accessGate, Node: uint64(s.backend.Node()), Meta: s.backend.Table().Meta, Forwarded: OriginFromContext(ctx).ForwardedHops > 0}, req)
}

// routeToLeaderWithRetry calls serveLocally if this node leads Raft group g, and otherwise calls
// callRemote with the next node on the route to the leader. It retries if leadership moves.
// If serveLocally has several steps with an effect, it must use runOperation.
func routeToLeaderWithRetry[T any](ctx context.Context, s *routeFinder, g raftcore.GroupID,
	serveLocally func(context.Context, *dispatch.Hosted) (T, error), callRemote func(RequestOrigin, raftcore.NodeID) (T, error)) (T, error) {
	o := OriginFromContext(ctx)
	for attempt := 1; ; attempt++ {
		var v T
		r, err := s.findLeader(s.backend.Table(), g, o)
		switch {
		case err != nil:
		case r.LocalReplica != nil:
			v, err = serveLocally(ctx, r.LocalReplica)
		default:
			v, err = callRemote(o, r.RemoteNode)
		}
		var moved *actors.NotLeaderError
		if err == nil || attempt == leaderRoutingAttemptsMax || !errors.As(err, &moved) || moved.Leader == 0 {
			return v, toClientError(s.backend, err)
		}
	}
}

// forwardStatusQueryToLeader forwards a cluster-wide status query to the metadata leader, through
// other nodes if necessary.
//
// ok is false if this node is the leader or cannot reach the leader. If err is also nil, the caller
// must build the response itself. err is set only if the leader is unreachable and another node has
// forwarded the query here. The node that first received the query then builds the response.
func forwardStatusQueryToLeader[T any](ctx context.Context, s *routeFinder, req proto.Message) (resp *T, ok bool, err error) {
	o := OriginFromContext(ctx)
	r, routeErr := s.findLeader(s.backend.Table(), raftcore.MetadataGroup, o)
	if r.LocalReplica != nil {
		return resp, false, nil
	}
	viewCtx, cancel := context.WithTimeout(ctx, leaderStatusQueryTimeout(ctx))
	defer cancel()
	for _, n := range s.nextHopsToLeader(o, r.RemoteNode, routeErr == nil) {
		resp, err := forwardToNode[T](viewCtx, s, o, n, connLostSafeToRetry, req)
		if err == nil {
			return resp, true, nil
		}
	}
	if o.ForwardedHops > 0 {
		return resp, false, reason.Errorf(reason.NoLeader, "node %d cannot reach the leader of the metadata Raft group", s.backend.Node())
	}
	return resp, false, nil
}

// queryMetadataLeader forwards req to the metadata leader. It returns false if this node is the
// leader, there is no leader, or the call fails.
func queryMetadataLeader[T any](ctx context.Context, s *routeFinder, req proto.Message) (*T, bool) {
	o := OriginFromContext(ctx)
	r, err := s.findLeader(s.backend.Table(), raftcore.MetadataGroup, o)
	if err != nil || r.LocalReplica != nil {
		return nil, false
	}
	ctx, cancel := context.WithTimeout(ctx, StatusTimeout)
	defer cancel()
	v, err := forwardToNode[T](ctx, s, o, r.RemoteNode, connLostSafeToRetry, req)
	return v, err == nil
}
