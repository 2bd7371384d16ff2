package request

import (
	"context"
	"time"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// These constants limit request forwarding. A request needs at most two hops: from a node without a
// replica to a node with one, and from there to the leader.
const (
	ForwardHopsMax           = 2
	leaderRoutingAttemptsMax = 3 // attempts per request if leadership keeps moving
)

// Origin records how a request reached this node and whether it may be forwarded.
type Origin struct {
	ForwardedHops int  // how many nodes have forwarded the request
	NoForward     bool // the client prefers an error to having its request forwarded
}

type originContextKey struct{}

// WithOrigin returns a context that carries the origin of a request.
func WithOrigin(ctx context.Context, o Origin) context.Context {
	if OriginFromContext(ctx) == o {
		return ctx
	}
	return context.WithValue(ctx, originContextKey{}, o)
}

// OriginFromContext returns the origin that ctx carries. The default is a request straight from a
// client.
func OriginFromContext(ctx context.Context) Origin {
	o, _ := ctx.Value(originContextKey{}).(Origin)
	return o
}

// MayForward reports whether the request may take another hop.
func (o Origin) MayForward() bool { return !o.NoForward && o.ForwardedHops < ForwardHopsMax }

// Route is the next hop toward a Raft group's leader: either the local replica or another node.
type Route struct {
	LocalReplica *dispatch.ReplicaHandle
	RemoteNode   raftcore.NodeID
}

// RoutingBackend is the part of dispatch.Core that routing uses.
type RoutingBackend interface {
	Node() raftcore.NodeID
	Table() *dispatch.Table
	Liveness() *dispatch.Liveness
}

// RouteFinder finds the node that can serve a request for a Raft group.
type RouteFinder struct {
	backend      RoutingBackend
	remoteCaller RemoteCaller
	authorizer   *access.Authorizer // receives the audit events of routed requests
}

// NewRouteFinder returns the Finder of a node.
func NewRouteFinder(backend RoutingBackend, remoteCaller RemoteCaller, accessGate *access.Authorizer) *RouteFinder {
	return &RouteFinder{backend: backend, remoteCaller: remoteCaller, authorizer: accessGate}
}

// FindLeader returns the route to the leader of g, using only local state.
func (s *RouteFinder) FindLeader(t *dispatch.Table, g raftcore.GroupID, o Origin) (Route, error) {
	self := s.backend.Node()
	h, ok := t.Replica(g)
	if !ok {
		return s.RouteToOtherReplica(t, g, o,
			reason.Errorf(reason.NotLeader, "Raft group %d has no replica on node %d", g, self))
	}

	st := h.Status.Load()
	switch {
	case st == nil:
		return Route{}, reason.Errorf(reason.NoLeader, "the replica of Raft group %d is still starting", g)
	case st.Failure != "":
		return s.RouteToOtherReplica(t, g, o, reason.Errorf(reason.ReplicaFailed,
			"the replica of Raft group %d on node %d has failed: %s", g, self, st.Failure))
	case st.Leader == self:
		return Route{LocalReplica: h}, nil
	case st.Leader == 0:
		return Route{}, NotLeader(0, st.Term, t.Meta)
	case !o.MayForward():
		return Route{}, NotLeader(st.Leader, st.Term, t.Meta)
	default:
		return Route{RemoteNode: st.Leader}, nil
	}
}

// RouteToOtherReplica returns a route to another node that has a replica of g, preferring nodes
// that accept connections. If there is no such node, or the request may not be forwarded, it
// returns noRouteErr.
func (s *RouteFinder) RouteToOtherReplica(
	t *dispatch.Table, g raftcore.GroupID, o Origin, noRouteErr *reason.Error,
) (Route, error) {
	if !o.MayForward() {
		return Route{}, noRouteErr
	}

	nodes := ReplicaNodes(t, g)
	for _, n := range nodes {
		if n != s.backend.Node() && !s.remoteCaller.LastConnectFailed(n) {
			return Route{RemoteNode: n}, nil
		}
	}

	for _, n := range nodes {
		if n != s.backend.Node() {
			return Route{RemoteNode: n}, nil
		}
	}
	return Route{}, noRouteErr
}

// ReplicaNodes returns the nodes that have a replica of g. It uses the Raft membership if the local
// replica knows it, and the placement in the metadata otherwise.
func ReplicaNodes(t *dispatch.Table, g raftcore.GroupID) []raftcore.NodeID {
	if h, ok := t.Replica(g); ok {
		if st := h.Status.Load(); st != nil && len(st.Voters) > 0 {
			return append(append([]raftcore.NodeID{}, st.Voters...), st.Learners...)
		}
	}

	var nodes []raftcore.NodeID
	if g == raftcore.MetadataGroup { // every node has a metadata replica
		for _, n := range t.Meta.Nodes() {
			nodes = append(nodes, raftcore.NodeID(n.GetNodeId()))
		}
		return nodes
	}

	group, _ := t.Meta.Group(g)
	for _, m := range group.Placed() {
		nodes = append(nodes, m.Node)
	}
	return nodes
}

// nextHopsToLeader returns the nodes to which a request for the metadata leader can be sent, in
// order of preference. The leader comes first if it is alive. A few live nodes that could relay the
// request follow, unless the request has already been forwarded.
func (s *RouteFinder) nextHopsToLeader(
	o Origin, leader raftcore.NodeID, leaderKnown bool,
) (candidates []raftcore.NodeID) {
	live := s.backend.Liveness()
	if !o.MayForward() {
		return nil
	}
	if leaderKnown && live.Alive(leader) {
		candidates = append(candidates, leader)
	}

	for _, n := range s.backend.Table().Meta.Nodes() {
		id := raftcore.NodeID(n.GetNodeId())
		if o.ForwardedHops == 0 && len(candidates) < leaderRoutingAttemptsMax && id != s.backend.Node() &&
			id != leader && live.Hears(id) {
			candidates = append(candidates, id)
		}
	}

	return candidates
}

// leaderStatusQueryTimeout returns how long to wait for the metadata leader's response to a status
// query. It is at most half of the time left in ctx, so that this node can still build the response
// itself if the leader does not respond.
func leaderStatusQueryTimeout(ctx context.Context) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return min(2*StatusTimeout, time.Until(deadline)/2)
	}
	return 2 * StatusTimeout
}
