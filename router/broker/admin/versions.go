package admin

import (
	"context"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/broker/audit"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// FinalizeUpgrade raises the cluster version to the highest version that all nodes support.
func (s *NodeAdmin) FinalizeUpgrade(
	ctx context.Context, req *multiraftv1.FinalizeUpgradeRequest,
) (*multiraftv1.FinalizeUpgradeResponse, error) {
	ctx, endCall, err := request.BeginCall(ctx, s.deps.CallTracker)
	if err != nil {
		return nil, err
	}
	defer endCall()

	return request.RunAtLeader(ctx, s.deps.Routes, raftcore.MetadataGroup, request.ConnLostOutcomeUnknown, req,
		func(ctx context.Context, h *dispatch.ReplicaHandle) (*multiraftv1.FinalizeUpgradeResponse, error) {
			v, err := s.finalizeUpgradeAsLeader(ctx, h)
			return &multiraftv1.FinalizeUpgradeResponse{Version: uint32(v)}, err
		})
}

var errBuildNotReported = reason.Errorf(reason.UpgradeIncomplete,
	"cannot finalize the upgrade: a node has just started and has not reported its build yet; try again in a moment")

func (s *NodeAdmin) finalizeUpgradeAsLeader(ctx context.Context, h *dispatch.ReplicaHandle) (raftcore.Version, error) {
	// If all nodes have just restarted, the metadata still shows their earlier builds, and no upgrade.
	isRegistered := s.deps.AwaitMetadata(ctx, func(meta *metadata.State) bool {
		self, _ := meta.Node(s.deps.Backend.Node())
		return self.GetStartNumber() >= s.deps.Config.NodeStartNumber
	})
	if !isRegistered {
		return 0, errBuildNotReported
	}

	meta := s.deps.Backend.Table().Meta
	known, behind := meta.SupportedByAll()
	if known <= meta.Version() && len(behind) > 0 {
		return 0, reason.Errorf(reason.UpgradeIncomplete,
			"cannot finalize the upgrade: nodes %v support only cluster version %d; "+
				"restart them with the same build as the other nodes", behind, known)
	}

	// Once this node's store has the version, the controller completes the upgrade by itself.
	if s.deps.Backend.Version() < known {
		request.RecordEffect(ctx)
	}

	raised := s.deps.CallTracker.PollUntil(ctx, func() bool {
		s.deps.Backend.Raise(known)
		return s.deps.Backend.Version() >= known
	})
	if !raised {
		return 0, errBuildNotReported
	}

	// Propose the version even if the local metadata already has it. The local metadata may be
	// stale, and the proposal makes a majority confirm the version.
	_, err := s.deps.Proposer.ProposeCommand(ctx, h, metadata.NewRaiseVersionCommand(known, s.deps.Config.ClusterID))

	// For the audit log, the request changed nothing if the metadata already had this version
	// before the request. The proposal's result cannot show that: after the Raise call above, the
	// placement controller may have proposed the same version first.
	audit.SetChangedNothing(ctx, known <= meta.Version())
	return known, err
}
