package inspect

import (
	"cmp"
	"context"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker/usage"
)

// nodeRowsMin is how many rows each node reports at least, because a client can rank high in the
// cluster without doing so on any node.
const nodeRowsMin = 200

// ListClients ranks the users and client IDs by their recent load on all nodes. A caller who may not
// describe the cluster gets only its own.
func (s *StatusReporter) ListClients(
	ctx context.Context, req *multiraftv1.ListClientsRequest,
) (*multiraftv1.ListClientsResponse, error) {
	if err := s.deps.CallTracker.BeginCall(); err != nil {
		return nil, err
	}
	defer s.deps.CallTracker.EndCall()

	own := &multiraftv1.ListClientsRequest{Sort: req.GetSort(), Limit: req.GetLimit(), User: req.GetUser()}
	if !s.deps.Config.Authorizer.Sees(ctx, acl.ClusterResource) {
		own.User = cmp.Or(access.UserFromContext(ctx), access.AnonymousUser)
	}
	own.User = access.ClientText(own.GetUser())

	ranking, err := usage.ParseRanking(own)
	if err != nil {
		return nil, err
	}

	own.Limit = max(own.GetLimit(), nodeRowsMin)
	responses := s.queryLiveNodes(ctx, &multiraftv1.NodeStatusRequest{Clients: own})

	var reports []*multiraftv1.ListClientsResponse
	var missing []uint64
	for _, n := range s.deps.Backend.Table().Meta.Nodes() {
		// A node of release 0.6.0 cannot select a user.
		report := responses[raftcore.NodeID(n.GetNodeId())].GetClients()
		if report != nil && report.GetOnlyUser() == own.GetUser() {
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
