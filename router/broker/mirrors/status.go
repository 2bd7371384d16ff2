package mirrors

import (
	"context"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/broker/health"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/settings"
)

const expiryInterval = 10 * time.Second

// Run expires reports until ctx ends. It also starts the wait for reports when this node becomes the
// metadata leader, so that a stopped copier is detected by the first health check.
func (s *Service) Run(ctx context.Context) {
	ticker := time.NewTicker(expiryInterval)
	defer ticker.Stop()

	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}

		meta := metadata.EmptyState() // only the leader keeps reports about topics
		if s.isMetadataLeader() {
			meta = s.deps.Backend.Table().Meta
		}
		s.reports.expire(meta, time.Now())
	}
}

func (s *Service) isMetadataLeader() bool {
	r, err := s.deps.Routes.FindLeader(s.deps.Backend.Table(), raftcore.MetadataGroup, request.Origin{})
	return err == nil && r.LocalReplica != nil
}

// ReportMirrors stores a copier's report on the metadata leader.
func (s *Service) ReportMirrors(
	ctx context.Context, req *multiraftv1.ReportMirrorsRequest,
) (*multiraftv1.ReportMirrorsResponse, error) {
	if err := sanitizeReport(req); err != nil {
		return nil, err
	}

	return ServeAtLeader(ctx, s.deps, raftcore.MetadataGroup, request.ConnLostSafeToRetry, req,
		func(context.Context, *dispatch.ReplicaHandle) (*multiraftv1.ReportMirrorsResponse, error) {
			err := s.reports.add(req, s.deps.Backend.Table().Meta, time.Now())
			return new(multiraftv1.ReportMirrorsResponse), err
		})
}

// ListMirrors returns the mirrored topics and the latest reports, from the metadata leader.
func (s *Service) ListMirrors(
	ctx context.Context, req *multiraftv1.ListMirrorsRequest,
) (*multiraftv1.ListMirrorsResponse, error) {
	return ServeAtLeader(ctx, s.deps, raftcore.MetadataGroup, request.ConnLostSafeToRetry, req,
		func(ctx context.Context, _ *dispatch.ReplicaHandle) (*multiraftv1.ListMirrorsResponse, error) {
			if err := s.deps.Proposer.AwaitCurrentMetadata(ctx); err != nil {
				return nil, err
			}
			return s.buildStatus(), nil
		})
}

// LocalStatus is like ListMirrors, but returns nil unless this node is the metadata leader.
func (s *Service) LocalStatus() *multiraftv1.ListMirrorsResponse {
	if !s.isMetadataLeader() {
		return nil
	}
	return s.buildStatus()
}

// Findings returns the health findings about mirrors. Only the metadata leader has any.
func (s *Service) Findings() (problems, notes []*multiraftv1.HealthReason) {
	status := s.LocalStatus()
	return status.GetProblems(), status.GetNotes()
}

func (s *Service) buildStatus() *multiraftv1.ListMirrorsResponse {
	cfg := s.deps.Config
	meta := s.deps.Backend.Table().Meta
	largeBytes, _ := cfg.LargestBatchBytes()
	resp := &multiraftv1.ListMirrorsResponse{
		ClusterId:       cfg.ClusterID,
		Recovery:        cfg.DisasterRecoveryNumber,
		BatchBytesMax:   uint32(max(cfg.BatchBytesMax, largeBytes)),
		RecordBytesMax:  uint32(max(cfg.RecordBytesMax, largeBytes)),
		DefaultReplicas: settings.DefaultsOf(meta).ReplicationFactor(len(meta.Nodes())),
		ClusterVersion:  uint32(s.deps.Backend.Version()),
	}

	for t := range meta.TopicsByName() {
		if t.GetMirror() != nil {
			resp.Topics = append(resp.Topics, describeTopic(t))
		}
	}

	s.reports.fill(resp, time.Now())
	resp.Problems, resp.Notes = health.MirrorFindings(resp, s.nowMillis())
	return resp
}
