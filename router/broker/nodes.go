package broker

import (
	"cmp"
	"context"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/internal/audit"
	"github.com/multiraftd/multiraftd/router/reason"
)

// NodeAdmin registers, adds, drains and removes nodes, and finalizes upgrades.
type NodeAdmin struct {
	*sharedDeps
	removalSlot chan struct{} // held during the removal of a node
}

// KafkaAddrsMax limits the number of Kafka addresses that a node may advertise.
const KafkaAddrsMax = 16

// RegisterNode records a node's addresses and identity in the cluster metadata.
func (s *NodeAdmin) RegisterNode(
	ctx context.Context, req *multiraftv1.RegisterNodeRequest,
) (*multiraftv1.RegisterNodeResponse, error) {
	if err := s.callTracker.BeginCall(); err != nil {
		return nil, err
	}
	defer s.callTracker.EndCall()

	ctx, cancel := WithDefaultTimeout(ctx)
	defer cancel()

	node := &metav1.Node{
		NodeId:      req.GetNodeId(),
		StoreId:     req.GetStoreId(),
		StartNumber: req.GetStartNumber(),
		ClientAddr:  req.GetClientAddr(),
		PeerAddr:    req.GetPeerAddr(),
		Rack:        req.GetRack(),
		BootId:      req.GetBootId(),
		Rules:       req.GetRules(),
		KafkaAddrs:  req.GetKafkaAddrs(),
	}

	if err := validateNodeRegistration(node, req.GetEarlierBootIds()); err != nil {
		return nil, toClientError(s.backend, err)
	}

	return runAtLeader(ctx, s.routeFinder, raftcore.MetadataGroup, connLostOutcomeUnknown, req,
		func(ctx context.Context, h *dispatch.Hosted) (*multiraftv1.RegisterNodeResponse, error) {
			_, err := s.proposer.proposeCommand(ctx, h, &metav1.Command{
				Command: &metav1.Command_RegisterNode{
					RegisterNode: &metav1.RegisterNode{Node: node, EarlierBootIds: req.GetEarlierBootIds()},
				},
			})
			return &multiraftv1.RegisterNodeResponse{}, err
		})
}

// validateNodeRegistration rejects an invalid registration before it is proposed, which keeps it
// out of the metadata log.
func validateNodeRegistration(n *metav1.Node, earlierBootIDs [][]byte) error {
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

	return cmp.Or(metadata.ValidateNode(n), metadata.ValidateBootIDs(n, earlierBootIDs),
		checkKafkaAddrs(n.GetKafkaAddrs()))
}

// checkKafkaAddrs validates a node's advertised Kafka addresses before they are proposed. The
// metadata state machine must not validate them: older builds accept any address, so the replicas
// would diverge.
func checkKafkaAddrs(addrs []string) error {
	if len(addrs) > KafkaAddrsMax {
		return reason.InvalidField("kafka_addrs", "the request lists %d Kafka addresses, which exceeds the limit of %d",
			len(addrs), KafkaAddrsMax)
	}

	for _, a := range addrs {
		if len(a) > metadata.NodeFieldBytesMax {
			return reason.InvalidField("kafka_addrs",
				"a Kafka address is %d bytes long, which exceeds the limit of %d bytes",
				len(a), metadata.NodeFieldBytesMax)
		}
	}

	return nil
}

// JoinNode adds a node to the cluster and assigns its node ID.
func (s *NodeAdmin) JoinNode(
	ctx context.Context, req *multiraftv1.JoinNodeRequest,
) (*multiraftv1.JoinNodeResponse, error) {
	if err := s.callTracker.BeginCall(); err != nil {
		return nil, err
	}
	defer s.callTracker.EndCall()

	ctx, cancel := WithDefaultTimeout(ctx)
	defer cancel()

	for _, f := range []struct{ name, value string }{
		{"store_id", req.GetStoreId()}, {"client_addr", req.GetClientAddr()}, {"peer_addr", req.GetPeerAddr()},
	} {
		if f.value == "" {
			return nil, reason.InvalidField(f.name, "this field is required")
		}
	}

	// Validate before proposing, to keep invalid commands out of the metadata log.
	if err := metadata.ValidateNodeFields(nodeFromJoinRequest(req)); err != nil {
		return nil, toClientError(s.backend, err)
	}

	return runAtLeader(ctx, s.routeFinder, raftcore.MetadataGroup, connLostOutcomeUnknown, req,
		func(ctx context.Context, h *dispatch.Hosted) (*multiraftv1.JoinNodeResponse, error) {
			return s.handleJoinAsLeader(ctx, h, req)
		})
}

