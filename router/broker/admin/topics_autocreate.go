package admin

import (
	"context"
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// This file manages the list of topic names that must not be auto-created. The documentation of
// metadata.AutoCreateBlocks explains why names are put on that list.

// BlockAutoCreate blocks the auto-creation of the topic names in req. Once it has returned
// successfully, no node can auto-create a topic with one of those names.
func (s *TopicAdmin) BlockAutoCreate(
	ctx context.Context, req *multiraftv1.BlockAutoCreateRequest,
) (*multiraftv1.BlockAutoCreateResponse, error) {
	ctx, endCall, err := request.BeginCall(ctx, s.deps.CallTracker)
	if err != nil {
		return nil, err
	}
	defer endCall()

	var blocks []*metav1.AutoCreateBlock
	// Copy at most one name more than the limit. That is enough for the validation below to reject
	// an oversized request.
	for _, b := range req.GetBlocks()[:min(len(req.GetBlocks()), metadata.AutoCreateBlocksPerCommandMax+1)] {
		blocks = append(blocks, &metav1.AutoCreateBlock{Name: b.GetName(), Reason: b.GetReason()})
	}

	if err := metadata.ValidateAutoCreateBlocks(blocks); err != nil {
		return nil, request.ClientError(s.deps.Backend, err)
	}

	return request.RunAtLeader(ctx, s.deps.Routes, raftcore.MetadataGroup, request.ConnLostOutcomeUnknown, req,
		func(ctx context.Context, h *dispatch.ReplicaHandle) (*multiraftv1.BlockAutoCreateResponse, error) {
			_, err := s.deps.Proposer.ProposeCommand(ctx, h, &metav1.Command{
				Command: &metav1.Command_BlockAutoCreate{BlockAutoCreate: &metav1.BlockAutoCreate{Blocks: blocks}},
			})
			if err != nil {
				return nil, err
			}

			meta := awaitLocalMetadata(ctx, s.deps, func(meta *metadata.State) bool {
				return !slices.ContainsFunc(blocks, func(b *metav1.AutoCreateBlock) bool {
					_, exists := meta.TopicByName(b.GetName())
					return !exists && !meta.AutoCreateBlocks().Blocks(b.GetName())
				})
			})
			return &multiraftv1.BlockAutoCreateResponse{Overflowed: meta.AutoCreateBlocks().Overflowed}, nil
		})
}

// UnblockAutoCreate removes one topic name, or all names, from the list of names that must not be
// auto-created.
func (s *TopicAdmin) UnblockAutoCreate(
	ctx context.Context, req *multiraftv1.UnblockAutoCreateRequest,
) (*multiraftv1.UnblockAutoCreateResponse, error) {
	ctx, endCall, err := request.BeginCall(ctx, s.deps.CallTracker)
	if err != nil {
		return nil, err
	}
	defer endCall()

	if req.GetAll() == (req.GetName() != "") {
		return nil, reason.InvalidField("name", "the request must set exactly one of the fields name and all")
	}
	if err := metadata.ValidateTopicName(req.GetName()); err != nil && !req.GetAll() {
		return nil, request.ClientError(s.deps.Backend, err)
	}

	return request.RunAtLeader(ctx, s.deps.Routes, raftcore.MetadataGroup, request.ConnLostOutcomeUnknown, req,
		func(ctx context.Context, h *dispatch.ReplicaHandle) (*multiraftv1.UnblockAutoCreateResponse, error) {
			c := &metav1.UnblockAutoCreate{Name: req.GetName(), All: req.GetAll()}
			o, err := s.deps.Proposer.ProposeCommand(ctx, h, &metav1.Command{
				Command: &metav1.Command_UnblockAutoCreate{UnblockAutoCreate: c},
			})
			if err != nil {
				return nil, err
			}

			removed, ok := o.Value.(int)
			if !ok {
				return nil, reason.Errorf(reason.ReplicaFailed,
					"internal error: the metadata state machine returned %T for UnblockAutoCreate", o.Value)
			}

			meta := awaitLocalMetadata(ctx, s.deps, func(meta *metadata.State) bool {
				left := meta.AutoCreateBlocks()
				if c.GetAll() {
					return len(left.Listed) == 0 && !left.Overflowed
				}
				return !left.Lists(c.GetName())
			})

			return &multiraftv1.UnblockAutoCreateResponse{
				Removed:    uint32(removed),
				Overflowed: meta.AutoCreateBlocks().Overflowed,
			}, nil
		})
}

// ListAutoCreateBlocks lists the topic names that must not be auto-created. It uses the local
// metadata if the metadata leader is unreachable.
func (s *TopicAdmin) ListAutoCreateBlocks(
	ctx context.Context, req *multiraftv1.ListAutoCreateBlocksRequest,
) (*multiraftv1.ListAutoCreateBlocksResponse, error) {
	ctx, endCall, err := request.BeginCall(ctx, s.deps.CallTracker)
	if err != nil {
		return nil, err
	}
	defer endCall()

	// If the query fails, use the local metadata. That is also correct if the metadata leader's
	// build is too old for this RPC, because no name can be blocked in such a cluster.
	if resp, ok := request.QueryMetadataLeader[multiraftv1.ListAutoCreateBlocksResponse](ctx, s.deps.Routes, req); ok {
		return resp, nil
	}

	blocks := s.deps.Backend.Table().Meta.AutoCreateBlocks()
	resp := &multiraftv1.ListAutoCreateBlocksResponse{Overflowed: blocks.Overflowed}
	for _, b := range blocks.Listed {
		resp.Blocks = append(resp.Blocks, &multiraftv1.AutoCreateBlock{Name: b.GetName(), Reason: b.GetReason()})
	}
	return resp, nil
}
