package inspect

import (
	"context"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/access"
)

// QueryActivity asks every live node for its activity. The result omits the nodes that did not
// respond. The query runs with this node's permissions, so the caller must check ACLs before showing
// the result to a client.
func (s *StatusReporter) QueryActivity(ctx context.Context) (all []*multiraftv1.NodeActivity) {
	nodes := s.liveNodes()
	responses := s.statusCollector.QueryNodesConcurrently(access.ContextWithoutCaller(ctx), nodes,
		func(ctx context.Context, n raftcore.NodeID) (*multiraftv1.NodeStatusResponse, error) {
			if n == s.deps.Backend.Node() {
				return &multiraftv1.NodeStatusResponse{NodeId: uint64(n), Activity: s.localActivity()}, nil
			}

			// Naming one Raft group keeps the node from listing all of its replicas.
			return s.statusCollector.QueryNodeStatus(ctx, n,
				&multiraftv1.NodeStatusRequest{GroupIds: []uint64{uint64(raftcore.MetadataGroup)}, Activity: true})
		})

	for _, n := range nodes {
		if activity := responses[n].GetActivity(); activity != nil {
			all = append(all, activity)
		}
	}
	return all
}

// localActivity reads only what the replicas and the monitors have already published, so it sends
// no message to a replica and reads nothing from the store.
func (s *StatusReporter) localActivity() *multiraftv1.NodeActivity {
	t := s.deps.Backend.Table()
	a := &multiraftv1.NodeActivity{
		ConsumerGroups: s.statusCollector.lagTracker.Backlogs(t.Meta),
		Queues:         s.queueBacklogs(),
	}

	for _, g := range t.Groups() {
		if st, ok := s.RaftGroupSummary(g); ok && st.Leader == s.deps.Backend.Node() {
			a.GroupIds = append(a.GroupIds, uint64(g))
			a.LogStarts = append(a.LogStarts, st.Start)
			a.HighWatermarks = append(a.HighWatermarks, st.End)
		}
	}
	return a
}
