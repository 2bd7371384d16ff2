package inspect

import (
	"context"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// DescribeRegistry returns this node's ports, and whether the topic in req has schemas.
func (s *StatusReporter) DescribeRegistry(
	ctx context.Context, req *multiraftv1.DescribeRegistryRequest,
) (*multiraftv1.DescribeRegistryResponse, error) {
	if err := s.deps.CallTracker.BeginCall(); err != nil {
		return nil, err
	}
	defer s.deps.CallTracker.EndCall()

	cfg := s.deps.Config
	resp := &multiraftv1.DescribeRegistryResponse{HttpPort: uint32(cfg.HTTPPort), ClientPort: uint32(cfg.ClientPort)}
	if req.GetTopic() != "" && cfg.RegistryHasSubject != nil {
		resp.HasKeySchema = cfg.RegistryHasSubject(ctx, req.GetTopic()+"-key")
		resp.HasValueSchema = cfg.RegistryHasSubject(ctx, req.GetTopic()+"-value")
	}
	return resp, nil
}
