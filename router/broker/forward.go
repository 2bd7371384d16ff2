package broker

import (
	"context"
	"errors"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// Remote sends requests to other nodes. Package api implements it over gRPC.
type Remote interface {
	// Call sends req to node n on behalf of a request with origin o, and decodes the response into
	// resp. The type of req selects the operation. The error is a [reason.Error]. If the connection
	// fails after the request was sent, the error's reason is onLoss.
	Call(ctx context.Context, n raftcore.NodeID, o Origin, onLoss reason.Reason, req proto.Message, resp any) error
	// Failing reports whether the last attempt to connect to node n failed.
	Failing(n raftcore.NodeID) bool
}

// These are the reasons to report when the connection fails during a call to another node.
const (
	onLossUnknown = reason.OutcomeUnknown // the request may have taken effect
	onLossRetry   = reason.NoLeader       // the request is safe to retry
)

// forward sends req to node n and returns its response, which has the type T.
func forward[T any](ctx context.Context, s *routes, o Origin, n raftcore.NodeID, onLoss reason.Reason, req proto.Message) (*T, error) {
	resp := new(T)
	if err := s.remote.Call(ctx, n, o, onLoss, req, resp); err != nil {
		return nil, err
	}
	return resp, nil
}

// atLeader calls the function here if this node leads group g, and forwards req to the leader
// otherwise. If leadership moves, it tries up to leaderAttemptsMax times. All other retries are
// left to the client.
func atLeader[T any](ctx context.Context, s *routes, g raftcore.GroupID, onLoss reason.Reason, req proto.Message,
	here func(context.Context, *dispatch.Hosted) (*T, error)) (*T, error) {
	return routeToLeader(ctx, s, g, here, func(o Origin, n raftcore.NodeID) (*T, error) { return forward[T](ctx, s, o, n, onLoss, req) })
}

// routeToLeader is like atLeader, but calls there instead of forwarding a request. It serves
// operations whose result type differs from the other node's response.
func routeToLeader[T any](ctx context.Context, s *routes, g raftcore.GroupID,
	here func(context.Context, *dispatch.Hosted) (T, error), there func(Origin, raftcore.NodeID) (T, error)) (T, error) {
	o := OriginOf(ctx)
	for attempt := 1; ; attempt++ {
		var v T
		r, err := s.leaderOf(s.core.Table(), g, o)
		switch {
		case err != nil:
		case r.Here != nil:
			v, err = here(ctx, r.Here)
		default:
			v, err = there(o, r.Node)
		}
		var moved *actors.NotLeaderError
		if err == nil || attempt == leaderAttemptsMax || !errors.As(err, &moved) || moved.Leader == 0 {
			return v, clientError(s.core, err)
		}
	}
}

// queryLeaderView forwards a cluster-wide query to the metadata leader, through other nodes if the
// leader is not directly reachable.
//
// ok is false if this node is the leader or no route works, and the caller then responds with its
// local view. A request that another node forwarded fails instead, because that node wants the
// leader's view.
func queryLeaderView[T any](ctx context.Context, s *routes, req proto.Message) (resp *T, ok bool, err error) {
	o := OriginOf(ctx)
	r, routeErr := s.leaderOf(s.core.Table(), raftcore.MetadataGroup, o)
	if r.Here != nil {
		return resp, false, nil
	}
	viewCtx, cancel := context.WithTimeout(ctx, viewTimeout(ctx))
	defer cancel()
	for _, n := range s.leaderCandidates(o, r.Node, routeErr == nil) {
		resp, err := forward[T](viewCtx, s, o, n, onLossRetry, req)
		if err == nil {
			return resp, true, nil
		}
	}
	if o.Hops > 0 {
		return resp, false, reason.Errorf(reason.NoLeader, "node %d cannot reach the leader of the metadata Raft group", s.core.Node())
	}
	return resp, false, nil
}

// askMetadataLeader forwards req to the metadata leader. It returns false if this node is the
// leader, there is no leader, or the call fails.
func askMetadataLeader[T any](ctx context.Context, s *routes, req proto.Message) (*T, bool) {
	o := OriginOf(ctx)
	r, err := s.leaderOf(s.core.Table(), raftcore.MetadataGroup, o)
	if err != nil || r.Here != nil {
		return nil, false
	}
	ctx, cancel := context.WithTimeout(ctx, StatusTimeout)
	defer cancel()
	v, err := forward[T](ctx, s, o, r.Node, onLossRetry, req)
	return v, err == nil
}
