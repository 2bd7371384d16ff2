package api

import (
	"context"

	"google.golang.org/grpc"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// FinalizeUpgrade lets the cluster use what all its nodes know.
func (s *nodeService) FinalizeUpgrade(ctx context.Context, req *multiraftv1.FinalizeUpgradeRequest) (*multiraftv1.FinalizeUpgradeResponse, error) {
	if err := s.enter(); err != nil {
		return nil, err
	}
	defer s.exit()
	ctx, cancel := bounded(ctx)
	defer cancel()
	return atLeader(ctx, s.seam, raftcore.MetadataGroup, lostUnknown,
		func(ctx context.Context, h *dispatch.Hosted) (*multiraftv1.FinalizeUpgradeResponse, error) {
			v, err := s.finalizeHere(ctx, h)
			return &multiraftv1.FinalizeUpgradeResponse{Version: uint32(v)}, err
		},
		func(ctx context.Context, conn *grpc.ClientConn) (*multiraftv1.FinalizeUpgradeResponse, error) {
			return multiraftv1.NewAdminServiceClient(conn).FinalizeUpgrade(ctx, req)
		})
}

func (s *nodeService) finalizeHere(ctx context.Context, h *dispatch.Hosted) (raftcore.Version, error) {
	meta := s.core.Table().Meta
	known, behind := meta.KnownByAll()
	if known <= meta.Version() && len(behind) > 0 {
		return 0, fail(reason.UpgradeIncomplete, "cannot finalize the upgrade: nodes %v support only cluster version %d; restart them with the same build as the other nodes", behind, known)
	}
	raised := s.poll(ctx, func() bool {
		s.core.Raise(known)
		return s.core.Version() >= known
	})
	if !raised {
		return 0, fail(reason.UpgradeIncomplete, "cannot finalize the upgrade: a node has just started and has not reported its build yet; try again in a moment")
	}
	// Also when nothing is to be raised: a majority says so, and not this node's table.
	_, err := s.command(ctx, h, metadata.Raising(known, s.cfg.Cluster))
	return known, err
}

// raiseCluster says in the metadata what this node's store has been raised to. The Controller does it too, a little later:
// nothing is to be created by the rules of before.
func (s *topicService) raiseCluster(ctx context.Context, h *dispatch.Hosted) error {
	v := s.core.Version()
	if v <= s.core.Table().Meta.Version() {
		return nil
	}
	_, err := s.command(ctx, h, metadata.Raising(v, s.cfg.Cluster))
	return err
}
