package backup

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/internal/copyplan"
	"github.com/multiraftd/multiraftd/internal/usertext"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// Holdback describes the data that a backup lacks because transactions were open.
type Holdback struct {
	// Partitions lists the partitions that were copied only up to an open transaction.
	Partitions []BlockedPartition `json:"partitions"`
	// CompleteAt is the start of an earlier run whose records are all in the backup by now. The
	// committed offsets come from that run. It is zero if there is no such run.
	CompleteAt time.Time `json:"complete_at,omitzero"`
	// Groups lists the consumer groups whose offsets in the backup are lower than in the cluster.
	Groups []string `json:"consumer_groups,omitempty"`
	// GroupsAtStart lists the Groups that are stored at the start of a partition, because no
	// earlier run has a usable offset for them.
	GroupsAtStart []string `json:"consumer_groups_at_start,omitempty"`
	// Queues lists the queues whose delivery state in the backup is older than in the cluster.
	Queues []string `json:"queues,omitempty"`
}

// BlockedPartition is a partition whose offsets [End, HighWatermark) could not be copied, because
// an open transaction starts at End.
type BlockedPartition struct {
	Topic         string `json:"topic"`
	TopicID       uint64 `json:"topic_id"`
	Partition     uint32 `json:"partition"`
	End           int64  `json:"end_offset"`
	HighWatermark int64  `json:"high_watermark"`
	// TransactionalIDs names the transactions that were open in the partition, oldest first. It
	// omits the IDs that the user may not describe.
	TransactionalIDs []string `json:"transactional_ids,omitempty"`
}

func (p *BlockedPartition) key() topicPartition { return topicPartition{p.TopicID, p.Partition} }

// Warnings describes h for the user. It returns nil if h is nil.
func (h *Holdback) Warnings() []string {
	if h == nil {
		return nil
	}

	var partitions []string
	for _, p := range h.Partitions {
		text := fmt.Sprintf("%s/%d offsets %d to %d", usertext.Printable(p.Topic), p.Partition, p.End,
			p.HighWatermark-1)
		if len(p.TransactionalIDs) > 0 {
			text += " (transactional ID " + formatNames(p.TransactionalIDs) + ")"
		}
		partitions = append(partitions, text)
	}

	warnings := []string{"open transactions kept these records out of the backup: " + formatTruncatedList(partitions)}

	if len(h.Groups) > 0 && !h.CompleteAt.IsZero() {
		warnings = append(warnings, fmt.Sprintf("to match its records, the backup has the committed offsets of %s "+
			"for these consumer groups: %s", h.CompleteAt.Format(time.RFC3339), formatNames(h.Groups)))
	}
	if len(h.GroupsAtStart) > 0 {
		warnings = append(warnings, "the backup has no committed offset that matches its records for these consumer "+
			"groups, so after a restore they read some or all partitions from the start: "+formatNames(h.GroupsAtStart))
	}
	if len(h.Queues) > 0 {
		warnings = append(warnings, "to match its records, the backup has an earlier delivery state of these queues, "+
			"so they deliver finished jobs again after a restore: "+formatNames(h.Queues))
	}

	return warnings
}

// formatNames is formatTruncatedList for names that clients chose.
func formatNames(names []string) string {
	printable := make([]string, len(names))
	for i, name := range names {
		printable[i] = usertext.Printable(name)
	}

	return formatTruncatedList(printable)
}

// holdBackOffsets chooses the committed offsets and the delivery state that match the copied
// records, and updates b.history. It ignores the topics in deleted.
//
// Committed transactions can lie behind an open one, and the cluster does not record which consumer
// groups they belonged to. One blocked partition therefore holds back all consumer groups and
// queues.
func (b *backupRun) holdBackOffsets(m *Manifest, copies []partitionCopyJob, deleted map[uint64]string) {
	blocked := b.findBlockedPartitions(copies, deleted)
	current := offsetCheckpoint{Began: m.Began, Blocked: blocked, UnselectedTopics: b.unselectedTopics}
	for _, t := range m.Topics {
		for _, p := range t.Partitions {
			key := topicPartition{t.ID, p.Partition}
			current.addOffsets(key, b.committedOffsets.offsetsByPartition[key], b.queuesByTopic[t.ID])
		}
	}

	usable := b.history.advance(current)
	if len(blocked) == 0 {
		b.history.Holdback = nil
		return
	}

	held := &Holdback{Partitions: blocked, CompleteAt: usable.Began}
	earlier := usable.offsetsByPartition()
	previous := b.previousRun()
	for i := range copies {
		c := &copies[i]
		if deleted[c.topic.ID] == "" {
			start := previous.partitionByKey(c.key()).Start
			c.rewindOffsets(held, earlier[c.key()].Positions, start)
			c.rewindQueues(held, earlier[c.key()].Queues, start)
		}
	}

	held.Groups = slices.Compact(slices.Sorted(slices.Values(held.Groups)))
	held.GroupsAtStart = slices.Compact(slices.Sorted(slices.Values(held.GroupsAtStart)))
	held.Queues = slices.Compact(slices.Sorted(slices.Values(held.Queues)))
	b.history.Holdback = held
	b.result.Holdback = held
	b.result.Notes = append(b.result.Notes, held.Warnings()...)
}

