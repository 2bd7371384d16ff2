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
	"github.com/multiraftd/multiraftd/router/reason"
)

// These limits apply to status queries that go to many nodes.
const (
	StatusTimeout        = 2 * time.Second // how long to wait for the nodes' responses
	concurrentQueriesMax = 16
	// leaderlessRecheckDelay gives a leadership transfer time to finish before its Raft group is
	// reported as leaderless.
	leaderlessRecheckDelay = 100 * time.Millisecond
)

// queryRaftGroupStatus queries nodes for the status of the given Raft groups, or of all Raft groups
// if none is given. Nodes that do not respond in time are missing from the result.
func (s *statusCollector) queryRaftGroupStatus(
	ctx context.Context, nodes []raftcore.NodeID, groups []uint64,
) map[raftcore.NodeID]*multiraftv1.NodeStatusResponse {
	return s.queryStatusWithRelay(ctx, nodes, &multiraftv1.NodeStatusRequest{GroupIds: groups})
}

// queryStatusWithRelay sends req to each node. If a node does not respond, the request is relayed
// through another node that can reach it.
func (s *statusCollector) queryStatusWithRelay(
	ctx context.Context, nodes []raftcore.NodeID, req *multiraftv1.NodeStatusRequest,
) map[raftcore.NodeID]*multiraftv1.NodeStatusResponse {
	responses := s.queryNodesConcurrently(ctx, nodes,
		func(ctx context.Context, n raftcore.NodeID) (*multiraftv1.NodeStatusResponse, error) {
			return s.queryNodeStatus(ctx, n, req)
		})
	s.retryStatusQueriesViaRelay(ctx, responses, nodes, req)
	return responses
}

func (s *statusCollector) queryNodesConcurrently(
	ctx context.Context,
	nodes []raftcore.NodeID,
	query func(context.Context, raftcore.NodeID) (*multiraftv1.NodeStatusResponse, error),
) map[raftcore.NodeID]*multiraftv1.NodeStatusResponse {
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

func (s *statusCollector) queryNodeStatus(
	ctx context.Context, n raftcore.NodeID, req *multiraftv1.NodeStatusRequest,
) (*multiraftv1.NodeStatusResponse, error) {
	if n == s.backend.Node() {
		return s.nodeStatus(ctx, req), nil
	}
	return forwardToNode[multiraftv1.NodeStatusResponse](access.ContextWithoutCaller(ctx), s.routeFinder,
		OriginFromContext(ctx), n, connLostSafeToRetry, req)
}

// relayStatusQuery queries the status of node n for a third node that cannot reach n directly. It
// clears the request's node ID, so that n does not relay the request further.
func (s *statusCollector) relayStatusQuery(
	ctx context.Context, n raftcore.NodeID, req *multiraftv1.NodeStatusRequest,
) (*multiraftv1.NodeStatusResponse, error) {
	own := proto.CloneOf(req)
	own.NodeId = 0
	resp, err := s.queryNodeStatus(ctx, n, own)
	return resp, toClientError(s.backend, err)
}

// retryStatusQueriesViaRelay repeats a status query for the nodes that did not respond, and adds
// the results to responses. It sends each query through a node that did respond and can reach the
// missing node.
func (s *statusCollector) retryStatusQueriesViaRelay(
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

	for n, resp := range s.queryNodesConcurrently(ctx, unanswered,
		func(ctx context.Context, n raftcore.NodeID) (*multiraftv1.NodeStatusResponse, error) {
			other := proto.CloneOf(req)
			other.NodeId = uint64(n)
			return s.queryNodeStatus(ctx, through[n], other)
		}) {
		responses[n] = resp
	}
}

// collectClusterView asks every node for its status, directly or through another node. It asks
// again about Raft groups that may be in the middle of a leadership transfer.
func (s *statusCollector) collectClusterView(ctx context.Context) *health.ClusterView {
	in := NewClusterViewInput(s.backend)
	all := in.Nodes
	alive := slices.DeleteFunc(slices.Clone(all), func(n raftcore.NodeID) bool {
		return n != in.LocalNode && !s.backend.Liveness().Alive(n)
	})

	everything := new(multiraftv1.NodeStatusRequest)
	responses := s.queryNodesConcurrently(ctx, alive,
		func(ctx context.Context, n raftcore.NodeID) (*multiraftv1.NodeStatusResponse, error) {
			return s.queryNodeStatus(ctx, n, everything)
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
	in.UpdateReplicaStatuses(groups, s.queryRaftGroupStatus(ctx, responded, groups))
	return NewClusterView(in)
}

// Quorum describes a Raft group as its leader sees it.
type Quorum struct {
	Leader      raftcore.NodeID
	Term        uint64
	CommitIndex raftcore.Index
	Members     []QuorumMember // includes the leader
}

// QuorumMember is the replication progress of one member of a Raft group.
type QuorumMember struct {
	Node      raftcore.NodeID
	Voter     bool           // false for a learner
	LastIndex raftcore.Index // last entry that the member is known to have; 0 if unknown
	Reachable bool           // the leader has recently received a message from the node
}

// MetadataQuorum queries the leader of the metadata Raft group for the progress of its members.
// During an election, it waits for a new leader until ctx ends. The caller is responsible for
// authorization.
func (d *Direct) MetadataQuorum(ctx context.Context) (q Quorum, err error) {
	req := &multiraftv1.NodeStatusRequest{GroupIds: []uint64{uint64(raftcore.MetadataGroup)}, Detail: true}
	var queryErr error // the error of the most recent failed query, if any
	if d.deps.callTracker.PollUntil(ctx, func() (found bool) {
		leader := d.deps.backend.Leader(raftcore.MetadataGroup).Node
		if leader == 0 {
			return false
		}

		status, err := d.deps.statusCollector.queryNodeStatus(ctx, leader, req)
		if err != nil {
			queryErr = err
			return false
		}

		q, found = quorumFromLeaderStatus(status)
		return found
	}) {
		return q, nil
	}

	if queryErr != nil {
		return q, reason.Errorf(reason.NoLeader, "cannot query the leader of the metadata Raft group: %v", queryErr)
	}
	return q, reason.Errorf(reason.NoLeader, "the metadata Raft group has no leader that node %d can reach", d.Node())
}

// quorumFromLeaderStatus builds a Quorum from a node's detailed status of one Raft group. It
// returns false if the node does not lead that Raft group.
func quorumFromLeaderStatus(status *multiraftv1.NodeStatusResponse) (Quorum, bool) {
	if len(status.GetReplicas()) != 1 {
		return Quorum{}, false
	}

	st := status.GetReplicas()[0]
	q := Quorum{
		Leader:      raftcore.NodeID(st.GetNodeId()),
		Term:        st.GetTerm(),
		CommitIndex: raftcore.Index(st.GetCommit()),
	}

	for _, m := range st.GetDetail().GetMembers() {
		member := QuorumMember{
			Node:      raftcore.NodeID(m.GetNodeId()),
			Voter:     m.GetVoter(),
			LastIndex: raftcore.Index(m.GetMatch()),
			Reachable: slices.Contains(status.GetHears(), m.GetNodeId()),
		}
		if member.Node == q.Leader {
			// Use the leader's last index instead of its match index. The match index excludes
			// entries that the leader has not fsynced yet, so it can be lower than a follower's.
			member.LastIndex = raftcore.Index(st.GetLastIndex())
			member.Reachable = true
		}
		q.Members = append(q.Members, member)
	}

	return q, st.GetRole() == multiraftv1.ReplicaRole_REPLICA_ROLE_LEADER && len(q.Members) > 0
}
