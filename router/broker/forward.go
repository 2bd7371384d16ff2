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
	// resp. The type of req selects the operation. The error is a [reason.Error], whose reason is
	// cut if the connection failed after the request was sent.
	Call(ctx context.Context, n raftcore.NodeID, o Origin, cut reason.Reason, req proto.Message, resp any) error
	// Failing reports whether the last attempt to connect to node n failed.
	Failing(n raftcore.NodeID) bool
}

// These are the reasons to report when a call to another node is cut short.
const (
	lostUnknown  = reason.OutcomeUnknown // it may have had its effect
	lostHarmless = reason.NoLeader       // it only asked
)

// forward sends req to node n and returns its response, which has the type T.
func forward[T any](ctx context.Context, s *routes, o Origin, n raftcore.NodeID, cut reason.Reason, req proto.Message) (*T, error) {
	resp := new(T)
	if err := s.remote.Call(ctx, n, o, cut, req, resp); err != nil {
		return nil, err
	}
	return resp, nil
}

// atLeader runs here when this node leads g, else it forwards req to the node that does. A leader that moves is
// followed a few times; everything else is up to the client.
func atLeader[T any](ctx context.Context, s *routes, g raftcore.GroupID, cut reason.Reason, req proto.Message,
	here func(context.Context, *dispatch.Hosted) (*T, error)) (*T, error) {
	return routeToLeader(ctx, s, g, here, func(o Origin, n raftcore.NodeID) (*T, error) { return forward[T](ctx, s, o, n, cut, req) })
}

// routeToLeader is atLeader for an operation whose local result is not the other node's response.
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
			return v, refused(s.core, err)
		}
	}
}

// asLeaderSees has the node that leads the metadata group answer. ok is false where that is this one, or where it can't be reached:
// then this node says what it sees, unless another one asked it for the leader's view. One that does not hear the leader asks others
// that may.
func asLeaderSees[T any](ctx context.Context, s *routes, req proto.Message) (resp *T, ok bool, err error) {
	o := OriginOf(ctx)
	r, unknown := s.leaderOf(s.core.Table(), raftcore.MetadataGroup, o)
	if r.Here != nil {
		return resp, false, nil
	}
	within, cancel := context.WithTimeout(ctx, viewTimeout(ctx))
	defer cancel()
	for _, n := range s.waysToLeader(o, r.Node, unknown == nil) {
		resp, err := forward[T](within, s, o, n, lostHarmless, req)
		if err == nil {
			return resp, true, nil
		}
	}
	if o.Hops > 0 {
		return resp, false, reason.Errorf(reason.NoLeader, "node %d cannot reach the leader of the metadata Raft group", s.core.Node())
	}
	return resp, false, nil
}

// askMetadataLeader makes a call to the node that leads the metadata group; the zero value and false when
// that is this one, or none, or it fails.
func askMetadataLeader[T any](ctx context.Context, s *routes, req proto.Message) (*T, bool) {
	o := OriginOf(ctx)
	r, err := s.leaderOf(s.core.Table(), raftcore.MetadataGroup, o)
	if err != nil || r.Here != nil {
		return nil, false
	}
	ctx, cancel := context.WithTimeout(ctx, StatusTimeout)
	defer cancel()
	v, err := forward[T](ctx, s, o, r.Node, lostHarmless, req)
	return v, err == nil
}