func nodeFromJoinRequest(req *multiraftv1.JoinNodeRequest) *metav1.Node {
	return &metav1.Node{
		StoreId:    req.GetStoreId(),
		ClientAddr: req.GetClientAddr(),
		PeerAddr:   req.GetPeerAddr(),
		Rack:       req.GetRack(),
		Rules:      req.GetRules(),
	}
}

func (s *NodeAdmin) handleJoinAsLeader(
	ctx context.Context, h *dispatch.Hosted, req *multiraftv1.JoinNodeRequest,
) (*multiraftv1.JoinNodeResponse, error) {
	if _, ok := s.backend.Table().Meta.Node(s.backend.Node()); !ok {
		return nil, reason.Errorf(reason.NoLeader,
			"cannot add a node yet: the metadata leader is still starting and has not registered its own addresses; "+
				"retry shortly")
	}

	if err := s.persistMetadataVoters(ctx, h); err != nil {
		return nil, err
	}

	o, err := s.proposer.proposeCommand(ctx, h, &metav1.Command{
		Command: &metav1.Command_JoinNode{JoinNode: &metav1.JoinNode{Node: nodeFromJoinRequest(req)}},
	})
	if err != nil {
		return nil, err
	}

	node, ok := o.Value.(*metav1.Node)
	if !ok {
		return nil, reason.Errorf(reason.ReplicaFailed,
			"internal error: the metadata state machine returned %T for JoinNode", o.Value)
	}

	resp := &multiraftv1.JoinNodeResponse{
		ClusterId: s.cfg.ClusterID,
		Recovery:  s.cfg.DisasterRecoveryNumber,
		NodeId:    node.GetNodeId(),
	}

	for _, n := range s.backend.Table().Meta.Nodes() {
		resp.Nodes = append(resp.Nodes, &multiraftv1.NodeInfo{
			NodeId:     n.GetNodeId(),
			ClientAddr: n.GetClientAddr(),
			PeerAddr:   n.GetPeerAddr(),
			Rack:       n.GetRack(),
		})
	}

	return resp, nil
}

// persistMetadataVoters stores the metadata Raft group's current voters in the cluster metadata,
// unless they are already stored. Call it before adding or removing a node. The placement
// controller also stores them, but may not have run yet.
func (s *NodeAdmin) persistMetadataVoters(ctx context.Context, h *dispatch.Hosted) error {
	if _, ok := s.backend.Table().Meta.Target(raftcore.MetadataGroup); ok {
		return nil
	}

	st := h.Board.Load()
	if st == nil || st.Joint || len(st.Voters) == 0 {
		return reason.Errorf(reason.NoLeader, "cannot add or remove a node yet: "+
			"the voters of the metadata Raft group are changing or not known yet; retry shortly")
	}

	_, err := s.proposer.proposeCommand(asHousekeeping(ctx), h, &metav1.Command{Command: &metav1.Command_SetTarget{
		SetTarget: &metav1.SetTarget{GroupId: uint64(raftcore.MetadataGroup), Voters: nodeIDsToUint64(st.Voters)}}})
	return err
}

// DrainNode starts or cancels moving all replicas off a node, and returns the progress.
func (s *NodeAdmin) DrainNode(
	ctx context.Context, req *multiraftv1.DrainNodeRequest,
) (*multiraftv1.DrainNodeResponse, error) {
	if err := s.callTracker.BeginCall(); err != nil {
		return nil, err
	}
	defer s.callTracker.EndCall()

	ctx, cancel := WithDefaultTimeout(ctx)
	defer cancel()

	if req.GetNodeId() == 0 {
		return nil, reason.InvalidField("node_id", "this field is required")
	}

	return runAtLeader(ctx, s.routeFinder, raftcore.MetadataGroup, connLostOutcomeUnknown, req,
		func(ctx context.Context, h *dispatch.Hosted) (*multiraftv1.DrainNodeResponse, error) {
			return s.drainNodeAsLeader(ctx, h, req)
		})
}

