package client

import (
	"context"
	"maps"
	"sync"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// topicPartition identifies a partition. It uses the topic ID, so that a re-created topic with the
// same name is distinct.
type topicPartition struct {
	topicID   uint64
	partition uint32
}

// assignedPartition is the state of a partition that is assigned to a Consumer.
type assignedPartition struct {
	topicPartition
	topic string
	stop  context.CancelFunc // stops the partition's fetch goroutine

	processed int64 // offset after the last processed record; -1 if unknown
	committed int64 // committed offset; -1 if none
	revoked   bool  // moving to another member; return no more of its records
	ended     bool  // whether the partition has been read to its end
}

// assignment holds the partitions of a Consumer. It is shared by the application's goroutine and
// the groupMember's goroutines.
type assignment struct {
	mu         sync.Mutex
	partitions map[topicPartition]*assignedPartition

	current *assignedPartition // partition of the record being processed; nil if none
	next    int64              // offset after the record being processed
}

// startRecord marks a record of s as being processed. It returns false if s has been revoked.
func (a *assignment) startRecord(s *assignedPartition, next int64) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if s.revoked {
		return false
	}
	a.current, a.next = s, next
	return true
}

// finishRecord marks the current record as processed. awaited reports whether a rebalance is
// waiting for its partition.
func (a *assignment) finishRecord() (awaited bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	s := a.current
	if s == nil {
		return false
	}
	s.processed, a.current = a.next, nil
	return s.revoked
}

// setStart records the offset at which reading of s starts.
func (a *assignment) setStart(s *assignedPartition, first int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	s.processed = max(s.processed, first)
}

// rewind moves the position back after a disaster recovery, so that no commit skips the new
// records.
func (a *assignment) rewind(s *assignedPartition, to int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	s.processed = min(s.processed, to)
}

func (a *assignment) markEnded(s *assignedPartition) {
	a.mu.Lock()
	defer a.mu.Unlock()
	s.ended = true
}

// uncommitted returns the offsets to commit, by topic ID.
func (a *assignment) uncommitted() map[uint64][]*multiraftv1.OffsetToCommit {
	a.mu.Lock()
	defer a.mu.Unlock()
	all := map[uint64][]*multiraftv1.OffsetToCommit{}
	for _, s := range a.partitions { // they are committed together, so the order does not matter
		// Processed can be lower after a disaster recovery.
		if s.processed >= 0 && s.processed != s.committed {
			all[s.topicID] = append(all[s.topicID], &multiraftv1.OffsetToCommit{TopicId: s.topicID, Partition: s.partition, Offset: s.processed})
		}
	}
	return all
}

func (a *assignment) markCommitted(offsets []*multiraftv1.OffsetToCommit) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, o := range offsets {
		if s := a.partitions[topicPartition{o.GetTopicId(), o.GetPartition()}]; s != nil {
			s.committed = o.GetOffset()
		}
	}
}

// releaseRevoked drops the revoked partitions that are fully committed and have no record being
// processed. It returns the partitions that the member still owns.
func (a *assignment) releaseRevoked() (reads []*multiraftv1.PartitionsOfTopic) {
	a.mu.Lock()
	defer a.mu.Unlock()
	topics := map[uint64]*multiraftv1.PartitionsOfTopic{}
	for key, s := range a.partitions { // the result is a set, so the order does not matter
		if s.revoked && s != a.current && s.processed <= s.committed {
			delete(a.partitions, key)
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

// assign revokes the partitions that are not in reads, and adds and returns the new ones. free
// reports whether any revoked partition can be released immediately.
func (a *assignment) assign(reads []*multiraftv1.PartitionsOfTopic) (missing map[topicPartition]*assignedPartition, free bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	assigned := map[topicPartition]bool{}
	missing = map[topicPartition]*assignedPartition{}
	for _, t := range reads {
		for _, p := range t.GetPartitions() {
			key := topicPartition{t.GetTopicId(), p}
			if assigned[key] = true; a.partitions[key] == nil {
				missing[key] = &assignedPartition{topicPartition: key, topic: t.GetTopic(), processed: -1, committed: -1, stop: func() {}}
			}
		}
	}
	for key, s := range a.partitions { // the order of partitions does not matter
		if !assigned[key] {
			s.revoked = true
			s.stop()
			free = free || s != a.current
		}
	}
	maps.Copy(a.partitions, missing)
	return missing, free
}

// responseBytes returns the response size limit for one partition.
func (a *assignment) responseBytes() uint32 {
	a.mu.Lock()
	defer a.mu.Unlock()
	return uint32(min(max(prefetchBytesMax/len(a.partitions), fetchBytesMin), fetchBytesMax))
}

// dropAll drops all partitions immediately. undone reports whether records will be redelivered,
// because they were processed but not committed or are still being processed.
func (a *assignment) dropAll() (undone bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, s := range a.partitions { // the order of partitions does not matter
		undone = undone || s.committed >= 0 && s.processed > s.committed || s == a.current
		s.revoked = true
		s.stop()
	}
	clear(a.partitions)
	return undone
}

// atEnd reports whether all partitions have been read to their end.
func (a *assignment) atEnd() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, s := range a.partitions { // the order of partitions does not matter
		if !s.ended {
			return false
		}
	}
	return true
}
