package broker

import (
	"context"
	"time"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// Forwarding: a request goes from the node that took it to the leader's node, or, from a node without a
// replica, to one with, and from there to the leader's. Never further.
const (
	HopsMax           = 2
	leaderAttemptsMax = 3 // ways tried to a leader that moves
)

// Origin says where a call comes from.
type Origin struct {
	Hops      int  // how many nodes have forwarded the request
	NoForward bool // the client asked for an error instead of forwarding
}

type originKey struct{}

// WithOrigin returns a context that carries the origin of a request.
func WithOrigin(ctx context.Context, o Origin) context.Context {
	if OriginOf(ctx) == o {
		return ctx
	}
	return context.WithValue(ctx, originKey{}, o)
}

// OriginOf returns the origin that ctx carries. The default is a request straight from a client.
func OriginOf(ctx context.Context) Origin {
	o, _ := ctx.Value(originKey{}).(Origin)
	return o
}

func (o Origin) mayForward() bool { return !o.NoForward && o.Hops < HopsMax }

// Route is where a request for a group's leader goes: to a replica here, or to another node.
type Route struct {
	Here *dispatch.Hosted
	Node raftcore.NodeID
}

// routes finds the node that can serve a request for a Raft group.
type routes struct {
	core   Backend
	remote Remote
}

// leaderOf finds the way to the leader of g as far as this node knows.
func (s *routes) leaderOf(t *dispatch.Table, g raftcore.GroupID, o Origin) (Route, error) {
	self := s.core.Node()
	h, ok := t.Hosted(g)
	if !ok {
		return s.aside(t, g, o, reason.Errorf(reason.NotLeader, "Raft group %d has no replica on node %d", g, self))
	}
	st := h.Board.Load()
	switch {
	case st == nil:
		return Route{}, reason.Errorf(reason.NoLeader, "the replica of Raft group %d is still starting", g)
	case st.Failure != "":
		return s.aside(t, g, o, reason.Errorf(reason.ReplicaFailed, "the replica of Raft group %d on node %d has failed: %s", g, self, st.Failure))
	case st.Leader == self:
		return Route{Here: h}, nil
	case st.Leader == 0:
		return Route{}, leaderElsewhere(0, st.Term, t.Meta)
	case !o.mayForward():
		return Route{}, leaderElsewhere(st.Leader, st.Term, t.Meta)
	default:
		return Route{Node: st.Leader}, nil
	}
}

// aside finds another node with a replica of g, which knows more; otherwise says whatever is wrong here.
func (s *routes) aside(t *dispatch.Table, g raftcore.GroupID, o Origin, otherwise *reason.Error) (Route, error) {
	if !o.mayForward() {
		return Route{}, otherwise
	}
	nodes := s.nodesOf(t, g)
	for _, n := range nodes {
		if n != s.core.Node() && !s.remote.Failing(n) {
			return Route{Node: n}, nil
		}
	}
	for _, n := range nodes {
		if n != s.core.Node() {
			return Route{Node: n}, nil
		}
	}
	return Route{}, otherwise
}

// nodesOf returns the nodes with a replica of g: its members where they are known, else as it was placed.
func (s *routes) nodesOf(t *dispatch.Table, g raftcore.GroupID) []raftcore.NodeID {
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

// waysToLeader returns the leader, if it is heard, and then a few nodes that may hear it, unless this one was asked for that itself.
func (s *routes) waysToLeader(o Origin, leader raftcore.NodeID, known bool) (ways []raftcore.NodeID) {
	live := s.core.Liveness()
	if !o.mayForward() {
		return nil
	}
	if known && live.Alive(leader) {
		ways = append(ways, leader)
	}
	for _, n := range s.core.Table().Meta.Nodes() {
		id := raftcore.NodeID(n.GetNodeId())
		if o.Hops == 0 && len(ways) < leaderAttemptsMax && id != s.core.Node() && id != leader && live.Hears(id) {
			ways = append(ways, id)
		}
	}
	return ways
}

// viewTimeout leaves half of the time that the caller gives for a look of this node's own.
func viewTimeout(ctx context.Context) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return min(2*StatusTimeout, time.Until(deadline)/2)
	}
	return 2 * StatusTimeout
}

// groupOf finds the group of a partition.
func groupOf(table *dispatch.Table, topic uint64, partition uint32) (raftcore.GroupID, error) {
	t, ok := table.Meta.Topic(topic)
	return groupIn(table, t, ok, topic, partition)
}

// positionIn is groupOf for who has read a partition, and may say so also when the topic has been deleted since: taken back, it is read from there.
func positionIn(table *dispatch.Table, topic uint64, partition uint32) error {
	t, ok := table.Meta.Known(topic)
	_, err := groupIn(table, t, ok, topic, partition)
	return err
}

func groupIn(table *dispatch.Table, t *metav1.Topic, ok bool, topic uint64, partition uint32) (raftcore.GroupID, error) {
	if !ok {
		return 0, unknownID(table, topic)
	}
	if int64(partition) >= int64(len(t.GetPartitions())) {
		return 0, errUnknownPartition(t, partition)
	}
	return raftcore.GroupID(t.GetPartitions()[partition].GetGroupId()), nil
}
