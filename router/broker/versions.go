package broker

import (
	"context"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// These feature descriptions begin the error message "... requires cluster version N".
const (
	featureNameAlterReplication = "changing a topic's replication factor"
	featureNameTopicSettings    = "setting Kafka topic configs"
	featureNameAddPartitions    = "adding partitions to a topic"
	featureNameFirstOffsets     = "creating a topic whose offsets do not start at 0"
	featureNameUndelete         = "keeping and undeleting deleted topics"
	featureNameAccessControl    = "managing users and ACLs"
)

// errNeedsUpgrade returns the error for a feature that requires a higher cluster version. The
// message explains how to complete the upgrade.
func errNeedsUpgrade(core Backend, what string, f raftcore.Feature) error {
	v := f.Version()
	meta := core.Table().Meta
	if known, behind := meta.KnownByAll(); known < v {
		return reason.Errorf(reason.UpgradeIncomplete, "%s requires cluster version %d, but nodes %v run an earlier build: upgrade them, then run mrctl cluster finalize", what, v, behind)
	}
	return reason.Errorf(reason.UpgradeIncomplete, "%s requires cluster version %d, but the cluster is at version %d: run mrctl cluster finalize to finish the upgrade (the nodes then cannot be rolled back to an earlier build)", what, v, meta.Version())
}

// checkResizeSupported rejects a replication factor change unless every node's build supports it,
// because an older metadata leader would silently ignore the field. Only the leader checks the
// cluster version, because this node's metadata may be stale.
func (s *TopicAdmin) checkResizeSupported(req *multiraftv1.AlterTopicRequest) error {
	if known, _ := s.core.Table().Meta.KnownByAll(); req.Replicas != nil && !known.Has(raftcore.FeatureAlterReplicationFactor) {
		return errNeedsUpgrade(s.core, featureNameAlterReplication, raftcore.FeatureAlterReplicationFactor)
	}
	return nil
}

// checkSettingsSupported rejects Kafka topic configs unless every node's build supports them.
func (s *TopicAdmin) checkSettingsSupported(settings []*multiraftv1.TopicSetting) error {
	if known, _ := s.core.Table().Meta.KnownByAll(); len(settings) > 0 && !known.Has(raftcore.FeatureTopicSettings) {
		return errNeedsUpgrade(s.core, featureNameTopicSettings, raftcore.FeatureTopicSettings)
	}
	return nil
}

// checkFirstOffsets validates a new topic's first offsets, and rejects them unless every node's
// build supports them.
func (s *TopicAdmin) checkFirstOffsets(req *multiraftv1.CreateTopicRequest) error {
	if known, _ := s.core.Table().Meta.KnownByAll(); len(req.GetFirstOffsets()) > 0 && !known.Has(raftcore.FeatureFirstOffsets) {
		return errNeedsUpgrade(s.core, featureNameFirstOffsets, raftcore.FeatureFirstOffsets)
	}
	return clientError(s.core, metadata.ValidateFirstOffsets(req.GetFirstOffsets(), req.GetPartitions()))
}

// FinalizeUpgrade raises the cluster version to the highest version that all nodes support.
func (s *NodeAdmin) FinalizeUpgrade(ctx context.Context, req *multiraftv1.FinalizeUpgradeRequest) (*multiraftv1.FinalizeUpgradeResponse, error) {
	if err := s.calls.Enter(); err != nil {
		return nil, err
	}
	defer s.calls.Exit()
	ctx, cancel := WithDefaultTimeout(ctx)
	defer cancel()
	return runAtLeader(ctx, s.routes, raftcore.MetadataGroup, onLossUnknown, req,
		func(ctx context.Context, h *dispatch.Hosted) (*multiraftv1.FinalizeUpgradeResponse, error) {
			v, err := s.finalizeAsLeader(ctx, h)
			return &multiraftv1.FinalizeUpgradeResponse{Version: uint32(v)}, err
		})
}

func (s *NodeAdmin) finalizeAsLeader(ctx context.Context, h *dispatch.Hosted) (raftcore.Version, error) {
	meta := s.core.Table().Meta
	known, behind := meta.KnownByAll()
	if known <= meta.Version() && len(behind) > 0 {
		return 0, reason.Errorf(reason.UpgradeIncomplete, "cannot finalize the upgrade: nodes %v support only cluster version %d; restart them with the same build as the other nodes", behind, known)
	}
	raised := s.calls.PollUntil(ctx, func() bool {
		s.core.Raise(known)
		return s.core.Version() >= known
	})
	if !raised {
		return 0, reason.Errorf(reason.UpgradeIncomplete, "cannot finalize the upgrade: a node has just started and has not reported its build yet; try again in a moment")
	}
	// Propose even if the version appears unchanged, so that a majority confirms the result. The
	// local metadata may be stale.
	_, err := s.proposer.proposeCommand(ctx, h, metadata.NewRaiseVersionCommand(known, s.cfg.ClusterID))
	return known, err
}

// raiseClusterVersion commits this node's cluster version to the metadata, if the metadata still
// has a lower one. The placement controller would do so shortly, but a topic must not be created
// under the old version before then.
func (s *TopicAdmin) raiseClusterVersion(ctx context.Context, h *dispatch.Hosted) error {
	v := s.core.Version()
	if v <= s.core.Table().Meta.Version() {
		return nil
	}
	_, err := s.proposer.proposeCommand(ctx, h, metadata.NewRaiseVersionCommand(v, s.cfg.ClusterID))
	return err
}
