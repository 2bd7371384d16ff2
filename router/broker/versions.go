package broker

import (
	"context"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// These name the features that notYet rejects. Each is the subject of "requires cluster version N".
const (
	replicasAltered = "changing a topic's replication factor"
	settingsKept    = "setting Kafka topic configs"
	partitionsAdded = "adding partitions to a topic"
	beginningKept   = "creating a topic whose offsets do not start at 0"
	deletedKept     = "keeping and undeleting deleted topics"
	usersKept       = "managing users and ACLs"
)

// notYet refuses what takes a cluster of a version, with what makes it one.
func notYet(core Backend, what string, f raftcore.Feature) error {
	v := f.Version()
	meta := core.Table().Meta
	if known, behind := meta.KnownByAll(); known < v {
		return reason.Errorf(reason.UpgradeIncomplete, "%s requires cluster version %d, but nodes %v run an earlier build: upgrade them, then run mrctl cluster finalize", what, v, behind)
	}
	return reason.Errorf(reason.UpgradeIncomplete, "%s requires cluster version %d, but the cluster is at version %d: run mrctl cluster finalize to finish the upgrade (the nodes then cannot be rolled back to an earlier build)", what, v, meta.Version())
}

// mayResize keeps a wish for replicas away from a leader that might be of a build that passes over it. One that is not judges
// for itself: this node may not have heard yet what the cluster may use.
func (s *Topics) mayResize(req *multiraftv1.AlterTopicRequest) error {
	if known, _ := s.core.Table().Meta.KnownByAll(); req.Replicas != nil && !known.Has(raftcore.FeatureAlterReplicationFactor) {
		return notYet(s.core, replicasAltered, raftcore.FeatureAlterReplicationFactor)
	}
	return nil
}

// maySet does the same for Kafka's settings.
func (s *Topics) maySet(settings []*multiraftv1.TopicSetting) error {
	if known, _ := s.core.Table().Meta.KnownByAll(); len(settings) > 0 && !known.Has(raftcore.FeatureTopicSettings) {
		return notYet(s.core, settingsKept, raftcore.FeatureTopicSettings)
	}
	return nil
}

// mayBegin does the same for first offsets, and checks them.
func (s *Topics) mayBegin(req *multiraftv1.CreateTopicRequest) error {
	if known, _ := s.core.Table().Meta.KnownByAll(); len(req.GetFirstOffsets()) > 0 && !known.Has(raftcore.FeatureFirstOffsets) {
		return notYet(s.core, beginningKept, raftcore.FeatureFirstOffsets)
	}
	return refused(s.core, metadata.ValidateFirstOffsets(req.GetFirstOffsets(), req.GetPartitions()))
}

// FinalizeUpgrade lets the cluster use what all its nodes know.
func (s *Nodes) FinalizeUpgrade(ctx context.Context, req *multiraftv1.FinalizeUpgradeRequest) (*multiraftv1.FinalizeUpgradeResponse, error) {
	if err := s.calls.Enter(); err != nil {
		return nil, err
	}
	defer s.calls.Exit()
	ctx, cancel := Bounded(ctx)
	defer cancel()
	return atLeader(ctx, s.routes, raftcore.MetadataGroup, lostUnknown, req,
		func(ctx context.Context, h *dispatch.Hosted) (*multiraftv1.FinalizeUpgradeResponse, error) {
			v, err := s.finalizeHere(ctx, h)
			return &multiraftv1.FinalizeUpgradeResponse{Version: uint32(v)}, err
		})
}

func (s *Nodes) finalizeHere(ctx context.Context, h *dispatch.Hosted) (raftcore.Version, error) {
	meta := s.core.Table().Meta
	known, behind := meta.KnownByAll()
	if known <= meta.Version() && len(behind) > 0 {
		return 0, reason.Errorf(reason.UpgradeIncomplete, "cannot finalize the upgrade: nodes %v support only cluster version %d; restart them with the same build as the other nodes", behind, known)
	}
	raised := s.calls.Poll(ctx, func() bool {
		s.core.Raise(known)
		return s.core.Version() >= known
	})
	if !raised {
		return 0, reason.Errorf(reason.UpgradeIncomplete, "cannot finalize the upgrade: a node has just started and has not reported its build yet; try again in a moment")
	}
	// Also when nothing is to be raised: a majority says so, and not this node's table.
	_, err := s.proposer.command(ctx, h, metadata.Raising(known, s.cfg.Cluster))
	return known, err
}

// raiseCluster says in the metadata what this node's store has been raised to. The Controller does it too, a little later:
// nothing is to be created by the rules of before.
func (s *Topics) raiseCluster(ctx context.Context, h *dispatch.Hosted) error {
	v := s.core.Version()
	if v <= s.core.Table().Meta.Version() {
		return nil
	}
	_, err := s.proposer.command(ctx, h, metadata.Raising(v, s.cfg.Cluster))
	return err
}
