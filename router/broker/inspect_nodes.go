package broker

import (
	"context"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/internal/health"
)

// Limits of asking all nodes.
const (
	StatusTimeout       = 2 * time.Second // of one node, when all are asked
	nodesAskedAtOnceMax = 16
)

// askNodes asks nodes for their own view, of some groups or, with none, of all. Those that do not answer in
// time are missing in the result.
func (s *inspector) askNodes(ctx context.Context, nodes []raftcore.NodeID, groups []uint64) map[raftcore.NodeID]*multiraftv1.NodeStatusResponse {
	return s.askAll(ctx, nodes, &multiraftv1.NodeStatusRequest{GroupIds: groups})
}

// askAll asks nodes, and through those that answer the others that they hear.
func (s *inspector) askAll(ctx context.Context, nodes []raftcore.NodeID, req *multiraftv1.NodeStatusRequest) map[raftcore.NodeID]*multiraftv1.NodeStatusResponse {
	answers := s.askEach(ctx, nodes, func(ctx context.Context, n raftcore.NodeID) (*multiraftv1.NodeStatusResponse, error) {
		return s.askNode(ctx, n, req)
	})
	s.askThrough(ctx, answers, nodes, req)
	return answers
}

func (s *inspector) askEach(ctx context.Context, nodes []raftcore.NodeID, ask func(context.Context, raftcore.NodeID) (*multiraftv1.NodeStatusResponse, error)) map[raftcore.NodeID]*multiraftv1.NodeStatusResponse {
	ctx, cancel := context.WithTimeout(ctx, StatusTimeout)
	defer cancel()
	var mu sync.Mutex
	answers := make(map[raftcore.NodeID]*multiraftv1.NodeStatusResponse, len(nodes))
	turns := make(chan struct{}, nodesAskedAtOnceMax)
	var wg sync.WaitGroup
	for _, n := range nodes {
		wg.Go(func() {
			turns <- struct{}{}
			defer func() { <-turns }()
			resp, err := ask(ctx, n)
			if err != nil || raftcore.NodeID(resp.GetNodeId()) != n { // another node may have its address now
				return
			}
			mu.Lock()
			defer mu.Unlock()
			answers[n] = resp
		})
	}
	wg.Wait()
	return answers
}

func (s *inspector) askNode(ctx context.Context, n raftcore.NodeID, req *multiraftv1.NodeStatusRequest) (*multiraftv1.NodeStatusResponse, error) {
	if n == s.core.Node() {
		return s.nodeStatus(ctx, req), nil
	}
	return forward[multiraftv1.NodeStatusResponse](access.AsNode(ctx), s.routes, OriginOf(ctx), n, lostHarmless, req)
}

// passOn asks a node for somebody who can't. The node that is asked asks nobody else.
func (s *inspector) passOn(ctx context.Context, n raftcore.NodeID, req *multiraftv1.NodeStatusRequest) (*multiraftv1.NodeStatusResponse, error) {
	own := proto.CloneOf(req)
	own.NodeId = 0
	resp, err := s.askNode(ctx, n, own)
	return resp, refused(s.core, err)
}

// askThrough asks those of nodes that have not answered, each through one that has and hears it, and adds what they say.
func (s *inspector) askThrough(ctx context.Context, answers map[raftcore.NodeID]*multiraftv1.NodeStatusResponse, nodes []raftcore.NodeID, req *multiraftv1.NodeStatusRequest) {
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

// clusterView asks every node for its status, directly or through another node.
func (s *inspector) clusterView(ctx context.Context) *health.ClusterView {
	t, self, version := s.core.Table(), s.core.Node(), s.core.Version()
	all, heard := []raftcore.NodeID{self}, []raftcore.NodeID{self}
	for _, n := range t.Meta.Nodes() {
		id := raftcore.NodeID(n.GetNodeId())
		if id == self {
			continue
		}
		all = append(all, id)
		if s.core.Liveness().Alive(id) {
			heard = append(heard, id)
		}
	}
	everything := new(multiraftv1.NodeStatusRequest)
	answers := s.askEach(ctx, heard, func(ctx context.Context, n raftcore.NodeID) (*multiraftv1.NodeStatusResponse, error) {
		return s.askNode(ctx, n, everything)
	})
	s.askThrough(ctx, answers, all, everything)
	return health.NewClusterView(health.Input{
		Self: self, Meta: t.Meta, Version: version, Nodes: all, Responses: answers,
		ReplicaNodes: func(g raftcore.GroupID) []raftcore.NodeID { return s.routes.nodesOf(t, g) },
	})
}
