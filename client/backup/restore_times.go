package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/internal/clusterversion"
	"github.com/multiraftd/multiraftd/internal/copyplan"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// timesPlan describes how a restore keeps append times. Records that keep them may have expired already,
// so their topics are marked as being restored, which pauses time-based retention.
type timesPlan struct {
	canMarkTopics bool
	keepsTimes    bool
	summaries     map[*Partition]partitionRecordSummary
}

// planRecordTimes refuses a cluster that would give the records new append times.
func (r *restoreRun) planRecordTimes(_ context.Context, p *restorePlan) error {
	summaries := p.verified.recordSummaryByPartition
	hasTimes := func(t *Topic) bool {
		for i := range t.Partitions {
			if summaries[&t.Partitions[i]].firstTimedEpoch != 0 {
				return true
			}
		}
		return false
	}

	r.times = timesPlan{
		canMarkTopics: p.clusterVersion >= clusterversion.CompleteCopies,
		keepsTimes:    !r.options.NoRecordTimes && slices.ContainsFunc(p.topics, hasTimes),
		summaries:     summaries,
	}
	if !r.times.keepsTimes || r.times.canMarkTopics {
		return nil
	}

	return &copyplan.Obstacle{
		Kind: copyplan.RecordTimes,
		Problem: fmt.Sprintf("a cluster below version %d cannot keep the times at which the records were stored",
			clusterversion.CompleteCopies),
		Remedy: "upgrade all nodes and run mrctl cluster finalize",
	}
}

// createMarkedTopic creates a topic that is marked as being restored. The mark needs the same permission as
// the append times, and only a restore without those can do without it.
func (r *restoreRun) createMarkedTopic(ctx context.Context, t *Topic, topic client.NewTopic) (uint64, error) {
	if r.times.canMarkTopics {
		topic.Restore = &multiraftv1.TopicRestore{SchemasUnknown: r.options.NoSchemas}
	}

	// Ignore the second result, which reports whether the new partitions have leaders yet. The
	// Producer that appends the records waits for the leaders itself.
	id, _, err := r.client.CreateTopicOf(ctx, r.topicCreationRequestID(t), topic)
	if topic.Restore == nil || !errors.Is(err, client.NotAllowed) {
		return id, err
	}
	if r.times.keepsTimes {
		return 0, &copyplan.Obstacle{
			Kind:    copyplan.RecordTimes,
			Problem: fmt.Sprintf("%v; keeping the records' times needs both create and alter on the topic", err),
			Remedy:  "grant both",
			Cause:   err,
		}
	}

	topic.Restore = nil
	id, _, err = r.client.CreateTopicOf(ctx, r.topicCreationRequestID(t), topic)
	return id, err
}

// resumeTopic prepares a topic for the first append of this run. An earlier run's pause of retention may end
// soon, or have ended.
func (r *restoreRun) resumeTopic(ctx context.Context, topic *Restored) error {
	if topic.Existed && topic.isMarked {
		return r.setRestoreState(ctx, topic, multiraftv1.RestoreState_RESTORE_STATE_RUNNING)
	}
	if topic.Existed && r.times.keepsTimes {
		return &copyplan.Obstacle{
			Kind:    copyplan.RecordTimes,
			Problem: "an earlier restore began the topic without the times at which its records were stored",
			Remedy:  "delete the topic and restore again",
		}
	}
	return nil
}

// finishRestore marks the topics as restored, which starts the final pause of their retention. A run that has
// only repeated a finished restore does not prolong the pause.
func (r *restoreRun) finishRestore(ctx context.Context, p *restorePlan, restored []Restored) error {
	return async.Try(ctx, concurrentPartitionsMax, len(restored), func(ctx context.Context, i int) error {
		if topic := &restored[i]; topic.isMarked && !p.wasFinishedBefore(topic) {
			return r.setRestoreState(ctx, topic, multiraftv1.RestoreState_RESTORE_STATE_FINISHED)
		}
		return nil
	})
}

// noteExpiredRecords names the topics whose oldest records are kept only by the pause of retention.
func (r *restoreRun) noteExpiredRecords(restored []Restored) {
	var names []string
	for i := range restored {
		topic := &restored[i]
		if topic.Records > 0 && r.keepsTimesOf(topic) && r.hasExpiredRecords(topic.Topic) {
			names = append(names, topic.As)
		}
	}

	if len(names) > 0 {
		r.options.Note("these topics have records that are older than their retention, which deletes them within 24 " +
			"hours unless you raise it with mrctl topic alter --retention: " + formatTruncatedList(names))
	}
}

func (r *restoreRun) hasExpiredRecords(t *Topic) bool {
	if t.RetentionMillis == 0 || t.isOnlyCompacted() {
		return false
	}

	for i := range t.Partitions {
		oldest, ok := client.StoredAt(r.times.summaries[&t.Partitions[i]].firstTimedEpoch)
		if ok && time.Since(oldest).Milliseconds() > t.RetentionMillis {
			return true
		}
	}
	return false
}

func (r *restoreRun) setRestoreState(ctx context.Context, topic *Restored, state multiraftv1.RestoreState) error {
	ctx, cancel := withTimeout(ctx, r.options.Timeout)
	defer cancel()

	if err := r.client.Restores().SetState(ctx, topic.ID, state); err != nil {
		return fmt.Errorf("restore: topic %s: %w", topic.As, err)
	}

	r.progress.progressEventCount.Add(1)
	return nil
}

// keepsTimesOf reports whether the records of topic get their original append times. An existing topic lacks
// the mark if an earlier restore created it without them.
func (r *restoreRun) keepsTimesOf(topic *Restored) bool { return r.times.keepsTimes && topic.isMarked }

// appendTimeOf returns the append time to restore for a batch of part that has the given leader epoch field, or
// the zero time if the batch gets the current time.
//
// A backup has whole seconds. The result is the end of the second, so that a search by time skips no record that
// it found before. A batch that release 0.1.0 backed up has no time, and takes that of the first batch that has.
func (r *restoreRun) appendTimeOf(topic *Restored, part *Partition, leaderEpoch int32) time.Time {
	at, ok := client.StoredAt(leaderEpoch)
	if !ok {
		at, ok = client.StoredAt(r.times.summaries[part].firstTimedEpoch)
	}
	if !ok || !r.keepsTimesOf(topic) {
		return time.Time{}
	}
	return at.Add(time.Second - time.Millisecond)
}
