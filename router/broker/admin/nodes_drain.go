package admin

import (
	"context"
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/broker/audit"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// DrainNode starts or cancels moving all replicas off a node, and returns the progress.
func (s *NodeAdmin) DrainNode(
	ctx context.Context, req *multiraftv1.DrainNodeRequest,
) (*multiraftv1.DrainNodeResponse, error) {
	ctx, endCall, err := request.BeginCall(ctx, s.deps.CallTracker)
	if err != nil {
		return nil, err
	}
	defer endCall()

	if req.GetNodeId() == 0 {
		return nil, reason.InvalidField("node_id", "this field is required")
	}

	return request.RunAtLeader(ctx, s.deps.Routes, raftcore.MetadataGroup, request.ConnLostOutcomeUnknown, req,
		func(ctx context.Context, h *dispatch.ReplicaHandle) (*multiraftv1.DrainNodeResponse, error) {
			return s.drainNodeAsLeader(ctx, h, req)
		})
}

func (s *NodeAdmin) drainNodeAsLeader(
	ctx context.Context, h *dispatch.ReplicaHandle, req *multiraftv1.DrainNodeRequest,
) (*multiraftv1.DrainNodeResponse, error) {
	want := metav1.NodeState_NODE_STATE_DRAINING
	if req.GetCancel() {
		want = metav1.NodeState_NODE_STATE_UNSPECIFIED
	}

	// Clients repeat the request to poll for progress, so propose only if the state changes.
	n, known := s.deps.Backend.Table().Meta.Node(raftcore.NodeID(req.GetNodeId()))

	// Audit the request as having changed nothing, unless ProposeCommand runs below.
	audit.SetChangedNothing(ctx, true)
	if !known || n.GetState() != want {
		_, err := s.deps.Proposer.ProposeCommand(ctx, h, &metav1.Command{
			Command: &metav1.Command_SetNodeState{SetNodeState: &metav1.SetNodeState{
				NodeId: req.GetNodeId(), State: want}},
		})
		if err != nil {
			return nil, err
		}
	}

	return s.drainProgress(ctx, raftcore.NodeID(req.GetNodeId())), nil
}

func (s *NodeAdmin) drainProgress(ctx context.Context, n raftcore.NodeID) *multiraftv1.DrainNodeResponse {
	var status *multiraftv1.NodeStatusResponse
	if s.deps.Backend.Liveness().Alive(n) {
		status = s.deps.Status.QueryRaftGroupStatus(ctx, []raftcore.NodeID{n}, nil)[n]
	}

	resp := DrainProgress(s.deps.Backend, n, status)
	s.addCopyProgress(ctx, n, resp)
	return resp
}

// addCopyProgress sums the progress of the moving Raft groups that have a replica on node n.
func (s *NodeAdmin) addCopyProgress(ctx context.Context, n raftcore.NodeID, resp *multiraftv1.DrainNodeResponse) {
	var groups []uint64
	var nodes []raftcore.NodeID
	s.deps.Backend.Table().Meta.Groups(func(g metadata.Group) bool {
		if !g.Moving || !slices.ContainsFunc(g.Current, func(m metadata.Member) bool { return m.Node == n }) {
			return true
		}
		if f, isSlow := findSlowCopy(s.deps.Backend.Findings(), g.ID); isSlow {
			resp.Stuck, resp.Try = f.What+": "+f.Why, f.Try
			return true
		}

		groups = append(groups, uint64(g.ID))
		for _, m := range g.Placed() {
			if s.deps.Backend.Liveness().Alive(m.Node) && !slices.Contains(nodes, m.Node) {
				nodes = append(nodes, m.Node)
			}
		}
		return true
	})
	if len(groups) == 0 {
		return
	}

	sum := new(multiraftv1.CopyProgress)
	statuses := s.deps.Status.QueryRaftGroupStatus(ctx, nodes, groups)
	for _, node := range nodes {
		for _, st := range statuses[node].GetReplicas() {
			sum.SnapshotBytes += st.GetCopied().GetSnapshotBytes()
			sum.Entries += st.GetCopied().GetEntries()
			sum.Rounds += st.GetCopied().GetRounds()
		}
	}
	resp.Copied = sum
}
