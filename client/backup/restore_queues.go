package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/internal/queuecontrol"
	"github.com/multiraftd/multiraftd/internal/usertext"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

const deadLetterTopicConfig = "errors.deadletterqueue.topic.name"

var (
	errQueueReadsOriginal = errors.New("the queue still reads the original topic, so its jobs would run twice")
	errQueueDiffers       = errors.New("the queue's delivery state differs from the backup, probably because workers " +
		"have used it; to start over, stop them, remove the topic with mrctl queue alter, and restore again")
)

// queueRestorer restores queues after the records of their topics.
type queueRestorer struct {
	*restoreRun
	// existing holds the cluster's queues by name, without the topics that this run has added.
	existing map[string]*multiraftv1.Queue
	noteMu   sync.Mutex // serializes the calls of options.Note
}

func (r *restoreRun) restoreQueues(ctx context.Context, restored []Restored) error {
	if r.options.NoConsumers || r.options.NoQueues {
		return nil
	}

	s := &queueRestorer{restoreRun: r}
	for i := range restored {
		topic := &restored[i]
		for _, q := range topic.Topic.Queues {
			result := RestoredGroup{Name: q.Name}
			err := s.restoreQueue(ctx, topic, q)
			if isReasonToSkipQueue(err) {
				result.Left = err.Error()
			} else if err != nil {
				return fmt.Errorf("restore: topic %s: %w", topic.As, err)
			}

			topic.Queues = append(topic.Queues, result)
		}
	}
	return nil
}

func isReasonToSkipQueue(err error) bool {
	return slices.ContainsFunc([]error{
		errQueueReadsOriginal, errQueueDiffers, client.NotAllowed, client.QueueExists,
	}, func(reason error) bool { return errors.Is(err, reason) })
}

