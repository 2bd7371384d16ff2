package admin

import (
	"context"
	"crypto/rand"
	"time"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// SignOut ends a user's sessions in the web console. It returns once this node rejects them.
func (s *AccessAdmin) SignOut(
	ctx context.Context, req *multiraftv1.SignOutRequest,
) (*multiraftv1.SignOutResponse, error) {
	ctx, endCall, err := request.BeginCall(ctx, s.deps.CallTracker)
	if err != nil {
		return nil, err
	}
	defer endCall()

	// A leader of the earlier release would not know the call.
	if !s.deps.Backend.Version().Has(raftcore.FeatureConsoleSessions) {
		return nil, request.NeedsUpgrade(s.deps.Backend, "ending a user's sessions", raftcore.FeatureConsoleSessions)
	}

	resp, err := request.RunAtLeader(ctx, s.deps.Routes, raftcore.MetadataGroup, request.ConnLostOutcomeUnknown, req,
		func(ctx context.Context, h *dispatch.ReplicaHandle) (*multiraftv1.SignOutResponse, error) {
			outcome, err := s.deps.Proposer.ProposeCommand(ctx, h, &metav1.Command{Command: &metav1.Command_SignOut{
				SignOut: &metav1.SignOut{User: req.GetName(), TimeMs: time.Now().UnixMilli()},
			}})
			if err != nil {
				return nil, err
			}
			return &multiraftv1.SignOutResponse{Count: outcome.Value.(uint64)}, nil
		})
	if err != nil {
		return nil, err
	}

	s.deps.AwaitMetadata(ctx, func(meta *metadata.State) bool {
		return meta.SignOutCount() >= resp.GetCount()
	})
	return resp, nil
}

// CreateSessionKey stores a random key for the web console's sessions, unless the cluster has one. h is
// this node's replica of the metadata Raft group, and must be the leader.
func (s *AccessAdmin) CreateSessionKey(ctx context.Context, h *dispatch.ReplicaHandle) error {
	key := make([]byte, metadata.SessionKeyBytes)
	_, _ = rand.Read(key) // never fails

	command := &metav1.Command{Command: &metav1.Command_SetSessionKey{SetSessionKey: key}}
	_, err := s.deps.Proposer.ProposeCommand(ctx, h, command)
	return err
}
