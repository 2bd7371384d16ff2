package client

import (
	"context"
	"maps"
	"sync"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// place is a partition of the topic that has this id: one that is made again under its name is another.
type place struct {
	topicID   uint64
	partition uint32
}

// share is a partition that a Consumer reads.
type share struct {
	place
	topic string
	stop  context.CancelFunc // ends its feed

	done      int64 // where to go on after what the program is done with; -1 = not known yet
	committed int64 // -1 = nothing
	leaving   bool  // another member is to read it: no more of its records are handed out
	ended     bool  // there are no more
}

// shares are the partitions that a Consumer reads. The program's goroutine and that of the member meet here.
type shares struct {
	mu sync.Mutex
	at map[place]*share

	inHand *share // of the record that the program works on; nil = none
	next   int64  // after that record
}

// hand gives a record to the program, unless its partition has been taken away.
func (h *shares) hand(s *share, next int64) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if s.leaving {
		return false
	}
	h.inHand, h.next = s, next
	return true
}

// finish notes that the program is done with what it has; awaited = somebody waits for that.
func (h *shares) finish() (awaited bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	s := h.inHand
	if s == nil {
		return false
	}
	s.done, h.inHand = h.next, nil
	return s.leaving
}

// begin notes where a partition is read from.
func (h *shares) begin(s *share, first int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	s.done = max(s.done, first)
}

// rewind moves the position back after a recovery, so that no commit skips the new records.
func (h *shares) rewind(s *share, to int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	s.done = min(s.done, to)
}

func (h *shares) ended(s *share) {
	h.mu.Lock()
	defer h.mu.Unlock()
	s.ended = true
}

// progress is what is to be committed, by topic.
func (h *shares) progress() map[uint64][]*multiraftv1.OffsetToCommit {
	h.mu.Lock()
	defer h.mu.Unlock()
	all := map[uint64][]*multiraftv1.OffsetToCommit{}
	for _, s := range h.at { // they are committed together: the order does not matter
		if s.done >= 0 && s.done != s.committed { // lower after a recovery
			all[s.topicID] = append(all[s.topicID], &multiraftv1.OffsetToCommit{TopicId: s.topicID, Partition: s.partition, Offset: s.done})
		}
	}
	return all
}

func (h *shares) stored(offsets []*multiraftv1.OffsetToCommit) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, o := range offsets {
		if s := h.at[place{o.GetTopicId(), o.GetPartition()}]; s != nil {
			s.committed = o.GetOffset()
		}
	}
}

// release lets go of what is to leave, was committed, and is in nobody's hands, and returns what is left.
func (h *shares) release() (reads []*multiraftv1.PartitionsOfTopic) {
	h.mu.Lock()
	defer h.mu.Unlock()
	topics := map[uint64]*multiraftv1.PartitionsOfTopic{}
	for at, s := range h.at { // a set, in any order
		if s.leaving && s != h.inHand && s.done <= s.committed {
			delete(h.at, at)
			continue
		}
		t := topics[s.topicID]
		if t == nil {
			t = &multiraftv1.PartitionsOfTopic{TopicId: s.topicID}
			topics[s.topicID], reads = t, append(reads, t)
		}
		t.Partitions = append(t.Partitions, s.partition)
	}
	return reads
}

// assign stops reading what is not among reads, and adds what is missing, which it returns. free = some can be let go of at once.
func (h *shares) assign(reads []*multiraftv1.PartitionsOfTopic) (missing map[place]*share, free bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	meant := map[place]bool{}
	missing = map[place]*share{}
	for _, t := range reads {
		for _, p := range t.GetPartitions() {
			at := place{t.GetTopicId(), p}
			if meant[at] = true; h.at[at] == nil {
				missing[at] = &share{place: at, topic: t.GetTopic(), done: -1, committed: -1, stop: func() {}}
			}
		}
	}
	for at, s := range h.at { // each by itself, in any order
		if !meant[at] {
			s.leaving = true
			s.stop()
			free = free || s != h.inHand
		}
	}
	maps.Copy(h.at, missing)
	return missing, free
}

// responseBytes is how much a node may send at once for one of the partitions.
func (h *shares) responseBytes() uint32 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return uint32(min(max(feedsBytes/len(h.at), feedBytesMin), feedBytesMax))
}

// drop gives up everything at once. undone = records that the program was done with were not committed, or it works on one.
func (h *shares) drop() (undone bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, s := range h.at { // each by itself, in any order
		undone = undone || s.committed >= 0 && s.done > s.committed || s == h.inHand
		s.leaving = true
		s.stop()
	}
	clear(h.at)
	return undone
}

// atEnd says that no partition has more records.
func (h *shares) atEnd() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, s := range h.at { // whichever has some: the order does not matter
		if !s.ended {
			return false
		}
	}
	return true
}
