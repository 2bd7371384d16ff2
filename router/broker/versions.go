package broker

import (
	"context"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/internal/audit"
	"github.com/multiraftd/multiraftd/router/reason"
)

// These are the feature names in the error message "FEATURE requires cluster version N".
const (
	featureNameAlterReplication = "changing a topic's replication factor"
	featureNameTopicSettings    = "setting Kafka topic configs"
	featureNameAddPartitions    = "adding partitions to a topic"
	featureNameFirstOffsets     = "creating a topic whose offsets do not start at 0"
	featureNameUndelete         = "keeping and undeleting deleted topics"
	featureNameAccessControl    = "managing users and ACLs"
	featureNameACLHostRanges    = "an ACL for a CIDR range"

	featureNameRequiredAuthentication = "requiring authentication"
)

// errNeedsUpgrade returns the error for a feature that requires a higher cluster version. The
// message explains how to complete the upgrade.
func errNeedsUpgrade(core Backend, featureName string, f raftcore.Feature) error {
	v := f.Version()
	meta := core.Table().Meta
	if known, behind := meta.KnownByAll(); known < v {
		return reason.Errorf(reason.UpgradeIncomplete, "%s requires cluster version %d, but nodes %v run an earlier build: upgrade them, then run mrctl cluster finalize", featureName, v, behind)
	}
	return reason.Errorf(reason.UpgradeIncomplete, "%s requires cluster version %d, but the cluster is at version %d: run mrctl cluster finalize to finish the upgrade (the nodes then cannot be rolled back to an earlier build)", featureName, v, meta.Version())
}

// checkReplicationChangeSupported rejects a replication factor change unless every node's build
// supports it. A metadata leader on an older build would silently ignore the change. The cluster
// version is checked later by the leader, because this node's copy may be stale.
func (s *TopicAdmin) checkReplicationChangeSupported(req *multiraftv1.AlterTopicRequest) error {
	if known, _ := s.backend.Table().Meta.KnownByAll(); req.Replicas != nil && !known.Has(raftcore.FeatureAlterReplicationFactor) {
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
	if known, _ := s.backend.Table().Meta.KnownByAll(); len(req.GetFirstOffsets()) > 0 && !known.Has(raftcore.FeatureFirstOffsets) {
		return errNeedsUpgrade(s.backend, featureNameFirstOffsets, raftcore.FeatureFirstOffsets)
	}
	return toClientError(s.backend, metadata.ValidateFirstOffsets(req.GetFirstOffsets(), req.GetPartitions()))
}

// FinalizeUpgrade raises the cluster version to the highest version that all nodes support.
func (s *NodeAdmin) FinalizeUpgrade(ctx context.Context, req *multiraftv1.FinalizeUpgradeRequest) (*multiraftv1.FinalizeUpgradeResponse, error) {
	if err := s.callTracker.BeginCall(); err != nil {
		return nil, err
	}
	defer s.callTracker.EndCall()
	ctx, cancel := WithDefaultTimeout(ctx)
	defer cancel()
	return runAtLeader(ctx, s.routeFinder, raftcore.MetadataGroup, connLossOutcomeUnknown, req,
		func(ctx context.Context, h *dispatch.Hosted) (*multiraftv1.FinalizeUpgradeResponse, error) {
			v, err := s.finalizeUpgradeAsLeader(ctx, h)
			return &multiraftv1.FinalizeUpgradeResponse{Version: uint32(v)}, err
		})
}

func (s *NodeAdmin) finalizeUpgradeAsLeader(ctx context.Context, h *dispatch.Hosted) (raftcore.Version, error) {
	meta := s.backend.Table().Meta
	known, behind := meta.KnownByAll()
	if known <= meta.Version() && len(behind) > 0 {
		return 0, reason.Errorf(reason.UpgradeIncomplete, "cannot finalize the upgrade: nodes %v support only cluster version %d; restart them with the same build as the other nodes", behind, known)
	}
	raised := s.callTracker.PollUntil(ctx, func() bool {
		s.backend.Raise(known)
		return s.backend.Version() >= known
	})
	if !raised {
		return 0, reason.Errorf(reason.UpgradeIncomplete, "cannot finalize the upgrade: a node has just started and has not reported its build yet; try again in a moment")
	}
	// Propose the version even if the local metadata already has it. The local metadata may be
	// stale, and the proposal makes a majority confirm the version.
	_, err := s.proposer.proposeCommand(ctx, h, metadata.NewRaiseVersionCommand(known, s.cfg.ClusterID))
	// The placement controller may have proposed the version first, in response to Raise.
	audit.SetUnchanged(ctx, known <= meta.Version())
	return known, err
}

// raiseClusterVersion records this node's cluster version in the metadata, if the metadata has a
// lower one. The placement controller also does this, but a topic created before the controller
// runs would use the old version.
func (s *TopicAdmin) raiseClusterVersion(ctx context.Context, h *dispatch.Hosted) error {
	v := s.backend.Version()
	if v <= s.backend.Table().Meta.Version() {
		return nil
	}
	_, err := s.proposer.proposeCommand(ctx, h, metadata.NewRaiseVersionCommand(v, s.cfg.ClusterID))
	return err
}
