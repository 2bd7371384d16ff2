package admin

import (
	"cmp"
	"math"
	"time"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// newRestoreMark returns the mark of a restore that is running now.
func (s *TopicAdmin) newRestoreMark() (*metav1.TopicRestore, error) {
	if !s.deps.Backend.Table().Meta.Version().Has(raftcore.FeatureCompleteCopies) {
		return nil, request.NeedsUpgrade(s.deps.Backend, "marking a restored topic", raftcore.FeatureCompleteCopies)
	}
	return &metav1.TopicRestore{TimeMs: cmp.Or(s.clusterTimeMillis(), time.Now().UnixMilli())}, nil
}

// restoreMarkOfNewTopic returns the mark that req asks for, or nil.
func (s *TopicAdmin) restoreMarkOfNewTopic(req *multiraftv1.CreateTopicRequest) (*metav1.TopicRestore, error) {
	if req.GetRestore() == nil {
		return nil, nil
	}

	mark, err := s.newRestoreMark()
	if err != nil {
		return nil, err
	}

	mark.StartMs = mark.GetTimeMs()
	mark.SchemasUnknown = req.GetRestore().GetSchemasUnknown()
	return mark, nil
}

// buildRestoreCommand builds the metadata command for an AlterTopic request that sets restore_state.
// It rejects any other change, for which the caller has not been authorized.
func (s *TopicAdmin) buildRestoreCommand(id uint64, req *multiraftv1.AlterTopicRequest) (*metav1.AlterTopic, error) {
	state := req.GetRestoreState()
	isFinished := state == multiraftv1.RestoreState_RESTORE_STATE_FINISHED
	if !isFinished && state != multiraftv1.RestoreState_RESTORE_STATE_RUNNING {
		return nil, reason.InvalidField("restore_state", "%d is not a known state", state)
	}
	if !proto.Equal(req, &multiraftv1.AlterTopicRequest{Topic: req.GetTopic(), RestoreState: state}) {
		return nil, reason.InvalidField("restore_state", "cannot be combined with another change")
	}

	mark, err := s.newRestoreMark()
	if err != nil {
		return nil, err
	}

	mark.Finished = isFinished
	return &metav1.AlterTopic{TopicId: id, Restore: mark}, nil
}

func restoreStateOf(t *metav1.Topic) multiraftv1.RestoreState {
	switch {
	case t.GetRestore() == nil:
		return multiraftv1.RestoreState_RESTORE_STATE_UNSPECIFIED
	case t.GetRestore().GetFinished():
		return multiraftv1.RestoreState_RESTORE_STATE_FINISHED
	default:
		return multiraftv1.RestoreState_RESTORE_STATE_RUNNING
	}
}

// copyTimesOf returns TopicSummary.copy_start_ms and copied_until_ms.
func copyTimesOf(t *metav1.Topic) (startMillis, untilMillis int64) {
	restoreStart, mirror := t.GetRestore().GetStartMs(), t.GetMirror()
	startMillis = cmp.Or(restoreStart, mirror.GetStartMs())
	if metadata.IsFollowing(t) {
		return startMillis, math.MaxInt64
	}
	return startMillis, max(restoreStart, mirror.GetStartMs(), mirror.GetPromotedMs())
}

// retentionPauseEnd returns the Unix time at which the current pause of t's time-based retention ends,
// or 0 if there is none.
func (s *TopicAdmin) retentionPauseEnd(t *metav1.Topic) int64 {
	pause := dispatch.RetentionPolicyOf(t).Pause
	if !pause.Applies(cmp.Or(s.clusterTimeMillis(), time.Now().UnixMilli())) {
		return 0
	}
	return pause.EndMillis
}
