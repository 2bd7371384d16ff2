package broker

import (
	"cmp"
	"context"
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// Nodes lets nodes join, drain and leave, and the cluster use what all of them know.
type Nodes struct{ *deps }

// KafkaAddrsMax is how many addresses for Kafka's clients a node may have.
const KafkaAddrsMax = 16

// RegisterNode records a node in the metadata group.
func (s *Nodes) RegisterNode(ctx context.Context, req *multiraftv1.RegisterNodeRequest) (*multiraftv1.RegisterNodeResponse, error) {
	if err := s.calls.Enter(); err != nil {
		return nil, err
	}
	defer s.calls.Exit()
	ctx, cancel := Bounded(ctx)
	defer cancel()
	node := &metav1.Node{NodeId: req.GetNodeId(), StoreId: req.GetStoreId(), StartNumber: req.GetStartNumber(),
		ClientAddr: req.GetClientAddr(), PeerAddr: req.GetPeerAddr(), Rack: req.GetRack(), BootId: req.GetBootId(), Rules: req.GetRules(), KafkaAddrs: req.GetKafkaAddrs()}
	if err := checkRegistration(node, req.GetEarlierBootIds()); err != nil {
		return nil, refused(s.core, err)
	}
	return atLeader(ctx, s.routes, raftcore.MetadataGroup, lostUnknown, req,
		func(ctx context.Context, h *dispatch.Hosted) (*multiraftv1.RegisterNodeResponse, error) {
			_, err := s.proposer.command(ctx, h, &metav1.Command{Command: &metav1.Command_RegisterNode{RegisterNode: &metav1.RegisterNode{Node: node, EarlierBootIds: req.GetEarlierBootIds()}}})
			return &multiraftv1.RegisterNodeResponse{}, err
		})
}

// checkRegistration keeps out of the log what the metadata machine would only refuse there.
func checkRegistration(n *metav1.Node, earlier [][]byte) error {
	for _, f := range []struct {
		name string
		ok   bool
	}{
		{"node_id", n.GetNodeId() > 0}, {"store_id", n.GetStoreId() != ""}, {"start_number", n.GetStartNumber() > 0},
		{"client_addr", n.GetClientAddr() != ""}, {"peer_addr", n.GetPeerAddr() != ""},
	} {
		if !f.ok {
			return reason.InvalidField(f.name, "this field is required")
		}
	}
	return cmp.Or(metadata.ValidateNode(n), metadata.ValidateStarts(n, earlier), checkKafkaAddrs(n.GetKafkaAddrs()))
}

// checkKafkaAddrs is not part of the machine: replicas of earlier builds take whatever comes.
func checkKafkaAddrs(addrs []string) error {
	if len(addrs) > KafkaAddrsMax {
		return reason.InvalidField("kafka_addrs", "the request lists %d Kafka addresses, which exceeds the limit of %d", len(addrs), KafkaAddrsMax)
	}
	for _, a := range addrs {
		if len(a) > metadata.NodeFieldBytesMax {
			return reason.InvalidField("kafka_addrs", "a Kafka address is %d bytes long, which exceeds the limit of %d bytes", len(a), metadata.NodeFieldBytesMax)
		}
	}
	return nil
}

// JoinNode makes a node a member and gives it an id.
func (s *Nodes) JoinNode(ctx context.Context, req *multiraftv1.JoinNodeRequest) (*multiraftv1.JoinNodeResponse, error) {
	if err := s.calls.Enter(); err != nil {
		return nil, err
	}
	defer s.calls.Exit()
	ctx, cancel := Bounded(ctx)
	defer cancel()
	for _, f := range []struct{ name, value string }{
		{"store_id", req.GetStoreId()}, {"client_addr", req.GetClientAddr()}, {"peer_addr", req.GetPeerAddr()},
	} {
		if f.value == "" {
			return nil, reason.InvalidField(f.name, "this field is required")
		}
	}
	// The log is kept clean of what the metadata machine would only refuse there.
	if err := metadata.ValidateStore(joining(req)); err != nil {
		return nil, refused(s.core, err)
	}
	return atLeader(ctx, s.routes, raftcore.MetadataGroup, lostUnknown, req,
		func(ctx context.Context, h *dispatch.Hosted) (*multiraftv1.JoinNodeResponse, error) {
			return s.joinHere(ctx, h, req)
		})
}

func joining(req *multiraftv1.JoinNodeRequest) *metav1.Node {
	return &metav1.Node{StoreId: req.GetStoreId(), ClientAddr: req.GetClientAddr(), PeerAddr: req.GetPeerAddr(), Rack: req.GetRack(), Rules: req.GetRules()}
}

func (s *Nodes) joinHere(ctx context.Context, h *dispatch.Hosted, req *multiraftv1.JoinNodeRequest) (*multiraftv1.JoinNodeResponse, error) {
	if _, ok := s.core.Table().Meta.Node(s.core.Node()); !ok {
		return nil, reason.Errorf(reason.NoLeader, "cannot add a node yet: the metadata leader is still starting and has not registered its own addresses; retry shortly")
	}
	if err := s.recordVoters(ctx, h); err != nil {
		return nil, err
	}
	o, err := s.proposer.command(ctx, h, &metav1.Command{Command: &metav1.Command_JoinNode{JoinNode: &metav1.JoinNode{Node: joining(req)}}})
	if err != nil {
		return nil, err
	}
	node, ok := o.Value.(*metav1.Node)
	if !ok {
		return nil, reason.Errorf(reason.ReplicaFailed, "internal error: the metadata state machine returned %T for JoinNode", o.Value)
	}
	resp := &multiraftv1.JoinNodeResponse{ClusterId: s.cfg.Cluster, Recovery: s.cfg.Recovery, NodeId: node.GetNodeId()}
	for _, n := range s.core.Table().Meta.Nodes() {
		resp.Nodes = append(resp.Nodes, &multiraftv1.NodeInfo{NodeId: n.GetNodeId(), ClientAddr: n.GetClientAddr(), PeerAddr: n.GetPeerAddr(), Rack: n.GetRack()})
	}
	return resp, nil
}

// recordVoters records who votes in the metadata group, when nobody has yet. The Controller does it too.
func (s *Nodes) recordVoters(ctx context.Context, h *dispatch.Hosted) error {
	if _, ok := s.core.Table().Meta.Target(raftcore.MetadataGroup); ok {
		return nil
	}
	st := h.Board.Load()
	if st == nil || st.Joint || len(st.Voters) == 0 {
		return reason.Errorf(reason.NoLeader, "cannot add or remove a node yet: the voters of the metadata Raft group are changing or not known yet; retry shortly")
	}
	_, err := s.proposer.command(ctx, h, &metav1.Command{Command: &metav1.Command_SetTarget{SetTarget: &metav1.SetTarget{
		GroupId: uint64(raftcore.MetadataGroup), Voters: numbers(st.Voters)}}})
	return err
}

// DrainNode begins or ends a drain, and says what is left.
func (s *Nodes) DrainNode(ctx context.Context, req *multiraftv1.DrainNodeRequest) (*multiraftv1.DrainNodeResponse, error) {
	if err := s.calls.Enter(); err != nil {
		return nil, err
	}
	defer s.calls.Exit()
	ctx, cancel := Bounded(ctx)
	defer cancel()
	if req.GetNodeId() == 0 {
		return nil, reason.InvalidField("node_id", "this field is required")
	}
	return atLeader(ctx, s.routes, raftcore.MetadataGroup, lostUnknown, req,
		func(ctx context.Context, h *dispatch.Hosted) (*multiraftv1.DrainNodeResponse, error) {
			return s.drainHere(ctx, h, req)
		})
}

func (s *Nodes) drainHere(ctx context.Context, h *dispatch.Hosted, req *multiraftv1.DrainNodeRequest) (*multiraftv1.DrainNodeResponse, error) {
	want := metav1.NodeState_NODE_STATE_DRAINING
	if req.GetCancel() {
		want = metav1.NodeState_NODE_STATE_UNSPECIFIED
	}
	// Asked again, to see how far it is, it writes nothing.
	n, known := s.core.Table().Meta.Node(raftcore.NodeID(req.GetNodeId()))
	if !known || n.GetState() != want {
		if _, err := s.proposer.command(ctx, h, &metav1.Command{Command: &metav1.Command_SetNodeState{SetNodeState: &metav1.SetNodeState{
			NodeId: req.GetNodeId(), State: want}}}); err != nil {
			return nil, err
		}
	}
	return s.drainState(ctx, raftcore.NodeID(req.GetNodeId())), nil
}

func (s *Nodes) drainState(ctx context.Context, n raftcore.NodeID) *multiraftv1.DrainNodeResponse {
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
		for _, st := range s.inspector.askNodes(ctx, []raftcore.NodeID{n}, nil)[n].GetReplicas() {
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
func (s *Nodes) RemoveNode(ctx context.Context, req *multiraftv1.RemoveNodeRequest) (*multiraftv1.RemoveNodeResponse, error) {
	if err := s.calls.Enter(); err != nil {
		return nil, err
	}
	defer s.calls.Exit()
	ctx, cancel := Bounded(ctx)
	defer cancel()
	if req.GetNodeId() == 0 {
		return nil, reason.InvalidField("node_id", "this field is required")
	}
	return atLeader(ctx, s.routes, raftcore.MetadataGroup, lostUnknown, req,
		func(ctx context.Context, h *dispatch.Hosted) (*multiraftv1.RemoveNodeResponse, error) {
			if err := s.recordVoters(ctx, h); err != nil {
				return nil, err
			}
			_, err := s.proposer.command(ctx, h, &metav1.Command{Command: &metav1.Command_RemoveNode{RemoveNode: &metav1.RemoveNode{
				NodeId: req.GetNodeId(), Force: req.GetForce(), Forget: true}}})
			return &multiraftv1.RemoveNodeResponse{}, err
		})
}
