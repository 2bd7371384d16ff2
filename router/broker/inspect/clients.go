package inspect

import (
	"context"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/broker/usage"
)

// nodeRowsMin is how many rows each node reports at least, because a client can rank high in the
// cluster without doing so on any node.
const nodeRowsMin = 200

// ListClients ranks the users and client IDs by their recent load on all nodes.
func (s *StatusReporter) ListClients(
	ctx context.Context, req *multiraftv1.ListClientsRequest,
) (*multiraftv1.ListClientsResponse, error) {
	if err := s.deps.CallTracker.BeginCall(); err != nil {
		return nil, err
	}
	defer s.deps.CallTracker.EndCall()

	ranking, err := usage.ParseRanking(req)
	if err != nil {
		return nil, err
	}

	// Naming one Raft group keeps a node from listing all of its replicas.
	query := &multiraftv1.NodeStatusRequest{
		GroupIds: []uint64{uint64(raftcore.MetadataGroup)},
		Clients:  &multiraftv1.ListClientsRequest{Sort: req.GetSort(), Limit: max(req.GetLimit(), nodeRowsMin)},
	}
	nodes := s.liveNodes()
	responses := s.statusCollector.QueryNodesConcurrently(ctx, nodes,
		func(ctx context.Context, n raftcore.NodeID) (*multiraftv1.NodeStatusResponse, error) {
			return s.statusCollector.QueryNodeStatus(ctx, n, query)
		})
	s.statusCollector.retryStatusQueriesViaRelay(ctx, responses, nodes, query)

	var reports []*multiraftv1.ListClientsResponse
	var missing []uint64
	for _, n := range s.deps.Backend.Table().Meta.Nodes() {
		if report := responses[raftcore.NodeID(n.GetNodeId())].GetClients(); report != nil {
			reports = append(reports, report)
		} else {
			missing = append(missing, n.GetNodeId())
		}
	}

	resp := ranking.Merge(reports)
	resp.MissingNodes = missing
	return resp, nil
}

// localClients returns nil unless req asks for a valid ranking.
func (s *Collector) localClients(req *multiraftv1.ListClientsRequest) *multiraftv1.ListClientsResponse {
	ranking, err := usage.ParseRanking(req)
	if req == nil || err != nil {
		return nil
	}
	return s.usage.Report(ranking)
}
