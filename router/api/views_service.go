package api

import (
	"context"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/reason"
)

// One node's view is not the cluster's state: a link between two nodes may be cut while both are well. So questions about all
// nodes are answered by the one that leads the metadata group, whoever is asked, and that one asks nodes which it does not
// hear through others that do. A node that reaches no leader, not even through others, says what it sees, and that it is
// alone.

// hearing returns the nodes that this one has just heard of, and those that it takes for dead.
func (s *viewService) hearing() (hears, misses []uint64) {
	live := s.core.Liveness()
	for _, n := range s.core.Table().Meta.Nodes() {
		switch id := raftcore.NodeID(n.GetNodeId()); {
		case id == s.core.Node():
		case live.Hears(id):
			hears = append(hears, n.GetNodeId())
		case !live.Alive(id):
			misses = append(misses, n.GetNodeId())
		}
	}
	return hears, misses
}

// passOn asks a node for somebody who can't. The node that is asked asks nobody else.
func (s *viewService) passOn(ctx context.Context, n raftcore.NodeID, req *multiraftv1.NodeStatusRequest) (*multiraftv1.NodeStatusResponse, error) {
	own := proto.CloneOf(req)
	own.NodeId = 0
	resp, err := s.askNode(ctx, n, own)
	return resp, s.refused(err)
}

// askThrough asks those of nodes that have not answered, each through one that has and hears it, and adds what they say.
func (s *viewService) askThrough(ctx context.Context, answers map[raftcore.NodeID]*multiraftv1.NodeStatusResponse, nodes []raftcore.NodeID, req *multiraftv1.NodeStatusRequest) {
	through := map[raftcore.NodeID]raftcore.NodeID{}
	var lost []raftcore.NodeID
	for _, n := range nodes {
		if answers[n] != nil {
			continue
		}
		for _, by := range nodes {
			if by != s.core.Node() && slices.Contains(answers[by].GetHears(), uint64(n)) {
				through[n] = by
				lost = append(lost, n)
				break
			}
		}
	}
	if len(lost) == 0 {
		return
	}
	for n, resp := range s.askEach(ctx, lost, func(ctx context.Context, n raftcore.NodeID) (*multiraftv1.NodeStatusResponse, error) {
		other := proto.CloneOf(req)
		other.NodeId = uint64(n)
		return s.askNode(ctx, through[n], other)
	}) {
		answers[n] = resp
	}
}

// asLeaderSees has the node that leads the metadata group answer. ok is false where that is this one, or where it can't be reached:
// then this node says what it sees, unless another one asked it for the leader's view. One that does not hear the leader asks others
// that may.
func asLeaderSees[T any](ctx context.Context, s *seam, ask func(context.Context, multiraftv1.AdminServiceClient) (T, error)) (resp T, ok bool, err error) {
	o := originOf(ctx)
	r, unknown := s.leaderOf(s.core.Table(), raftcore.MetadataGroup, o)
	if r.here != nil {
		return resp, false, nil
	}
	within, cancel := context.WithTimeout(ctx, viewTimeout(ctx))
	defer cancel()
	for _, n := range s.waysToLeader(o, r.node, unknown == nil) {
		resp, err := at(within, s, o, n, lostHarmless, func(ctx context.Context, conn *grpc.ClientConn) (T, error) {
			return ask(ctx, multiraftv1.NewAdminServiceClient(conn))
		})
		if err == nil {
			return resp, true, nil
		}
	}
	if o.hops > 0 {
		return resp, false, fail(reason.NoLeader, "node %d cannot reach the leader of the metadata Raft group", s.core.Node())
	}
	return resp, false, nil
}

// waysToLeader returns the leader, if it is heard, and then a few nodes that may hear it, unless this one was asked for that itself.
func (s *seam) waysToLeader(o origin, leader raftcore.NodeID, known bool) (ways []raftcore.NodeID) {
	live := s.core.Liveness()
	if !o.mayForward() {
		return nil
	}
	if known && live.Alive(leader) {
		ways = append(ways, leader)
	}
	for _, n := range s.core.Table().Meta.Nodes() {
		id := raftcore.NodeID(n.GetNodeId())
		if o.hops == 0 && len(ways) < leaderAttemptsMax && id != s.core.Node() && id != leader && live.Hears(id) {
			ways = append(ways, id)
		}
	}
	return ways
}

// viewTimeout leaves half of the time that the caller gives for a look of this node's own.
func viewTimeout(ctx context.Context) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return min(2*statusTimeout, time.Until(deadline)/2)
	}
	return 2 * statusTimeout
}
