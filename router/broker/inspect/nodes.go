package inspect

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker/health"
	"github.com/multiraftd/multiraftd/router/broker/request"
)

// These limits apply to status queries that go to many nodes.
const (
	concurrentQueriesMax = 16
	// leaderlessRecheckDelay gives a leadership transfer time to finish before its Raft group is
	// reported as leaderless.
	leaderlessRecheckDelay = 100 * time.Millisecond
)

// QueryRaftGroupStatus queries nodes for the status of the given Raft groups, or of all Raft groups
// if none is given. Nodes that do not respond in time are missing from the result.
func (s *Collector) QueryRaftGroupStatus(
	ctx context.Context, nodes []raftcore.NodeID, groups []uint64,
) map[raftcore.NodeID]*multiraftv1.NodeStatusResponse {
	return s.QueryStatusWithRelay(ctx, nodes, &multiraftv1.NodeStatusRequest{GroupIds: groups})
}

// QueryStatusWithRelay sends req to each node. If a node does not respond, the request is relayed
// through another node that can reach it.
func (s *Collector) QueryStatusWithRelay(
	ctx context.Context, nodes []raftcore.NodeID, req *multiraftv1.NodeStatusRequest,
) map[raftcore.NodeID]*multiraftv1.NodeStatusResponse {
	responses := s.QueryNodesConcurrently(ctx, nodes,
		func(ctx context.Context, n raftcore.NodeID) (*multiraftv1.NodeStatusResponse, error) {
			return s.QueryNodeStatus(ctx, n, req)
		})
	s.retryStatusQueriesViaRelay(ctx, responses, nodes, req)
	return responses
}

// queryLiveNodes sends req to the nodes that are not known to be down, and asks for no partition's status.
func (s *StatusReporter) queryLiveNodes(
	ctx context.Context, req *multiraftv1.NodeStatusRequest,
) map[raftcore.NodeID]*multiraftv1.NodeStatusResponse {
	// Naming one Raft group keeps a node from listing all of its replicas.
	req.GroupIds = []uint64{uint64(raftcore.MetadataGroup)}
	return s.statusCollector.QueryStatusWithRelay(ctx, s.liveNodes(), req)
}

// QueryNodesConcurrently calls query for each node. Nodes that fail or do not respond in time are
// missing from the result.
func (s *Collector) QueryNodesConcurrently(
	ctx context.Context,
	nodes []raftcore.NodeID,
	query func(context.Context, raftcore.NodeID) (*multiraftv1.NodeStatusResponse, error),
) map[raftcore.NodeID]*multiraftv1.NodeStatusResponse {
	ctx, cancel := context.WithTimeout(ctx, request.StatusTimeout)
	defer cancel()

	var mu sync.Mutex
	responses := make(map[raftcore.NodeID]*multiraftv1.NodeStatusResponse, len(nodes))
	slots := make(chan struct{}, concurrentQueriesMax)
	var wg sync.WaitGroup

	for _, n := range nodes {
		wg.Go(func() {
			slots <- struct{}{}
			defer func() { <-slots }()

			resp, err := query(ctx, n)
			// Check the node ID, because another node may have taken over the address.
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

// QueryNodeStatus returns the status of node n, which may be this node.
func (s *Collector) QueryNodeStatus(
	ctx context.Context, n raftcore.NodeID, req *multiraftv1.NodeStatusRequest,
) (*multiraftv1.NodeStatusResponse, error) {
	if n == s.backend.Node() {
		return s.nodeStatus(ctx, req), nil
	}
	return request.ForwardToNode[multiraftv1.NodeStatusResponse](access.ContextWithoutCaller(ctx), s.routeFinder,
		request.OriginFromContext(ctx), n, request.ConnLostSafeToRetry, req)
}

// relayStatusQuery queries the status of node n for a third node that cannot reach n directly. It
// clears the request's node ID, so that n does not relay the request further.
func (s *Collector) relayStatusQuery(
	ctx context.Context, n raftcore.NodeID, req *multiraftv1.NodeStatusRequest,
) (*multiraftv1.NodeStatusResponse, error) {
	own := proto.CloneOf(req)
	own.NodeId = 0
	resp, err := s.QueryNodeStatus(ctx, n, own)
	return resp, request.ClientError(s.backend, err)
}

// retryStatusQueriesViaRelay repeats a status query for the nodes that did not respond, and adds
// the results to responses. It sends each query through a node that did respond and can reach the
// missing node.
func (s *Collector) retryStatusQueriesViaRelay(
	ctx context.Context,
	responses map[raftcore.NodeID]*multiraftv1.NodeStatusResponse,
	nodes []raftcore.NodeID,
	req *multiraftv1.NodeStatusRequest,
) {
	through := map[raftcore.NodeID]raftcore.NodeID{}
	var unanswered []raftcore.NodeID
	for _, n := range nodes {
		if responses[n] != nil {
			continue
		}

		for _, by := range nodes {
			if by != s.backend.Node() && slices.Contains(responses[by].GetHears(), uint64(n)) {
				through[n] = by
				unanswered = append(unanswered, n)
				break
			}
		}
	}

	if len(unanswered) == 0 {
		return
	}

	maps.Copy(responses, s.QueryNodesConcurrently(ctx, unanswered,
		func(ctx context.Context, n raftcore.NodeID) (*multiraftv1.NodeStatusResponse, error) {
			other := proto.CloneOf(req)
			other.NodeId = uint64(n)
			return s.QueryNodeStatus(ctx, through[n], other)
		}))
}

// collectClusterView asks every node for its status, directly or through another node. It asks
// again about Raft groups that may be in the middle of a leadership transfer.
func (s *Collector) collectClusterView(ctx context.Context) *health.ClusterView {
	in := NewClusterViewInput(s.backend)
	in.InKubernetes = s.cfg.InKubernetes
	in.IsDevelopment = s.cfg.IsDevelopment
	all := in.Nodes
	alive := slices.DeleteFunc(slices.Clone(all), func(n raftcore.NodeID) bool {
		return n != in.LocalNode && !s.backend.Liveness().Alive(n)
	})

	everything := new(multiraftv1.NodeStatusRequest)
	responses := s.QueryNodesConcurrently(ctx, alive,
		func(ctx context.Context, n raftcore.NodeID) (*multiraftv1.NodeStatusResponse, error) {
			return s.QueryNodeStatus(ctx, n, everything)
		})
	s.retryStatusQueriesViaRelay(ctx, responses, all, everything)
	in.StatusByNode, in.NowMillis = responses, time.Now().UnixMilli()
	if majority := s.backend.Time(); majority.Agreed {
		in.NowMillis = majority.Millis // this node's own clock may be wrong
	}

	view := NewClusterView(in)
	groups := view.LeaderlessGroupsToRecheck()
	if len(groups) == 0 {
		return view
	}

	select {
	case <-ctx.Done():
		return view
	case <-time.After(leaderlessRecheckDelay):
	}

	responded := slices.DeleteFunc(slices.Clone(all), func(n raftcore.NodeID) bool { return responses[n] == nil })
	in.UpdateReplicaStatuses(groups, s.QueryRaftGroupStatus(ctx, responded, groups))
	return NewClusterView(in)
}
