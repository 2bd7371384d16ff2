package backup

import (
	"errors"
	"slices"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// Queue is a queue (share group) with its delivery state in one topic.
type Queue struct {
	Name string `json:"name"`
	// Settings holds the group configs that were set explicitly.
	Settings map[string]string `json:"settings,omitempty"`
	// Partitions is indexed by partition number. In a missing partition, all records are
	// unfinished.
	Partitions []QueuePartition `json:"partitions"`
	// ConsumersOnly means that only Kafka consumers receive the records of this topic.
	ConsumersOnly bool `json:"consumers_only,omitempty"`
	// DeadLettersUnapproved means that the topic was added after the dead-letter topic was chosen.
	DeadLettersUnapproved bool `json:"dead_letters_unapproved,omitempty"`
}

// QueuePartition is the delivery state of a queue in one partition. It can extend beyond the
// backed-up records on both sides.
type QueuePartition struct {
	Partition uint32 `json:"partition"`
	// End is the offset below which every record is finished, unless it is in Ranges.
	End int64 `json:"end_offset"`
	// Ranges encodes the unfinished and dead records. See docs/internals/backup-format.md.
	Ranges []byte `json:"unfinished_ranges"`
	// Details encodes the chosen due times and the reasons of failures of those ranges.
	Details []byte `json:"range_details,omitempty"`
}

func (q Queue) needsFormatVersion8() bool {
	return q.ConsumersOnly || q.DeadLettersUnapproved ||
		slices.ContainsFunc(q.Partitions, func(p QueuePartition) bool { return len(p.Details) > 0 })
}

// QueueNames returns the sorted names of the queues in m.Topics. For a backup with restore points,
// call it on the result of Latest or At.
func (m *Manifest) QueueNames() (names []string) {
	for i := range m.Topics {
		for _, q := range m.Topics[i].Queues {
			names = append(names, q.Name)
		}
	}

	slices.Sort(names)
	return slices.Compact(names)
}

// topicsWithQueues returns those entries of all restore points that have queues, newest first.
func (m *Manifest) topicsWithQueues() (all []*Topic) {
	add := func(topics []Topic) {
		for i := range topics {
			if len(topics[i].Queues) > 0 {
				all = append(all, &topics[i])
			}
		}
	}

	add(m.Topics)
	for _, p := range slices.Backward(m.Points) {
		add(p.Topics)
	}
	return all
}

// offsetSpan is the half-open range [first, end).
type offsetSpan struct{ first, end int64 }

func (t *Topic) checkQueues() error {
	for i, q := range t.Queues {
		if q.Name == "" || len(q.Name) > consumerGroupNameBytesMax || i > 0 && q.Name <= t.Queues[i-1].Name {
			return corruptBackupError(manifestName, "topic %s: queue name %.80q is invalid or out of order",
				t.Name, q.Name)
		}

		for j, p := range q.Partitions {
			err := p.decodeRanges(func(*multiraftv1.QueueRange) {})
			if int(p.Partition) != j {
				err = errors.New("the partitions are out of order")
			}
			if err != nil {
				return corruptBackupError(manifestName, "partition %s/%d: queue %.80q: %v", t.Name, j, q.Name, err)
			}
		}
	}
	return nil
}

// useEarlierQueues gives the selected topics of view the delivery state of the restore point
// before, which may be nil. The later state would lack the jobs that retention or a reset has
// removed since. Queues that only the later point has start at the first record.
func (u *pointInTimeResolver) useEarlierQueues(view, before, after *Manifest) (notes []string) {
	var rewound, restarted []string
	for i := range view.Topics {
		t := &view.Topics[i]
		if !u.isTopicSelected(t) {
			continue
		}

		t.Queues = slices.Clone(before.queuesOf(t.ID))
		for _, q := range t.Queues {
			rewound = append(rewound, q.Name)
		}

		for _, later := range after.queuesOf(t.ID) {
			if !slices.ContainsFunc(t.Queues, func(q Queue) bool { return q.Name == later.Name }) {
				later.Partitions = nil
				t.Queues = append(t.Queues, later)
				restarted = append(restarted, later.Name)
			}
		}
	}

	if len(rewound) > 0 {
		notes = append(notes, "these queues deliver the jobs again that were finished after the last backup before "+
			"the requested time: "+formatNames(dedupeNames(rewound)))
	}
	if len(restarted) > 0 {
		notes = append(notes, "these queues deliver all records of a topic again, because the backup has no delivery "+
			"state from before the requested time: "+formatNames(dedupeNames(restarted)))
	}
	return notes
}

// queuesOf returns the queues of a topic, or nil if m is nil or lacks the topic.
func (m *Manifest) queuesOf(topicID uint64) []Queue {
	if m == nil {
		return nil
	}

	t, ok := m.topicByID(topicID)
	if !ok {
		return nil
	}
	return t.Queues
}
