package backup

import (
	"slices"
	"time"
)

const (
	// fullCheckpointsMax is how many checkpoints of all topics a run with fewer topics preserves:
	// the usable one and the oldest waiting one.
	fullCheckpointsMax = 2
	// checkpointsMax limits an offsetHistory. It adds space for the run's own usable checkpoint, its
	// oldest waiting one and the newest.
	checkpointsMax = fullCheckpointsMax + 3
)

// offsetHistory holds the committed offsets of recent runs. If transactions overlap, every run
// finds one open and cannot store the offsets that it has read. A later run stores them, once it
// has copied the records that were missing.
//
// The history is a separate file, because earlier builds reject a manifest with unknown fields. The
// file is named after the manifest's checksum, so replacing the manifest switches both atomically.
// A backup without the file has no holdback, and its manifest is the only checkpoint.
type offsetHistory struct {
	Holdback    *Holdback          `json:"held_back,omitempty"`
	Checkpoints []offsetCheckpoint `json:"checkpoints"` // oldest first
}

// offsetCheckpoint holds the committed offsets and the delivery state that one run read, and the
// records that it lacked.
type offsetCheckpoint struct {
	Began   time.Time          `json:"began"`
	Offsets []partitionOffsets `json:"offsets,omitempty"`
	Blocked []BlockedPartition `json:"blocked,omitempty"`
	// UnselectedTopics lists the IDs of the topics whose high watermarks the run did not read.
	UnselectedTopics []uint64 `json:"unselected_topics,omitempty"`
}

type partitionOffsets struct {
	TopicID   uint64       `json:"topic_id"`
	Partition uint32       `json:"partition"`
	Positions []Position   `json:"positions"`
	Queues    []queueState `json:"queues,omitempty"`
}

// addOffsets adds the committed offsets of a partition, and its state in the queues of its topic.
func (c *offsetCheckpoint) addOffsets(key topicPartition, positions []Position, queues []Queue) {
	states := queueStates(queues, key.partition)
	if len(positions)+len(states) > 0 {
		c.Offsets = append(c.Offsets, partitionOffsets{key.topicID, key.partition, slices.Clone(positions), states})
	}
}

// offsetsByPartition returns the entry of each partition, with its offsets sorted by consumer group.
func (c *offsetCheckpoint) offsetsByPartition() map[topicPartition]partitionOffsets {
	all := map[topicPartition]partitionOffsets{}
	for _, p := range c.Offsets {
		slices.SortFunc(p.Positions, compareGroups)
		all[topicPartition{p.TopicID, p.Partition}] = p
	}

	return all
}

// advance adds the current run's checkpoint, and returns the newest checkpoint whose records in
// the run's topics are all in the backup. It returns the zero value if there is none.
func (h *offsetHistory) advance(current offsetCheckpoint) (usable offsetCheckpoint) {
	// Only the partitions that are blocked now can lack records of an earlier checkpoint.
	blockedAt := map[topicPartition]int64{}
	blockedTopics := map[uint64]bool{}
	for _, p := range current.Blocked {
		blockedAt[p.key()] = p.End
		blockedTopics[p.TopicID] = true
	}

	isMissing := func(p BlockedPartition) bool {
		end, ok := blockedAt[p.key()]
		return ok && end < p.HighWatermark
	}
	isUnselected := func(p BlockedPartition) bool { return slices.Contains(current.UnselectedTopics, p.TopicID) }

	var kept []offsetCheckpoint
	for _, c := range append(h.Checkpoints, current) {
		switch {
		case slices.ContainsFunc(c.UnselectedTopics, func(id uint64) bool { return blockedTopics[id] }):
			// The records that this checkpoint needs are unknown.
		case slices.ContainsFunc(c.Blocked, isUnselected):
			// Only a later run with more topics can complete this checkpoint.
			if len(kept) < fullCheckpointsMax {
				kept = append(kept, c)
			}
		case slices.ContainsFunc(c.Blocked, isMissing):
			// Evict the newest checkpoint. Evicting the oldest would freeze the offsets if every
			// transaction outlasts checkpointsMax runs.
			kept = append(kept[:min(len(kept), checkpointsMax-1)], c)
		case isPartial(c):
			// A later run with more topics may need the checkpoints that cover all topics.
			usable = c
			kept = slices.DeleteFunc(kept, isPartial)
			kept = append(kept[:min(len(kept), fullCheckpointsMax)], c)
		default:
			usable = c
			kept = []offsetCheckpoint{c}
		}
	}

	h.Checkpoints = kept

	return usable
}

func isPartial(c offsetCheckpoint) bool { return len(c.UnselectedTopics) > 0 }