// findBlockedPartitions returns the partitions whose copy ends below the high watermark that was
// noted after the committed offsets were read.
func (b *backupRun) findBlockedPartitions(copies []partitionCopyJob, deleted map[uint64]string) []BlockedPartition {
	var blocked []BlockedPartition
	for _, c := range copies {
		p, ok := b.unstablePartitions[c.key()]
		p.End = c.newManifestEntry.End + c.newManifestEntry.TrailingGap
		if ok && p.End < p.HighWatermark && deleted[c.topic.ID] == "" {
			blocked = append(blocked, p)
		}
	}

	return blocked
}

// rewindOffsets replaces the partition's committed offsets with the earlier ones, and adds the
// affected consumer groups to held. start is the partition's start offset at the previous run.
func (c *partitionCopyJob) rewindOffsets(held *Holdback, earlier []Position, start int64) {
	positions := c.backupRun.committedOffsets.offsetsByPartition[c.key()]
	for i, current := range positions {
		rewound, found := earlierPosition(current, earlier, start)
		if rewound.Offset == current.Offset {
			continue
		}

		positions[i] = rewound
		held.Groups = append(held.Groups, current.Group)
		if !found {
			held.GroupsAtStart = append(held.GroupsAtStart, current.Group)
		}

		// The consumer group must read this input again after a restore, so the restore point keeps
		// it even if the cluster has deleted it.
		c.logStartOffset = min(c.logStartOffset, rewound.Offset)
	}
}

// earlierPosition returns the position in earlier of current's consumer group. If the consumer
// group is new or has been reset to a lower offset, it returns a position at start, and false.
// Without any position, a consumer with auto.offset.reset=latest would skip the whole partition.
func earlierPosition(current Position, earlier []Position, start int64) (_ Position, found bool) {
	if p, ok := findPosition(earlier, current.Group); ok && p.Offset <= current.Offset {
		return p, true
	}

	return Position{Group: current.Group, Offset: min(start, current.Offset)}, false
}

// checkUnselectedTopicsUnchanged refuses a run that would store new offsets beside an outdated copy of
// another topic. The consumers of the chosen topics may have written the records that this copy lacks.
// Call it after reading the committed offsets and the queues.
func (b *backupRun) checkUnselectedTopicsUnchanged(ctx context.Context, all, chosen []*multiraftv1.TopicSummary) error {
	if len(b.unselectedTopics) == 0 || b.oldManifest == nil || !slices.ContainsFunc(chosen, b.hasConsumers) {
		return nil
	}

	previous := b.previousRun()
	var outdated []string
	for _, t := range all {
		_, isBackedUp := previous.topicByID(t.GetTopicId())
		if !isBackedUp || isSchemasTopic(t) || slices.Contains(chosen, t) {
			continue
		}

		partitions, err := b.describePartitions(ctx, t)
		if err != nil {
			return fmt.Errorf("backup: read the end offsets of topic %s: %w", t.GetName(), err)
		}
		if slices.ContainsFunc(partitions, func(p *multiraftv1.PartitionInfo) bool {
			saved := b.oldManifest.partitionByKey(topicPartition{t.GetTopicId(), p.GetPartition()})
			return p.GetHighWatermark() > saved.End+saved.TrailingGap
		}) {
			outdated = append(outdated, t.GetName())
		}
	}

	if len(outdated) == 0 {
		return nil
	}
	return fmt.Errorf("backup: %w", &copyplan.Obstacle{
		Kind: copyplan.Consumers,
		Problem: "consumers could skip input after a restore, because the backup would have their new offsets, " +
			"but not the new records of these unselected topics: " + formatTruncatedList(outdated),
		Remedy: "add those topics with --topic, or use another location",
	})
}

func (b *backupRun) hasConsumers(t *multiraftv1.TopicSummary) bool {
	for p := range t.GetPartitions() {
		if len(b.committedOffsets.offsetsByPartition[topicPartition{t.GetTopicId(), p}]) > 0 {
			return true
		}
	}
	return len(b.queuesByTopic[t.GetTopicId()]) > 0
}

// previousRun returns the state at the previous run, which is empty for a new backup.
func (b *backupRun) previousRun() *Manifest {
	if b.oldManifest == nil {
		return &Manifest{}
	}

	return b.oldManifest.Latest()
}

// partitionByKey returns a partition of m, or the zero Partition if m lacks it.
func (m *Manifest) partitionByKey(key topicPartition) Partition {
	t, ok := m.topicByID(key.topicID)
	if !ok || int(key.partition) >= len(t.Partitions) {
		return Partition{}
	}

	return t.Partitions[key.partition]
}
