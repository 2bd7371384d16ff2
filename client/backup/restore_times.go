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

// requestMarkedTopic requests a topic that is marked as being restored. The mark needs the alter permission, as
// append times and offset gaps do. Only a topic that has neither can do without it.
func (r *restoreRun) requestMarkedTopic(ctx context.Context, t *Topic, topic client.NewTopic, send topicSender) error {
	if !r.times.canMarkTopics {
		return send(ctx, topic)
	}

	marked := topic
	marked.Restore = &multiraftv1.TopicRestore{SchemasUnknown: r.options.NoSchemas}
	denial := send(ctx, marked)
	if !errors.Is(denial, client.NotAllowed) {
		return denial
	}
	if !r.times.keepsTimes && !t.hasOffsetGaps() {
		return send(ctx, topic)
	}

	// No flag helps a user who lacks create too.
	if _, err := r.client.Restores().CheckTopic(ctx, topic); errors.Is(err, client.NotAllowed) {
		return fmt.Errorf("%w; grant both create and alter on the topic", err)
	}
	if t.hasOffsetGaps() {
		return fmt.Errorf("%w: %w; transactions or compaction left gaps in the topic's offsets, and keeping them "+
			"needs alter on the topic; grant it, or select other topics with --topic", ErrRefused, denial)
	}

	return &copyplan.Obstacle{
		Kind:    copyplan.RecordTimes,
		Problem: fmt.Sprintf("%v; keeping the records' times needs alter on the topic", denial),
		Remedy:  "grant it",
		Cause:   denial,
	}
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