func (s *NodeAdmin) drainNodeAsLeader(
	ctx context.Context, h *dispatch.Hosted, req *multiraftv1.DrainNodeRequest,
) (*multiraftv1.DrainNodeResponse, error) {
	want := metav1.NodeState_NODE_STATE_DRAINING
	if req.GetCancel() {
		want = metav1.NodeState_NODE_STATE_UNSPECIFIED
	}

	// Clients repeat the request to poll for progress, so propose only if the state changes.
	n, known := s.backend.Table().Meta.Node(raftcore.NodeID(req.GetNodeId()))

	// Audit the request as having changed nothing, unless proposeCommand runs below.
	audit.SetChangedNothing(ctx, true)
	if !known || n.GetState() != want {
		_, err := s.proposer.proposeCommand(ctx, h, &metav1.Command{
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
	if s.backend.Liveness().Alive(n) {
		status = s.statusCollector.queryRaftGroupStatus(ctx, []raftcore.NodeID{n}, nil)[n]
	}
	return DrainProgress(s.backend, n, status)
}

// RemoveNode permanently removes a node from the cluster.
func (s *NodeAdmin) RemoveNode(
	ctx context.Context, req *multiraftv1.RemoveNodeRequest,
) (*multiraftv1.RemoveNodeResponse, error) {
	if err := s.callTracker.BeginCall(); err != nil {
		return nil, err
	}
	defer s.callTracker.EndCall()

	ctx, cancel := WithDefaultTimeout(ctx)
	defer cancel()

	if req.GetNodeId() == 0 {
		return nil, reason.InvalidField("node_id", "this field is required")
	}

	return runAtLeader(ctx, s.routeFinder, raftcore.MetadataGroup, connLostOutcomeUnknown, req,
		func(ctx context.Context, h *dispatch.Hosted) (*multiraftv1.RemoveNodeResponse, error) {
			c := &metav1.RemoveNode{NodeId: req.GetNodeId(), Force: req.GetForce(), Forget: true}
			return &multiraftv1.RemoveNodeResponse{}, s.removeNodeAsLeader(ctx, h, c)
		})
}

// These are the feature names in the error message "FEATURE requires cluster version N".
const (
	featureNameAlterReplication    = "changing a topic's replication factor"
	featureNameTopicSettings       = "setting Kafka topic configs"
	featureNameAddPartitions       = "adding partitions to a topic"
	featureNameCustomStartOffsets  = "creating a topic whose offsets do not start at 0"
	featureNameUndelete            = "keeping and undeleting deleted topics"
	featureNameAccessControl       = "managing users and ACLs"
	featureNameTransactionalIDACLs = "an ACL on a transactional ID"
	featureNameACLHostRanges       = "an ACL for a CIDR range"

	featureNameRequiredAuthentication = "requiring authentication"
)

// errNeedsUpgrade returns the error for a feature that requires a higher cluster version. The
// message explains how to complete the upgrade.
func errNeedsUpgrade(core Backend, featureName string, f raftcore.Feature) error {
	v := f.Version()
	meta := core.Table().Meta
	if known, behind := meta.KnownByAll(); known < v {
		return reason.Errorf(reason.UpgradeIncomplete,
			"%s requires cluster version %d, but nodes %v run an earlier build: "+
				"upgrade them, then run mrctl cluster finalize", featureName, v, behind)
	}

	return reason.Errorf(reason.UpgradeIncomplete,
		"%s requires cluster version %d, but the cluster is at version %d: run mrctl cluster finalize to finish the "+
			"upgrade (the nodes then cannot be rolled back to an earlier build)", featureName, v, meta.Version())
}

// checkReplicationChangeSupported rejects a replication factor change unless every node's build
// supports it, because a metadata leader on an older build would silently ignore the change.
//
// The cluster version must also allow the change. The metadata leader checks that later, because
// this node's copy of the version may be stale.
func (s *TopicAdmin) checkReplicationChangeSupported(req *multiraftv1.AlterTopicRequest) error {
	known, _ := s.backend.Table().Meta.KnownByAll()
	if req.Replicas != nil && !known.Has(raftcore.FeatureAlterReplicationFactor) {
		return errNeedsUpgrade(s.backend, featureNameAlterReplication, raftcore.FeatureAlterReplicationFactor)
	}
	return nil
}

// checkSettingsSupported rejects Kafka topic configs unless every node's build supports them.
func (s *TopicAdmin) checkSettingsSupported(settings []*multiraftv1.TopicSetting) error {
	if known, _ := s.backend.Table().Meta.KnownByAll(); len(settings) > 0 && !known.Has(raftcore.FeatureTopicSettings) {
		return errNeedsUpgrade(s.backend, featureNameTopicSettings, raftcore.FeatureTopicSettings)
	}
	return nil
}

// checkInitialLogOffsets validates the offsets at which the partitions of a new topic start. It
// rejects custom start offsets unless every node's build supports them.
func (s *TopicAdmin) checkInitialLogOffsets(req *multiraftv1.CreateTopicRequest) error {
	known, _ := s.backend.Table().Meta.KnownByAll()
	if len(req.GetFirstOffsets()) > 0 && !known.Has(raftcore.FeatureNonzeroFirstOffset) {
		return errNeedsUpgrade(s.backend, featureNameCustomStartOffsets, raftcore.FeatureNonzeroFirstOffset)
	}
	return toClientError(s.backend, metadata.ValidateFirstOffsets(req.GetFirstOffsets(), req.GetPartitions()))
}

// FinalizeUpgrade raises the cluster version to the highest version that all nodes support.
func (s *NodeAdmin) FinalizeUpgrade(
	ctx context.Context, req *multiraftv1.FinalizeUpgradeRequest,
) (*multiraftv1.FinalizeUpgradeResponse, error) {
	if err := s.callTracker.BeginCall(); err != nil {
		return nil, err
	}
	defer s.callTracker.EndCall()

	ctx, cancel := WithDefaultTimeout(ctx)
	defer cancel()

	return runAtLeader(ctx, s.routeFinder, raftcore.MetadataGroup, connLostOutcomeUnknown, req,
		func(ctx context.Context, h *dispatch.Hosted) (*multiraftv1.FinalizeUpgradeResponse, error) {
			v, err := s.finalizeUpgradeAsLeader(ctx, h)
			return &multiraftv1.FinalizeUpgradeResponse{Version: uint32(v)}, err
		})
}

func (s *NodeAdmin) finalizeUpgradeAsLeader(ctx context.Context, h *dispatch.Hosted) (raftcore.Version, error) {
	meta := s.backend.Table().Meta
	known, behind := meta.KnownByAll()
	if known <= meta.Version() && len(behind) > 0 {
		return 0, reason.Errorf(reason.UpgradeIncomplete,
			"cannot finalize the upgrade: nodes %v support only cluster version %d; "+
				"restart them with the same build as the other nodes", behind, known)
	}

	// Once this node's store has the version, the controller completes the upgrade by itself.
	if s.backend.Version() < known {
		recordEffect(ctx)
	}

	raised := s.callTracker.PollUntil(ctx, func() bool {
		s.backend.Raise(known)
		return s.backend.Version() >= known
	})
	if !raised {
		return 0, reason.Errorf(reason.UpgradeIncomplete,
			"cannot finalize the upgrade: a node has just started and has not reported its build yet; "+
				"try again in a moment")
	}

	// Propose the version even if the local metadata already has it. The local metadata may be
	// stale, and the proposal makes a majority confirm the version.
	_, err := s.proposer.proposeCommand(ctx, h, metadata.NewRaiseVersionCommand(known, s.cfg.ClusterID))

	// For the audit log, the request changed nothing if the metadata already had this version
	// before the request. The proposal's result cannot show that: after the Raise call above, the
	// placement controller may have proposed the same version first.
	audit.SetChangedNothing(ctx, known <= meta.Version())
	return known, err
}

// raiseClusterVersion records this node's cluster version in the metadata, if the metadata has a
// lower one. The placement controller does the same, but may not have run yet. Without this call, a
// topic that is created before then would use the old version.
func (s *TopicAdmin) raiseClusterVersion(ctx context.Context, h *dispatch.Hosted) error {
	v := s.backend.Version()
	if v <= s.backend.Table().Meta.Version() {
		return nil
	}
	_, err := s.proposer.proposeCommand(asHousekeeping(ctx), h, metadata.NewRaiseVersionCommand(v, s.cfg.ClusterID))
	return err
}
