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
	topic     string
	stopFetch context.CancelFunc // stops the partition's fetch goroutine

	processedOffset int64 // offset after the last processed record; -1 if unknown
	committedOffset int64 // committed offset; -1 if none
	revoked         bool  // whether the partition is being reassigned; stops its records
	readToEnd       bool  // whether the partition has been read to its end
}

// assignment holds the partitions of a Consumer. It is shared by the application's goroutine and
// the groupMember's goroutines.
type assignment struct {
	mu         sync.Mutex
	partitions map[topicPartition]*assignedPartition

	processingPartition *assignedPartition // partition of the record being processed; nil if none
	offsetAfterRecord   int64              // offset after the record being processed
}

// startRecord marks a record of partition s as being processed; next is the offset after that
// record. It returns false if the partition has been revoked.
func (a *assignment) startRecord(s *assignedPartition, next int64) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if s.revoked {
		return false
	}
	a.processingPartition, a.offsetAfterRecord = s, next
	return true
}

// finishRecord marks the current record as processed. awaited reports whether a rebalance is
// waiting for its partition.
func (a *assignment) finishRecord() (awaited bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	s := a.processingPartition
	if s == nil {
		return false
	}
	s.processedOffset, a.processingPartition = a.offsetAfterRecord, nil
	return s.revoked
}

// setStartOffset records the offset at which reading of partition s starts.
func (a *assignment) setStartOffset(s *assignedPartition, first int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	s.processedOffset = max(s.processedOffset, first)
}

// rewind lowers the processed offset of partition s after a disaster recovery has truncated the
// partition. Otherwise the next commit would skip the records written since the recovery.
func (a *assignment) rewind(s *assignedPartition, to int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	s.processedOffset = min(s.processedOffset, to)
}

func (a *assignment) markReadToEnd(s *assignedPartition) {
	a.mu.Lock()
	defer a.mu.Unlock()
	s.readToEnd = true
}

// uncommittedOffsets returns the offsets to commit, by topic ID.
func (a *assignment) uncommittedOffsets() map[uint64][]*multiraftv1.OffsetToCommit {
	a.mu.Lock()
	defer a.mu.Unlock()
	all := map[uint64][]*multiraftv1.OffsetToCommit{}
	for _, s := range a.partitions { // all offsets are committed, so order does not matter
		// Compare with !=, because a disaster recovery can move the processed offset below the
		// committed offset.
		if s.processedOffset >= 0 && s.processedOffset != s.committedOffset {
			all[s.topicID] = append(all[s.topicID], &multiraftv1.OffsetToCommit{TopicId: s.topicID, Partition: s.partition, Offset: s.processedOffset})
		}
	}
	return all
}

func (a *assignment) markCommitted(offsets []*multiraftv1.OffsetToCommit) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, o := range offsets {
		if s := a.partitions[topicPartition{o.GetTopicId(), o.GetPartition()}]; s != nil {
			s.committedOffset = o.GetOffset()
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
		if s.revoked && s != a.processingPartition && s.processedOffset <= s.committedOffset {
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

// assign applies a new assignment, given in reads. It revokes the partitions that are no longer
// assigned, and adds and returns the newly assigned ones. free reports whether any revoked
// partition can be released immediately.
func (a *assignment) assign(reads []*multiraftv1.PartitionsOfTopic) (missing map[topicPartition]*assignedPartition, free bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	assigned := map[topicPartition]bool{}
	missing = map[topicPartition]*assignedPartition{}
	for _, t := range reads {
		for _, p := range t.GetPartitions() {
			key := topicPartition{t.GetTopicId(), p}
			if assigned[key] = true; a.partitions[key] == nil {
				missing[key] = &assignedPartition{topicPartition: key, topic: t.GetTopic(), processedOffset: -1, committedOffset: -1, stopFetch: func() {}}
			}
		}
	}
	for key, s := range a.partitions { // the order of partitions does not matter
		if !assigned[key] {
			s.revoked = true
			s.stopFetch()
			free = free || s != a.processingPartition
		}
	}
	maps.Copy(a.partitions, missing)
	return missing, free
}

// responseBytes returns the size limit for one read response, which is an equal share of
// prefetchBytesMax for each assigned partition.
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
		undone = undone || s.committedOffset >= 0 && s.processedOffset > s.committedOffset || s == a.processingPartition
		s.revoked = true
		s.stopFetch()
	}
	clear(a.partitions)
	return undone
}

// allReadToEnd reports whether all partitions have been read to their end.
func (a *assignment) allReadToEnd() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, s := range a.partitions { // the order of partitions does not matter
		if !s.readToEnd {
			return false
		}
	}
	return true
}
