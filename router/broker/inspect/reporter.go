package inspect

import (
	"context"
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/reason"
)

// One node's view of the cluster can be misleading, because the link between two healthy nodes may
// be down. Cluster-wide status queries are therefore forwarded to the metadata leader. A node that
// cannot reach the leader, even through other nodes, returns its own view and reports that it is
// isolated.

// raftGroupsPerDetailQueryMax limits the Raft groups in one request for detailed status.
const raftGroupsPerDetailQueryMax = 16

// StatusReporter reports the status and health of nodes, Raft groups and the cluster.
type StatusReporter struct {
	deps            *request.Deps
	statusCollector *Collector
	mirrors         MirrorHealth
	queueBacklogs   func() []*multiraftv1.Backlog
}

// MirrorHealth provides the health findings about mirrored topics.
type MirrorHealth interface {
	Findings() (problems, notes []*multiraftv1.HealthReason)
}

// NewStatusReporter returns the StatusReporter of a node. queueBacklogs returns the unfinished
// records in the queue partitions that the node leads.
func NewStatusReporter(
	d *request.Deps, c *Collector, mirrors MirrorHealth, queueBacklogs func() []*multiraftv1.Backlog,
) *StatusReporter {
	return &StatusReporter{deps: d, statusCollector: c, mirrors: mirrors, queueBacklogs: queueBacklogs}
}

// NodeStatus returns this node's status, or relays the request to the node that req selects.
func (s *StatusReporter) NodeStatus(
	ctx context.Context, req *multiraftv1.NodeStatusRequest,
) (*multiraftv1.NodeStatusResponse, error) {
	if err := s.deps.CallTracker.BeginCall(); err != nil {
		return nil, err
	}
	defer s.deps.CallTracker.EndCall()

	if n := len(req.GetGroupIds()); n > metadata.ClusterPartitionsMax {
		return nil, reason.InvalidField("group_ids",
			"the status request lists %d Raft group IDs, which exceeds the limit of %d",
			n, metadata.ClusterPartitionsMax)
	} else if req.GetDetail() && (n == 0 || n > raftGroupsPerDetailQueryMax) {
		return nil, reason.InvalidField("detail",
			"a request for detailed status must list 1 to %d Raft groups in its group_ids field, "+
				"but this request lists %d", raftGroupsPerDetailQueryMax, n)
	}

	ctx, cancel := context.WithTimeout(ctx, request.StatusTimeout)
	defer cancel()

	slices.Sort(req.GetGroupIds())
	req.GroupIds = slices.Compact(req.GetGroupIds()) // describe each Raft group only once
	if n := raftcore.NodeID(req.GetNodeId()); n != 0 && n != s.deps.Backend.Node() {
		return s.statusCollector.relayStatusQuery(ctx, n, req)
	}
	if index := req.GetAwaitMetadataApplied(); index > 0 {
		if err := s.deps.AwaitMetadataIndex(ctx, raftcore.Index(index)); err != nil {
			return nil, err
		}
	}

	resp := s.statusCollector.nodeStatus(ctx, req)
	if req.GetActivity() {
		resp.Activity = s.localActivity()
	}
	return resp, nil
}

// DescribeGroup returns the detailed status of every replica of a Raft group.
func (s *StatusReporter) DescribeGroup(
	ctx context.Context, req *multiraftv1.DescribeGroupRequest,
) (*multiraftv1.DescribeGroupResponse, error) {
	ctx, endCall, err := request.BeginCall(ctx, s.deps.CallTracker)
	if err != nil {
		return nil, err
	}
	defer endCall()

	t := s.deps.Backend.Table()
	g := raftcore.GroupID(req.GetGroupId())
	if g == 0 {
		return nil, reason.InvalidField("group_id", "this field is required")
	}

	resp := &multiraftv1.DescribeGroupResponse{GroupId: uint64(g)}
	if g != raftcore.MetadataGroup {
		topic, partition, ok := t.Meta.Partition(g)
		if !ok {
			return nil, reason.Errorf(reason.UnknownGroup, "no Raft group with id %d", g)
		}

		resp.Topic = topic.GetName()
		resp.Partition = partition
		for _, c := range t.Meta.Cuts(g) {
			intactEnd := c.GetSure()
			if c.FirstAborted != nil {
				intactEnd = min(intactEnd, c.GetFirstAborted())
			}

			resp.Lost = append(resp.Lost, &multiraftv1.LostRange{
				Recovery:     c.GetRecovery(),
				SureOffset:   intactEnd,
				EndOffset:    c.GetEnd(),
				ProvenOffset: c.GetProven(),
			})
		}
	}

	nodes := request.ReplicaNodes(t, g)
	responses := s.statusCollector.QueryStatusWithRelay(ctx, nodes, &multiraftv1.NodeStatusRequest{
		GroupIds: []uint64{uint64(g)},
		Detail:   true,
	})
	for _, n := range nodes {
		resp.Replicas = append(resp.Replicas, responses[n].GetReplicas()...)
	}
	return resp, nil
}

