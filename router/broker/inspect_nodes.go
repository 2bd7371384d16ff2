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

// These limits apply to status queries that go to many nodes.
const (
	StatusTimeout        = 2 * time.Second // how long to wait for the nodes' responses
	concurrentQueriesMax = 16
)

// askNodes queries nodes for the status of the given Raft groups, or of all groups if groups is
// empty. Nodes that do not respond in time are missing from the result.
func (s *inspector) askNodes(ctx context.Context, nodes []raftcore.NodeID, groups []uint64) map[raftcore.NodeID]*multiraftv1.NodeStatusResponse {
	return s.askAll(ctx, nodes, &multiraftv1.NodeStatusRequest{GroupIds: groups})
}

// askAll sends req to each node. It retries unresponsive nodes through other nodes that are in
// contact with them.
func (s *inspector) askAll(ctx context.Context, nodes []raftcore.NodeID, req *multiraftv1.NodeStatusRequest) map[raftcore.NodeID]*multiraftv1.NodeStatusResponse {
	responses := s.askEach(ctx, nodes, func(ctx context.Context, n raftcore.NodeID) (*multiraftv1.NodeStatusResponse, error) {
		return s.askNode(ctx, n, req)
	})
	s.askIndirectly(ctx, responses, nodes, req)
	return responses
}

func (s *inspector) askEach(ctx context.Context, nodes []raftcore.NodeID, ask func(context.Context, raftcore.NodeID) (*multiraftv1.NodeStatusResponse, error)) map[raftcore.NodeID]*multiraftv1.NodeStatusResponse {
	ctx, cancel := context.WithTimeout(ctx, StatusTimeout)
	defer cancel()
	var mu sync.Mutex
	responses := make(map[raftcore.NodeID]*multiraftv1.NodeStatusResponse, len(nodes))
	slots := make(chan struct{}, concurrentQueriesMax)
	var wg sync.WaitGroup
	for _, n := range nodes {
		wg.Go(func() {
			slots <- struct{}{}
			defer func() { <-slots }()
			resp, err := ask(ctx, n)
			// Another node may have taken over the address.
			if err != nil || raftcore.NodeID(resp.GetNodeId()) != n {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			responses[n] = resp
		})
	}
	wg.Wait()
	return responses
}

func (s *inspector) askNode(ctx context.Context, n raftcore.NodeID, req *multiraftv1.NodeStatusRequest) (*multiraftv1.NodeStatusResponse, error) {
	if n == s.core.Node() {
		return s.nodeStatus(ctx, req), nil
	}
	return forward[multiraftv1.NodeStatusResponse](access.AsNode(ctx), s.routes, OriginOf(ctx), n, onLossRetry, req)
}

// relayStatus queries node n on behalf of a node that cannot reach it. It clears the request's node
// ID so that n does not relay the request again.
func (s *inspector) relayStatus(ctx context.Context, n raftcore.NodeID, req *multiraftv1.NodeStatusRequest) (*multiraftv1.NodeStatusResponse, error) {
	own := proto.CloneOf(req)
	own.NodeId = 0
	resp, err := s.askNode(ctx, n, own)
	return resp, clientError(s.core, err)
}

// askIndirectly queries each node that has not responded through a node that has responded and is
// in contact with it. It adds the results to responses.
func (s *inspector) askIndirectly(ctx context.Context, responses map[raftcore.NodeID]*multiraftv1.NodeStatusResponse, nodes []raftcore.NodeID, req *multiraftv1.NodeStatusRequest) {
	through := map[raftcore.NodeID]raftcore.NodeID{}
	var unanswered []raftcore.NodeID
	for _, n := range nodes {
		if responses[n] != nil {
			continue
		}
		for _, by := range nodes {
			if by != s.core.Node() && slices.Contains(responses[by].GetHears(), uint64(n)) {
				through[n] = by
				unanswered = append(unanswered, n)
				break
			}
		}
	}
	if len(unanswered) == 0 {
		return
	}
	for n, resp := range s.askEach(ctx, unanswered, func(ctx context.Context, n raftcore.NodeID) (*multiraftv1.NodeStatusResponse, error) {
		other := proto.CloneOf(req)
		other.NodeId = uint64(n)
		return s.askNode(ctx, through[n], other)
	}) {
		responses[n] = resp
	}
}

// clusterView asks every node for its status, directly or through another node.
func (s *inspector) clusterView(ctx context.Context) *health.ClusterView {
	t, self, version := s.core.Table(), s.core.Node(), s.core.Version()
	all, alive := []raftcore.NodeID{self}, []raftcore.NodeID{self}
	for _, n := range t.Meta.Nodes() {
		id := raftcore.NodeID(n.GetNodeId())
		if id == self {
			continue
		}
		all = append(all, id)
		if s.core.Liveness().Alive(id) {
			alive = append(alive, id)
		}
	}
	everything := new(multiraftv1.NodeStatusRequest)
	responses := s.askEach(ctx, alive, func(ctx context.Context, n raftcore.NodeID) (*multiraftv1.NodeStatusResponse, error) {
		return s.askNode(ctx, n, everything)
	})
	s.askIndirectly(ctx, responses, all, everything)
	return health.NewClusterView(health.Input{
		Self: self, Meta: t.Meta, Version: version, Nodes: all, Responses: responses,
		ReplicaNodes: func(g raftcore.GroupID) []raftcore.NodeID { return s.routes.nodesOf(t, g) },
	})
}
