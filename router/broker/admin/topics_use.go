package admin

import (
	"context"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/broker/traffic"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// RecordTopicUse stores when clients have last used topics.
func (s *TopicAdmin) RecordTopicUse(
	ctx context.Context, req *multiraftv1.RecordTopicUseRequest,
) (*multiraftv1.RecordTopicUseResponse, error) {
	ctx, endCall, err := request.BeginCall(ctx, s.deps.CallTracker)
	if err != nil {
		return nil, err
	}
	defer endCall()

	if !s.deps.Backend.Version().Has(raftcore.FeatureTopicUse) {
		return nil, request.NeedsUpgrade(s.deps.Backend, "storing the use of topics", raftcore.FeatureTopicUse)
	}

	uses := &metav1.TopicClients{Clients: traffic.ToMetadata(req.GetClients())}
	if err := metadata.ValidateTopicClients(uses.GetClients()); err != nil {
		return nil, reason.InvalidField("clients", "%v", err)
	}

	return request.RunAtLeader(ctx, s.deps.Routes, raftcore.MetadataGroup, request.ConnLostSafeToRetry, req,
		func(ctx context.Context, h *dispatch.ReplicaHandle) (*multiraftv1.RecordTopicUseResponse, error) {
			_, err := s.deps.Proposer.ProposeCommand(ctx, h, &metav1.Command{
				Command: &metav1.Command_RecordTopicUse{RecordTopicUse: uses},
			})
			return &multiraftv1.RecordTopicUseResponse{}, err
		})
}

// SaveTopicUse stores the uses that this node has seen; see [traffic.Tracker.SaveUses]. Until an upgrade
// is finalized, they stay in memory.
func (s *TopicAdmin) SaveTopicUse(ctx context.Context, isFinal bool) error {
	if !s.deps.Backend.Version().Has(raftcore.FeatureTopicUse) {
		return nil
	}

	return s.deps.Traffic.SaveUses(isFinal, func(clients []*multiraftv1.TopicClient) error {
		req := &multiraftv1.RecordTopicUseRequest{Clients: clients}
		_, err := s.RecordTopicUse(access.ContextWithoutCaller(ctx), req)
		return err
	})
}