// ClusterStatus queries all nodes and returns a summary of the nodes and Raft groups.
func (s *StatusReporter) ClusterStatus(
	ctx context.Context, req *multiraftv1.ClusterStatusRequest,
) (*multiraftv1.ClusterStatusResponse, error) {
	if err := s.deps.CallTracker.BeginCall(); err != nil {
		return nil, err
	}
	defer s.deps.CallTracker.EndCall()

	if resp, ok, err := request.ForwardStatusQueryToLeader[multiraftv1.ClusterStatusResponse](ctx,
		s.deps.Routes, req); ok ||
		err != nil {
		return resp, request.ClientError(s.deps.Backend, err)
	}

	resp := s.statusCollector.collectClusterView(ctx).Status()
	resp.ClusterId = s.deps.Config.ClusterID
	resp.Authorization = s.deps.Config.Authorizer.Mode()
	resp.Recovery = s.deps.Config.DisasterRecoveryNumber
	resp.PartitionRecoveries = s.deps.Backend.Table().Meta.PartitionRecoveries()
	return resp, nil
}

// ClusterHealth queries all nodes and returns the cluster's health report.
func (s *StatusReporter) ClusterHealth(
	ctx context.Context, req *multiraftv1.ClusterHealthRequest,
) (*multiraftv1.ClusterHealthResponse, error) {
	if err := s.deps.CallTracker.BeginCall(); err != nil {
		return nil, err
	}
	defer s.deps.CallTracker.EndCall()

	resp, ok, err := request.ForwardStatusQueryToLeader[multiraftv1.ClusterHealthResponse](ctx, s.deps.Routes, req)
	if ok || err != nil {
		return resp, request.ClientError(s.deps.Backend, err)
	}

	resp = s.statusCollector.collectClusterView(ctx).HealthReport(s.deps.Config.Authorizer.On())
	problems, notes := s.mirrors.Findings()
	if registryNotes := s.deps.Config.RegistryNotes; registryNotes != nil {
		notes = append(notes, registryNotes()...)
	}

	resp.Reasons = append(resp.Reasons, problems...)
	resp.Problems = append(resp.Problems, problems...)
	resp.Notes = append(resp.Notes, notes...)
	resp.Healthy = len(resp.GetReasons()) == 0
	return resp, nil
}

// CanStop reports whether every Raft group would keep its quorum if a node or a rack stopped.
func (s *StatusReporter) CanStop(
	ctx context.Context, req *multiraftv1.CanStopRequest,
) (*multiraftv1.CanStopResponse, error) {
	ctx, endCall, err := request.BeginCall(ctx, s.deps.CallTracker)
	if err != nil {
		return nil, err
	}
	defer endCall()

	if req.GetRack() != "" && req.GetNodeId() != 0 {
		return nil, reason.InvalidField("rack", "the request must set only one of the fields node_id and rack")
	}

	resp, ok, err := request.ForwardStatusQueryToLeader[multiraftv1.CanStopResponse](ctx, s.deps.Routes, req)
	if ok || err != nil {
		return resp, request.ClientError(s.deps.Backend, err)
	}

	n := raftcore.NodeID(req.GetNodeId())
	meta := s.deps.Backend.Table().Meta
	if rack := req.GetRack(); rack != "" {
		if !slices.ContainsFunc(meta.Nodes(), func(n *metav1.Node) bool { return n.GetRack() == rack }) {
			return nil, reason.InvalidField("rack", "no node is in rack %.80q; to list the racks, run mrctl node list",
				rack)
		}
		view := s.statusCollector.collectClusterView(ctx)
		reasons := view.ReasonsNotToStopRack(rack)
		notes := view.RackSpaceNotes(rack)
		problems := view.ByCause().ReasonsNotToStopRack(rack)
		return &multiraftv1.CanStopResponse{
			CanStop: len(reasons) == 0, Reasons: reasons, Problems: problems, Notes: notes,
		}, nil
	}

	if _, known := meta.Node(n); !known {
		if _, removed := meta.Removed(n); removed {
			return nil, reason.Errorf(reason.NodeRemoved, "node %d was removed", n)
		}
		return nil, reason.Errorf(reason.UnknownNode, "no node with ID %d", n)
	}

	view := s.statusCollector.collectClusterView(ctx)
	reasons := view.ReasonsNotToStopNode(n)
	problems := view.ByCause().ReasonsNotToStopNode(n)
	return &multiraftv1.CanStopResponse{CanStop: len(reasons) == 0, Reasons: reasons, Problems: problems}, nil
}

// LocalReplicaStatuses returns the latest status of every local replica, sorted by Raft group.
func (s *StatusReporter) LocalReplicaStatuses(ctx context.Context) []*multiraftv1.ReplicaStatus {
	return s.statusCollector.nodeStatus(ctx, &multiraftv1.NodeStatusRequest{}).GetReplicas()
}

// LocalReplicaStatus returns the detailed status of the local replica of g, or nil if there is
// none.
func (s *StatusReporter) LocalReplicaStatus(ctx context.Context, g raftcore.GroupID) *multiraftv1.ReplicaStatus {
	ctx, cancel := context.WithTimeout(ctx, request.StatusTimeout)
	defer cancel()

	all := s.statusCollector.nodeStatus(ctx, &multiraftv1.NodeStatusRequest{
		GroupIds: []uint64{uint64(g)},
		Detail:   true,
	}).GetReplicas()
	if len(all) > 0 {
		return all[0]
	}
	return nil
}