// restoreQueue can be repeated. It resets a queue only to add the topic, and applying delivery
// state never makes a finished record available.
func (s *queueRestorer) restoreQueue(ctx context.Context, topic *Restored, q Queue) error {
	if err := s.listQueuesOnce(ctx); err != nil {
		return err
	}

	if _, exists := s.existing[q.Name]; !exists && queuecontrol.IsPaused(q.Settings) {
		s.options.Note(fmt.Sprintf("queue %q is restored as paused; to continue, run %s", q.Name,
			usertext.Command("mrctl queue resume %s", q.Name)))
	}
	if err := s.createQueueIfMissing(ctx, q); err != nil {
		return err
	}

	states, err := s.clampDeliveryState(topic, q)
	if err != nil {
		return err
	}
	if err := s.addTopicIfMissing(ctx, topic, q, states); err != nil {
		return err
	}

	for _, step := range []func(context.Context, *multiraftv1.RestoreQueuePartitionRequest) error{
		s.applyOrResume, s.compareDeliveryState,
	} {
		err := async.Try(ctx, concurrentPartitionsMax, len(states), func(ctx context.Context, i int) error {
			ctx, cancel := withTimeout(ctx, s.options.Timeout)
			defer cancel()
			defer s.progress.progressEventCount.Add(1)

			return step(ctx, states[i])
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *queueRestorer) listQueuesOnce(ctx context.Context) error {
	if s.existing != nil {
		return nil
	}

	ctx, cancel := withTimeout(ctx, s.options.Timeout)
	defer cancel()
	defer s.progress.progressEventCount.Add(1)

	queues, err := s.client.Queues().List(ctx)
	if err != nil {
		return err
	}

	s.existing = map[string]*multiraftv1.Queue{}
	for _, q := range queues {
		s.existing[q.GetGroup()] = q
	}
	return nil
}

func (s *queueRestorer) createQueueIfMissing(ctx context.Context, q Queue) error {
	if existing := s.existing[q.Name]; existing != nil {
		if !maps.Equal(existing.GetSettings(), q.Settings) {
			s.options.Note(fmt.Sprintf("queue %q keeps its current settings, which differ from the backup", q.Name))
		}
		return nil
	}

	ctx, cancel := withTimeout(ctx, s.options.Timeout)
	defer cancel()

	resp, err := s.client.Queues().Create(ctx, q.Name, nil, q.Settings)
	if errors.Is(err, client.InvalidArgument) && q.Settings[deadLetterTopicConfig] != "" {
		s.options.Note(fmt.Sprintf("restoring queue %q without its dead-letter topic: %v", q.Name, err))
		settings := maps.Clone(q.Settings)
		delete(settings, deadLetterTopicConfig)
		resp, err = s.client.Queues().Create(ctx, q.Name, nil, settings)
	}

	s.existing[q.Name] = resp.GetQueue()
	return err
}

// clampDeliveryState returns the state of each partition, limited to the restored records. State
// beyond their end would mark future records as finished.
func (s *queueRestorer) clampDeliveryState(
	topic *Restored, q Queue,
) (states []*multiraftv1.RestoreQueuePartitionRequest, err error) {
	for i := range topic.Topic.Partitions {
		log := &topic.Topic.Partitions[i]
		clamp := func(offset int64) int64 {
			return min(max(offset, log.Start), log.End) - s.offsetAmountToSubtract(log)
		}

		var saved QueuePartition
		if i < len(q.Partitions) {
			saved = q.Partitions[i]
		}

		state := &multiraftv1.RestoreQueuePartitionRequest{
			Group:     q.Name,
			TopicId:   topic.ID,
			Partition: log.Partition,
			EndOffset: clamp(saved.End),
		}
		err := saved.decodeRanges(func(r *multiraftv1.QueueRange) {
			r.FirstOffset, r.EndOffset = clamp(r.GetFirstOffset()), clamp(r.GetEndOffset())
			if r.GetFirstOffset() < r.GetEndOffset() {
				state.Ranges = append(state.Ranges, r)
			}
		})
		if err != nil {
			return nil, err
		}

		states = append(states, state)
	}
	return states, nil
}

// addTopicIfMissing starts each partition at its first unfinished or dead record. A worker that
// is still running therefore cannot receive the finished records before that one.
func (s *queueRestorer) addTopicIfMissing(
	ctx context.Context, topic *Restored, q Queue, states []*multiraftv1.RestoreQueuePartitionRequest,
) error {
	reads := func(name string) bool {
		return slices.ContainsFunc(s.existing[q.Name].GetTopics(), func(t *multiraftv1.QueueTopic) bool {
			return t.GetName() == name
		})
	}
	if reads(topic.As) {
		return nil
	}
	if reads(topic.Topic.Name) {
		return errQueueReadsOriginal
	}

	offsets := map[uint32]int64{}
	for _, state := range states {
		offsets[state.GetPartition()] = firstUnfinishedOrDead(state)
	}

	ctx, cancel := withTimeout(ctx, s.options.Timeout)
	defer cancel()

	reset := &multiraftv1.ResetQueueRequest{
		Group: q.Name, Topic: topic.As, Offsets: offsets, ConsumersOnly: q.ConsumersOnly, IsFromRestore: true,
	}
	if !q.DeadLettersUnapproved {
		reset.ApprovedDeadLetterTopic = q.Settings[deadLetterTopicConfig]
	}
	return s.client.Queues().Reset(ctx, reset)
}

func firstUnfinishedOrDead(state *multiraftv1.RestoreQueuePartitionRequest) int64 {
	if len(state.GetRanges()) > 0 {
		return state.GetRanges()[0].GetFirstOffset()
	}
	return state.GetEndOffset()
}

// applyOrResume applies the saved state if this run has added the topic, or if an interrupted run
// has applied only a part of that state. A repeated restore would otherwise undo a reset or a
// retry, and skip their jobs.
func (s *queueRestorer) applyOrResume(ctx context.Context, state *multiraftv1.RestoreQueuePartitionRequest) error {
	isRestoredTopic := func(t *multiraftv1.QueueTopic) bool { return t.GetTopicId() == state.GetTopicId() }
	topics := s.existing[state.GetGroup()].GetTopics()
	if i := slices.IndexFunc(topics, isRestoredTopic); i >= 0 {
		if !topics[i].GetIsFromRestore() {
			return nil // compareDeliveryState reports any difference
		}

		resp, err := s.client.Queues().DescribePartition(ctx, state.GetGroup(), state.GetTopicId(),
			state.GetPartition())
		if err != nil {
			return err
		}

		if !isPartlyRestored(resp, state) {
			return nil // compareDeliveryState reports any difference
		}

		s.noteMu.Lock()
		s.options.Note(fmt.Sprintf("queue %q: applying the backup's delivery state to partition %d from offset %d",
			state.GetGroup(), state.GetPartition(), resp.GetPartition().GetEndOffset()))
		s.noteMu.Unlock()
	}

	return s.client.Queues().RestorePartition(ctx, state)
}

// isPartlyRestored reports whether a partition has the saved state up to the boundary of a range,
// and no state after it.
func isPartlyRestored(
	got *multiraftv1.DescribeQueuePartitionResponse, want *multiraftv1.RestoreQueuePartitionRequest,
) bool {
	p := got.GetPartition()
	applied := offsetSpan{p.GetLogStart(), p.GetEndOffset()}
	isAtBoundary := applied.end == max(firstUnfinishedOrDead(want), applied.first) ||
		slices.ContainsFunc(want.GetRanges(), func(r *multiraftv1.QueueRange) bool {
			return r.GetFirstOffset() == applied.end || r.GetEndOffset() == applied.end
		})

	// Dead records are only counted, because they may have moved to the dead-letter topic.
	return isAtBoundary && applied.end < want.GetEndOffset() && matchesUpTo(p, want, applied.end) &&
		slices.Equal(unfinishedSpans(got.GetRanges(), applied), unfinishedSpans(want.GetRanges(), applied))
}

// unfinishedSpans returns the unfinished offsets within a span, and merges adjacent ranges.
func unfinishedSpans(ranges []*multiraftv1.QueueRange, within offsetSpan) (spans []offsetSpan) {
	for _, r := range ranges {
		span := offsetSpan{max(r.GetFirstOffset(), within.first), min(r.GetEndOffset(), within.end)}
		switch last := len(spans) - 1; {
		case span.first >= span.end || r.GetCause() != multiraftv1.DeadCause_DEAD_CAUSE_UNSPECIFIED:
		case last >= 0 && spans[last].end == span.first:
			spans[last].end = span.end
		default:
			spans = append(spans, span)
		}
	}
	return spans
}

// compareDeliveryState counts the unfinished and dead records. Some are missing if, for example, a
// Kafka share consumer subscribed at the end of the topic during the restore.
func (s *queueRestorer) compareDeliveryState(
	ctx context.Context, want *multiraftv1.RestoreQueuePartitionRequest,
) error {
	resp, err := s.client.Queues().DescribePartition(ctx, want.GetGroup(), want.GetTopicId(), want.GetPartition())
	if err != nil {
		return err
	}

	if !matchesUpTo(resp.GetPartition(), want, want.GetEndOffset()) {
		return errQueueDiffers
	}
	return nil
}

// matchesUpTo reports whether a partition has the counts that result from applying the saved state
// to the offsets before end.
func matchesUpTo(got *multiraftv1.QueuePartition, want *multiraftv1.RestoreQueuePartitionRequest, end int64) bool {
	unfinished := got.GetHighWatermark() - max(end, got.GetLogStart())
	var dead int64
	for _, r := range want.GetRanges() {
		retained := max(0, min(r.GetEndOffset(), end)-max(r.GetFirstOffset(), got.GetLogStart()))
		if r.GetCause() == multiraftv1.DeadCause_DEAD_CAUSE_UNSPECIFIED {
			unfinished += retained
		} else {
			dead += retained
		}
	}

	return got.GetWaiting()+got.GetLocked()+got.GetDelayed() == unfinished &&
		got.GetDead()+got.GetDeadLettered()+got.GetDeadDropped() >= dead
}
