package api

import (
	"context"
	"slices"

	"google.golang.org/grpc"

	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// nodeService lets nodes join, drain and leave, and the cluster use what all of them know.
type nodeService struct{ *viewService }

// JoinNode makes a node a member and gives it an id.
func (s *nodeService) JoinNode(ctx context.Context, req *multiraftv1.JoinNodeRequest) (*multiraftv1.JoinNodeResponse, error) {
	if err := s.enter(); err != nil {
		return nil, err
	}
	defer s.exit()
	ctx, cancel := bounded(ctx)
	defer cancel()
	for _, f := range []struct{ name, value string }{
		{"store_id", req.GetStoreId()}, {"client_addr", req.GetClientAddr()}, {"peer_addr", req.GetPeerAddr()},
	} {
		if f.value == "" {
			return nil, badField(f.name, "this field is required")
		}
	}
	// The log is kept clean of what the metadata machine would only refuse there.
	if err := metadata.ValidateStore(joining(req)); err != nil {
		return nil, s.refused(err)
	}
	return atLeader(ctx, s.seam, raftcore.MetadataGroup, lostUnknown,
		func(ctx context.Context, h *dispatch.Hosted) (*multiraftv1.JoinNodeResponse, error) {
			return s.joinHere(ctx, h, req)
		},
		func(ctx context.Context, conn *grpc.ClientConn) (*multiraftv1.JoinNodeResponse, error) {
			return multiraftv1.NewAdminServiceClient(conn).JoinNode(ctx, req)
		})
}

func joining(req *multiraftv1.JoinNodeRequest) *metav1.Node {
	return &metav1.Node{StoreId: req.GetStoreId(), ClientAddr: req.GetClientAddr(), PeerAddr: req.GetPeerAddr(), Rack: req.GetRack(), Rules: req.GetRules()}
}

func (s *nodeService) joinHere(ctx context.Context, h *dispatch.Hosted, req *multiraftv1.JoinNodeRequest) (*multiraftv1.JoinNodeResponse, error) {
	if _, ok := s.core.Table().Meta.Node(s.core.Node()); !ok {
		return nil, fail(reason.NoLeader, "cannot add a node yet: the metadata leader is still starting and has not registered its own addresses; retry shortly")
	}
	if err := s.recordVoters(ctx, h); err != nil {
		return nil, err
	}
	o, err := s.command(ctx, h, &metav1.Command{Command: &metav1.Command_JoinNode{JoinNode: &metav1.JoinNode{Node: joining(req)}}})
	if err != nil {
		return nil, err
	}
	node, ok := o.Value.(*metav1.Node)
	if !ok {
		return nil, fail(reason.ReplicaFailed, "internal error: the metadata state machine returned %T for JoinNode", o.Value)
	}
	resp := &multiraftv1.JoinNodeResponse{ClusterId: s.cfg.Cluster, Recovery: s.cfg.Recovery, NodeId: node.GetNodeId()}
	for _, n := range s.core.Table().Meta.Nodes() {
		resp.Nodes = append(resp.Nodes, &multiraftv1.NodeInfo{NodeId: n.GetNodeId(), ClientAddr: n.GetClientAddr(), PeerAddr: n.GetPeerAddr(), Rack: n.GetRack()})
	}
	return resp, nil
}

// recordVoters records who votes in the metadata group, when nobody has yet. The Controller does it too.
func (s *nodeService) recordVoters(ctx context.Context, h *dispatch.Hosted) error {
	if _, ok := s.core.Table().Meta.Target(raftcore.MetadataGroup); ok {
		return nil
	}
	st := h.Board.Load()
	if st == nil || st.Joint || len(st.Voters) == 0 {
		return fail(reason.NoLeader, "cannot add or remove a node yet: the voters of the metadata Raft group are changing or not known yet; retry shortly")
	}
	_, err := s.command(ctx, h, &metav1.Command{Command: &metav1.Command_SetTarget{SetTarget: &metav1.SetTarget{
		GroupId: uint64(raftcore.MetadataGroup), Voters: numbers(st.Voters)}}})
	return err
}

// DrainNode begins or ends a drain, and says what is left.
func (s *nodeService) DrainNode(ctx context.Context, req *multiraftv1.DrainNodeRequest) (*multiraftv1.DrainNodeResponse, error) {
	if err := s.enter(); err != nil {
		return nil, err
	}
	defer s.exit()
	ctx, cancel := bounded(ctx)
	defer cancel()
	if req.GetNodeId() == 0 {
		return nil, badField("node_id", "this field is required")
	}
	return atLeader(ctx, s.seam, raftcore.MetadataGroup, lostUnknown,
		func(ctx context.Context, h *dispatch.Hosted) (*multiraftv1.DrainNodeResponse, error) {
			return s.drainHere(ctx, h, req)
		},
		func(ctx context.Context, conn *grpc.ClientConn) (*multiraftv1.DrainNodeResponse, error) {
			return multiraftv1.NewAdminServiceClient(conn).DrainNode(ctx, req)
		})
}

func (s *nodeService) drainHere(ctx context.Context, h *dispatch.Hosted, req *multiraftv1.DrainNodeRequest) (*multiraftv1.DrainNodeResponse, error) {
	want := metav1.NodeState_NODE_STATE_DRAINING
	if req.GetCancel() {
		want = metav1.NodeState_NODE_STATE_UNSPECIFIED
	}
	// Asked again, to see how far it is, it writes nothing.
	n, known := s.core.Table().Meta.Node(raftcore.NodeID(req.GetNodeId()))
	if !known || n.GetState() != want {
		if _, err := s.command(ctx, h, &metav1.Command{Command: &metav1.Command_SetNodeState{SetNodeState: &metav1.SetNodeState{
			NodeId: req.GetNodeId(), State: want}}}); err != nil {
			return nil, err
		}
	}
	return s.drainState(ctx, raftcore.NodeID(req.GetNodeId())), nil
}

func (s *nodeService) drainState(ctx context.Context, n raftcore.NodeID) *multiraftv1.DrainNodeResponse {
	meta := s.core.Table().Meta
	resp := &multiraftv1.DrainNodeResponse{}
	meta.Groups(func(g metadata.Group) bool {
		if slices.ContainsFunc(g.Placed(), func(m metadata.Member) bool { return m.Node == n }) {
			resp.ReplicasLeft++
		}
		return true
	})
	t, _ := meta.Target(raftcore.MetadataGroup)
	h, hosted := s.core.Table().Hosted(raftcore.MetadataGroup)
	resp.Votes = slices.Contains(t.Nodes(), n)
	if hosted && h.Board.Load() != nil { // the members as they are count, not only as they should be
		resp.Votes = resp.Votes || slices.Contains(h.Board.Load().Voters, n) || h.Board.Load().Joint
	}
	if s.core.Liveness().Alive(n) {
		for _, st := range s.askNodes(ctx, []raftcore.NodeID{n}, nil)[n].GetReplicas() {
			if st.GetRole() == multiraftv1.ReplicaRole_REPLICA_ROLE_LEADER {
				resp.LeadersLeft++
			}
		}
	}
	resp.Done = resp.ReplicasLeft == 0 && resp.LeadersLeft == 0 && !resp.Votes
	for _, f := range s.core.Findings() {
		if f.Node == n && !resp.Done {
			resp.Stuck, resp.Try = f.What+": "+f.Why, f.Try
		}
	}
	return resp
}

// RemoveNode ends a node's membership for good.
func (s *nodeService) RemoveNode(ctx context.Context, req *multiraftv1.RemoveNodeRequest) (*multiraftv1.RemoveNodeResponse, error) {
	if err := s.enter(); err != nil {
		return nil, err
	}
	defer s.exit()
	ctx, cancel := bounded(ctx)
	defer cancel()
	if req.GetNodeId() == 0 {
		return nil, badField("node_id", "this field is required")
	}
	return atLeader(ctx, s.seam, raftcore.MetadataGroup, lostUnknown,
		func(ctx context.Context, h *dispatch.Hosted) (*multiraftv1.RemoveNodeResponse, error) {
			if err := s.recordVoters(ctx, h); err != nil {
				return nil, err
			}
			_, err := s.command(ctx, h, &metav1.Command{Command: &metav1.Command_RemoveNode{RemoveNode: &metav1.RemoveNode{
				NodeId: req.GetNodeId(), Force: req.GetForce(), Forget: true}}})
			return &multiraftv1.RemoveNodeResponse{}, err
		},
		func(ctx context.Context, conn *grpc.ClientConn) (*multiraftv1.RemoveNodeResponse, error) {
			return multiraftv1.NewAdminServiceClient(conn).RemoveNode(ctx, req)
		})
}

// TransferLeader hands a partition's leadership over.
func (s *placementService) TransferLeader(ctx context.Context, req *multiraftv1.TransferLeaderRequest) (*multiraftv1.TransferLeaderResponse, error) {
	if err := s.enter(); err != nil {
		return nil, err
	}
	defer s.exit()
	ctx, cancel := bounded(ctx)
	defer cancel()
	g, err := s.partitionNamed(req.GetTopic(), req.GetPartition())
	if err != nil {
		return nil, s.refused(err)
	}
	return atLeader(ctx, s.seam, g, lostUnknown,
		func(ctx context.Context, h *dispatch.Hosted) (*multiraftv1.TransferLeaderResponse, error) {
			to, err := s.transferHere(ctx, h, raftcore.NodeID(req.GetNodeId()))
			return &multiraftv1.TransferLeaderResponse{Leader: uint64(to)}, err
		},
		func(ctx context.Context, conn *grpc.ClientConn) (*multiraftv1.TransferLeaderResponse, error) {
			return multiraftv1.NewAdminServiceClient(conn).TransferLeader(ctx, req)
		})
}

// transferred carries the end of a transfer to the call that waits.
type transferred chan transferEnd

type transferEnd struct {
	to  raftcore.NodeID
	err error
}

// Transferred is part of actors.TransferReply.
func (t transferred) Transferred(to raftcore.NodeID, err error) { t <- transferEnd{to, err} }

func (s *placementService) transferHere(ctx context.Context, h *dispatch.Hosted, to raftcore.NodeID) (raftcore.NodeID, error) {
	if to == s.core.Node() {
		return to, nil // it leads already
	}
	end := make(transferred, 1)
	s.core.Dispatch(dispatch.Routed{Group: h.Group, Msg: &actors.Transfer{To: to, Reply: end}})
	select {
	case e := <-end:
		return e.to, e.err
	case <-ctx.Done():
		return 0, ctx.Err()
	case <-s.closed.Done():
		return 0, errStopping()
	}
}
