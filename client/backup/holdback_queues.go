package backup

import (
	"bytes"
	"slices"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// queueState is the delivery state of one queue in one partition, in an offsetCheckpoint.
type queueState struct {
	Name  string         `json:"name"`
	State QueuePartition `json:"state"`
}

// queueStates returns the state of each of the queues in a partition.
func queueStates(queues []Queue, partition uint32) (states []queueState) {
	for _, q := range queues {
		if int(partition) < len(q.Partitions) {
			states = append(states, queueState{q.Name, q.Partitions[partition]})
		}
	}
	return states
}

// rewindQueues replaces the delivery state of the partition's queues with the earlier one, and adds the
// affected queues to held. start is the partition's start offset at the previous run. A queue without
// an earlier state delivers the partition from there.
func (c *partitionCopyJob) rewindQueues(held *Holdback, earlier []queueState, start int64) {
	partition := c.key().partition
	for _, q := range c.backupRun.queuesByTopic[c.topic.ID] {
		if int(partition) >= len(q.Partitions) {
			continue
		}

		was := QueuePartition{Partition: partition, End: start}
		if i := slices.IndexFunc(earlier, func(s queueState) bool { return s.Name == q.Name }); i >= 0 {
			was = earlier[i].State
		}

		current := &q.Partitions[partition]
		rewound, firstUnfinished := rewindDeliveryState(current, &was)
		if rewound.End == current.End && bytes.Equal(rewound.Ranges, current.Ranges) {
			continue
		}

		*current = rewound
		held.Queues = append(held.Queues, q.Name)
		// The queue delivers these records again after a restore, so the restore point keeps them.
		c.logStartOffset = min(c.logStartOffset, firstUnfinished)
	}
}

// rewindDeliveryState returns earlier, cut off at the first record that it would not deliver although
// current would. A reset or a retry of dead records causes that. An invalid state counts as empty.
func rewindDeliveryState(current, earlier *QueuePartition) (rewound QueuePartition, firstUnfinished int64) {
	rewound.Partition = current.Partition

	var ranges []*multiraftv1.QueueRange
	if earlier.decodeRanges(func(r *multiraftv1.QueueRange) { ranges = append(ranges, r) }) != nil {
		return rewound, 0
	}

	end := min(earlier.End, current.End)
	rest := ranges
	err := current.decodeRanges(func(r *multiraftv1.QueueRange) {
		at := r.GetFirstOffset()
		for at < min(r.GetEndOffset(), end) {
			for len(rest) > 0 && rest[0].GetEndOffset() <= at {
				rest = rest[1:]
			}

			if len(rest) == 0 || rest[0].GetFirstOffset() > at || isDead(rest[0]) && !isDead(r) {
				end = at
			} else {
				at = rest[0].GetEndOffset()
			}
		}
	})
	if err != nil {
		return rewound, 0
	}

	ranges = slices.DeleteFunc(ranges, func(r *multiraftv1.QueueRange) bool { return r.GetFirstOffset() >= end })
	firstUnfinished = end
	for _, r := range ranges {
		r.EndOffset = min(r.GetEndOffset(), end)
		if !isDead(r) {
			firstUnfinished = min(firstUnfinished, r.GetFirstOffset())
		}
	}

	rewound.End, rewound.Ranges, rewound.Details = end, encodeRanges(ranges), encodeDetails(ranges)
	return rewound, firstUnfinished
}

func isDead(r *multiraftv1.QueueRange) bool {
	return r.GetCause() != multiraftv1.DeadCause_DEAD_CAUSE_UNSPECIFIED
}
