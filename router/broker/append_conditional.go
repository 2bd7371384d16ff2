package broker

import (
	"context"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/reason"
)

// checkExpectedOffset validates the condition of an append.
func (s *batchValidator) checkExpectedOffset(it *multiraftv1.AppendItem) error {
	if it.ExpectedOffset == nil {
		return nil
	}
	if o := raftcore.Offset(it.GetExpectedOffset()); o < 0 || o > partition.BaseOffsetMax {
		return reason.InvalidField("expected_offset", "%d is out of range: the offset must be 0 to %d",
			o, int64(partition.BaseOffsetMax))
	}
	return nil
}

// checkAppendTime validates the original append time of a copied batch. It relies on the permission
// check for keep_offsets.
func (s *batchValidator) checkAppendTime(it *multiraftv1.AppendItem) error {
	switch {
	case it.GetAppendTimeMs() == 0:
		return nil
	case it.GetAppendTimeMs() < 0 || !it.GetKeepOffsets():
		return reason.InvalidField("append_time_ms", "must be positive, and requires keep_offsets")
	case !s.backend.Table().Meta.Version().Has(raftcore.FeatureCompleteCopies):
		return request.NeedsUpgrade(s.backend, "keeping append times", raftcore.FeatureCompleteCopies)
	}
	return nil
}

// checkMirrorState rejects producers while a topic follows a source, and the copier afterward.
func (s *batchValidator) checkMirrorState(it *multiraftv1.AppendItem) error {
	t, _ := s.backend.Table().Meta.Topic(it.GetTopicId())
	switch {
	case isCopy(it) && metadata.HasDiverged(t, it.GetPartition()):
		// A copier learns of a resync only in its next round.
		return reason.InvalidField("keep_offsets",
			"partition %d of topic %s differs from its source, and accepts no copied records",
			it.GetPartition(), t.GetName())
	case metadata.AcceptsAppend(t, isCopy(it)):
		return nil
	case isCopy(it):
		return reason.InvalidField("keep_offsets", "topic %s has been promoted, and accepts no more copied records",
			t.GetName())
	default:
		return reason.Errorf(reason.TopicReadOnly,
			"topic %s is a read-only mirror of another cluster; to make it writable, run mrctl mirror promote",
			t.GetName())
	}
}

// isCopy reports whether an item has the form that the copier of a mirror uses.
func isCopy(it *multiraftv1.AppendItem) bool { return it.GetKeepOffsets() && it.ExpectedOffset != nil }

func isSkip(it *multiraftv1.AppendItem) bool {
	_, ok := it.GetContent().(*multiraftv1.AppendItem_SkipTo)
	return ok
}

// prepareSkip is the part of prepareAppend for an item that has skip_to in place of records.
func (s *Appender) prepareSkip(ctx context.Context, a *InFlightAppend, it *multiraftv1.AppendItem) error {
	if !isCopy(it) || it.GetTransactionalId() != "" {
		return reason.InvalidField("skip_to",
			"requires keep_offsets and expected_offset, and cannot be part of a transaction")
	}

	skip := partition.Skip{
		From:             raftcore.Offset(it.GetExpectedOffset()),
		To:               raftcore.Offset(it.GetSkipTo()),
		AppendTimeMillis: it.GetAppendTimeMs(),
	}
	if !skip.IsValid() {
		return reason.InvalidField("skip_to", "%d is out of range: the offset must be %d to %d",
			skip.To, skip.From+1, int64(partition.BaseOffsetMax))
	}
	if err := s.authorizeRestoredBatch(ctx, acl.Alter, it.GetTopicId()); err != nil {
		return err
	}

	a.Msg.Command = skip.Command()
	s.deps.Proposer.Prepare(&a.Proposal)
	return nil
}
