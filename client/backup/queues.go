package backup

import (
	"encoding/binary"
	"errors"
	"math"
	"slices"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

const (
	queuesMinClusterVersion    = 9
	queueControlClusterVersion = 10
	// queueRangeBytesMax limits the encoded ranges of all restore points, so that failing jobs
	// cannot push the manifest over its size limit.
	queueRangeBytesMax = 16 << 20
)

var errInvalidRanges = errors.New("the end offset or the unfinished ranges are invalid")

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
}

// QueuePartition is the delivery state of a queue in one partition. It can extend beyond the
// backed-up records on both sides.
type QueuePartition struct {
	Partition uint32 `json:"partition"`
	// End is the offset below which every record is finished, unless it is in Ranges.
	End int64 `json:"end_offset"`
	// Ranges encodes the unfinished and dead records. See docs/internals/backup-format.md.
	Ranges []byte `json:"unfinished_ranges"`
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

// limitQueueRanges keeps at most bytesMax of ranges, and prefers the newest restore points. The
// other partitions resume at their first unfinished or dead record. It returns the affected queues.
func (m *Manifest) limitQueueRanges(bytesMax int) (names []string) {
	for _, t := range m.topicsWithQueues() {
		t.Queues = slices.Clone(t.Queues) // restore points share the entries of unselected topics
		for i := range t.Queues {
			q := &t.Queues[i]
			q.Partitions = slices.Clone(q.Partitions)
			for j, p := range q.Partitions {
				if len(p.Ranges) <= bytesMax {
					bytesMax -= len(p.Ranges)
					continue
				}

				first, _ := binary.Uvarint(p.Ranges)
				q.Partitions[j] = QueuePartition{Partition: p.Partition, End: int64(first)}
				names = append(names, q.Name)
			}
		}
	}
	return dedupeNames(names)
}

// encodeRanges writes four varints per range. It omits the retry time, so a restore ends a backoff.
func encodeRanges(ranges []*multiraftv1.QueueRange) (b []byte) {
	var previousEnd int64
	for _, r := range ranges {
		b = binary.AppendUvarint(b, uint64(r.GetFirstOffset()-previousEnd))
		b = binary.AppendUvarint(b, uint64(r.GetEndOffset()-r.GetFirstOffset()))
		b = binary.AppendUvarint(b, uint64(r.GetAttempts()))
		b = binary.AppendUvarint(b, uint64(r.GetCause()))
		previousEnd = r.GetEndOffset()
	}
	return b
}

// decodeRanges calls visit for each range, in ascending order.
func (p *QueuePartition) decodeRanges(visit func(span offsetSpan, attempts uint32, cause multiraftv1.DeadCause)) error {
	rest := p.Ranges
	isValid := p.End >= 0
	next := func(limit int64) int64 {
		value, n := binary.Uvarint(rest)
		if n <= 0 || value > uint64(limit) {
			isValid = false
			return 0
		}

		rest = rest[n:]
		return int64(value)
	}

	var span offsetSpan
	for isValid && len(rest) > 0 {
		span.first = span.end + next(p.End-span.end)
		span.end = span.first + next(p.End-span.first)
		attempts := next(math.MaxInt16)
		cause := next(int64(multiraftv1.DeadCause_DEAD_CAUSE_EXHAUSTED))

		isValid = isValid && span.first < span.end
		if isValid {
			visit(span, uint32(attempts), multiraftv1.DeadCause(cause))
		}
	}

	if !isValid {
		return errInvalidRanges
	}
	return nil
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
			err := p.decodeRanges(func(offsetSpan, uint32, multiraftv1.DeadCause) {})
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
