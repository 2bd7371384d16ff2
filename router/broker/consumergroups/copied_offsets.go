package consumergroups

import (
	"context"
	"time"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/broker/mirrors"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// CopyOffsets stores the offsets that a consumer group committed at the source of a mirror.
func (s *ConsumerGroups) CopyOffsets(
	ctx context.Context, req *multiraftv1.CopyOffsetsRequest,
) (*multiraftv1.CopyOffsetsResponse, error) {
	g, err := s.coordinatorRaftGroup(req.GetGroup())
	if err != nil {
		return nil, err
	}

	return mirrors.ServeAtLeader(ctx, s.deps, g, request.ConnLostOutcomeUnknown, req,
		func(ctx context.Context, h *dispatch.ReplicaHandle) (*multiraftv1.CopyOffsetsResponse, error) {
			if err := s.checkNoQueue(req.GetGroup()); err != nil {
				return nil, err
			}

			entries, err := s.parseCopiedOffsets(req)
			if err != nil {
				return nil, err
			}

			hasMoved, err := callCoordinator(ctx, s.deps, h, func(reply func(bool, error)) coordinator.Request {
				return &coordinator.CopyOffsetsRequest{
					Group:     req.GetGroup(),
					Entries:   entries,
					NowMillis: time.Now().UnixMilli(),
					Reply:     reply,
				}
			})
			return &multiraftv1.CopyOffsetsResponse{Moved: hasMoved}, err
		})
}

func (s *ConsumerGroups) parseCopiedOffsets(
	req *multiraftv1.CopyOffsetsRequest,
) (entries []*coordinatorv1.CopiedCommit_Entry, err error) {
	// ParseOffsetCommit rejects negative offsets.
	commit := &multiraftv1.CommitOffsetsRequest{}
	for _, o := range req.GetOffsets() {
		if o.GetOffset() == coordinator.NoSourceOffset {
			o = &multiraftv1.OffsetToCommit{TopicId: o.GetTopicId(), Partition: o.GetPartition()}
		}
		commit.Offsets = append(commit.Offsets, o)
	}

	offsets, err := ParseOffsetCommit(s.deps, commit)
	if err != nil {
		return nil, err
	}

	meta := s.deps.Backend.Table().Meta
	for i, o := range offsets {
		o.Offset = req.GetOffsets()[i].GetOffset()
		t, _ := meta.Topic(o.GetTopicId())
		mirror := t.GetMirror()
		if mirror == nil {
			return nil, reason.InvalidField("offsets", "the topic with ID %d is not mirrored", o.GetTopicId())
		}

		// After a migration, deleting a consumer group at the source is only a cleanup.
		if mirror.GetForced() || metadata.IsPromoted(t) && o.GetOffset() == coordinator.NoSourceOffset {
			continue
		}

		// Above the cut, the two clusters have different records.
		if cut := mirror.GetCut(); int(o.GetPartition()) < len(cut) {
			o.Offset = min(o.Offset, cut[o.GetPartition()])
		} else if len(cut) > 0 {
			continue
		}

		// In a topic that was created as a mirror, every local commit is newer than the mirror, so
		// no clocks need to be compared.
		entry := &coordinatorv1.CopiedCommit_Entry{Offset: o}
		if mirror.GetExisted() {
			entry.ReplacesBeforeMs = mirror.GetStartMs()
		}
		entries = append(entries, entry)
	}
	return entries, nil
}
