package api

import (
	"context"
	"errors"
	"strconv"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// Forwarding: a request goes from the node that took it to the leader's node, or, from a node without a
// replica, to one with, and from there to the leader's. Never further.
const (
	hopsMax      = 2
	hopsKey      = "multiraft-hops"
	noForwardKey = "multiraft-no-forward"
)

// origin says where a call comes from.
type origin struct {
	hops      int
	noForward bool
}

// originOf reads a call's metadata. Metadata that can't be read count as forwarded to the end.
func originOf(ctx context.Context) origin {
	md, ok := metadata.FromIncomingContext(ctx)
	if !ok {
		return origin{}
	}
	var o origin
	if v := md.Get(hopsKey); len(v) > 0 {
		n, err := strconv.ParseUint(v[0], 10, 8)
		if err != nil {
			n = hopsMax
		}
		o.hops = int(n)
	}
	if v := md.Get(noForwardKey); len(v) > 0 {
		o.noForward = v[0] == "1"
	}
	return o
}

func (o origin) mayForward() bool { return !o.noForward && o.hops < hopsMax }

// forwarded returns the context of a call to another node on behalf of this one. It names this node's cluster whether its
// own caller did or not: somebody else's node may have the other's address by now.
func (s *seam) forwarded(ctx context.Context, o origin) context.Context {
	md := metadata.Pairs(hopsKey, strconv.Itoa(o.hops+1), clusterKey, s.cfg.Cluster)
	if who, outside := access.Of(ctx); outside && who.Node == 0 { // a node is believed whatever it asks for
		md.Set(callerKey, who.User+"\x00"+who.Host)
	} else if s.cfg.Login != "" {
		md.Set(loginKey, s.cfg.Login)
	}
	if span := spanOf(ctx); span != nil {
		md.Set(traceparentKey, span.At().Traceparent())
	}
	return metadata.NewOutgoingContext(ctx, md)
}

// route is where a request for a group's leader goes: to a replica here, or to another node.
type route struct {
	here *dispatch.Hosted
	node raftcore.NodeID
}

// leaderOf finds the way to the leader of g as far as this node knows.
func (s *seam) leaderOf(t *dispatch.Table, g raftcore.GroupID, o origin) (route, error) {
	self := s.core.Node()
	h, ok := t.Hosted(g)
	if !ok {
		return s.aside(t, g, o, fail(reason.NotLeader, "Raft group %d has no replica on node %d", g, self))
	}
	st := h.Board.Load()
	switch {
	case st == nil:
		return route{}, fail(reason.NoLeader, "the replica of Raft group %d is still starting", g)
	case st.Failure != "":
		return s.aside(t, g, o, fail(reason.ReplicaFailed, "the replica of Raft group %d on node %d has failed: %s", g, self, st.Failure))
	case st.Leader == self:
		return route{here: h}, nil
	case st.Leader == 0:
		return route{}, leaderElsewhere(0, st.Term, t.Meta)
	case !o.mayForward():
		return route{}, leaderElsewhere(st.Leader, st.Term, t.Meta)
	default:
		return route{node: st.Leader}, nil
	}
}

// aside finds another node with a replica of g, which knows more; otherwise says whatever is wrong here.
func (s *seam) aside(t *dispatch.Table, g raftcore.GroupID, o origin, otherwise *failure) (route, error) {
	if !o.mayForward() {
		return route{}, otherwise
	}
	nodes := s.nodesOf(t, g)
	for _, n := range nodes {
		if n != s.core.Node() && !s.conns.failing(n) {
			return route{node: n}, nil
		}
	}
	for _, n := range nodes {
		if n != s.core.Node() {
			return route{node: n}, nil
		}
	}
	return route{}, otherwise
}

// nodesOf returns the nodes with a replica of g: its members where they are known, else as it was placed.
func (s *seam) nodesOf(t *dispatch.Table, g raftcore.GroupID) []raftcore.NodeID {
	if h, ok := t.Hosted(g); ok {
		if st := h.Board.Load(); st != nil && len(st.Voters) > 0 {
			return append(append([]raftcore.NodeID{}, st.Voters...), st.Learners...)
		}
	}
	var nodes []raftcore.NodeID
	if g == raftcore.MetadataGroup { // every node is one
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

// lost says what a call to another node that was cut short means.
type lost reason.Reason

const (
	lostUnknown  = lost(reason.OutcomeUnknown) // it may have had its effect
	lostHarmless = lost(reason.NoLeader)       // it only asked
)

// atLeader runs here when this node leads g, else there at the node that does. A leader that moves is
// followed a few times; everything else is up to the client.
func atLeader[T any](ctx context.Context, s *seam, g raftcore.GroupID, cut lost,
	here func(context.Context, *dispatch.Hosted) (T, error), there func(context.Context, *grpc.ClientConn) (T, error)) (T, error) {
	o := originOf(ctx)
	for attempt := 1; ; attempt++ {
		var v T
		r, err := s.leaderOf(s.core.Table(), g, o)
		switch {
		case err != nil:
		case r.here != nil:
			v, err = here(ctx, r.here)
		default:
			v, err = at(ctx, s, o, r.node, cut, there)
		}
		var moved *actors.NotLeaderError
		if err == nil || attempt == leaderAttemptsMax || !errors.As(err, &moved) || moved.Leader == 0 {
			return v, s.refused(err)
		}
	}
}

// at makes a call to another node. Its error is a *failure.
func at[T any](ctx context.Context, s *seam, o origin, n raftcore.NodeID, cut lost, call func(context.Context, *grpc.ClientConn) (T, error)) (T, error) {
	var none T
	conn, err := s.connect(ctx, n)
	if err != nil {
		return none, err
	}
	s.cfg.Counters.Forwarded.Add(1)
	v, err := call(s.forwarded(ctx, o), conn)
	if err != nil {
		return none, broken(ctx, n, err, cut)
	}
	return v, nil
}

// broken explains the error of a call to node n: what its services said, the caller's own end, or a
// connection that was lost.
func broken(ctx context.Context, n raftcore.NodeID, err error, cut lost) *failure {
	f := fromStatus(err)
	if f.reason != reason.Plain || ctx.Err() != nil || f.code == codes.DeadlineExceeded {
		return secondHand(n, f)
	}
	switch f.code {
	case codes.Unavailable, codes.Canceled, codes.Unknown, codes.Internal, codes.Aborted:
		return fail(reason.Reason(cut), "the request was forwarded to node %d, but the call failed: %s", n, f.message)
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

// noTopic is the answer about a topic that this node does not know. It is a final one only where the node has applied an
// entry of the term of the metadata group's leader: so it has applied all that was committed in the terms before. One
// that has just started has not, and may have forgotten topics that there are.
func noTopic(t *dispatch.Table, format string, args ...any) *failure {
	if h, ok := t.Hosted(raftcore.MetadataGroup); ok {
		if st := h.Board.Load(); st != nil && st.Leader != 0 && st.AppliedTerm == st.Term {
			return fail(reason.UnknownTopic, format, args...)
		}
	}
	return fail(reason.NoLeader, "this node's topic metadata may be out of date: the node has just started or has lost contact with the metadata leader")
}
