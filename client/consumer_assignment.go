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

	offsetAfterLastProcessed int64 // offset after the last processed record; -1 if unknown
	committedOffset          int64 // committed offset; -1 if none
	// Set once this member must give up the partition; Next then returns no more of its records.
	revoked   bool
	readToEnd bool // whether the partition has been read to its end

	// These fields are used only with a Transactor.
	// Whether the current transaction must commit this partition's offset.
	inTransaction           bool
	transactionStartOffset  int64 // offset of the first record in the transaction
	transactionCommitOffset int64 // offset that the transaction commits for this partition
	// Set when the partition is revoked only so that this member can read it again from the
	// committed offset.
	isRewound bool
	// startOffsetCommitted is not nil while the Consumer waits to commit the offset at which it
	// starts reading this partition. It is closed once that offset is committed.
	startOffsetCommitted chan struct{}
}

// assignment holds the partitions of a Consumer. It is shared by the application's goroutine and
// the groupMember's goroutines.
type assignment struct {
	mu         sync.Mutex
	partitions map[topicPartition]*assignedPartition

	processingPartition      *assignedPartition // nil if no record is being processed
	offsetAfterCurrentRecord int64              // offset after the record being processed

	// With ConsumerConfig.ToEnd, endOfRecords is closed and isAtEnd is set when there will be no more
	// records. An aborted transaction resets both.
	endOfRecords chan struct{}
	isAtEnd      bool

	consumerTransactionState
}

func newAssignment(isTransactional bool) *assignment {
	return &assignment{partitions: map[topicPartition]*assignedPartition{}, endOfRecords: make(chan struct{}),
		consumerTransactionState: consumerTransactionState{isTransactional: isTransactional, resumeOffsets: map[topicPartition]int64{}}}
}

// markRecordInProgress records that the application is processing a record of partition s.
// nextOffset is the offset after that record. markRecordInProgress returns false if the partition
// has been revoked.
func (a *assignment) markRecordInProgress(s *assignedPartition, nextOffset int64) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if s.revoked {
		return false
	}
	if a.isTransactional {
		s.joinTransaction(nextOffset - 1)
	}
	a.processingPartition, a.offsetAfterCurrentRecord = s, nextOffset
	return true
}

// markRecordProcessed marks the current record as processed. It reports whether the record's
// partition has been revoked, in which case a rebalance is waiting for the partition.
func (a *assignment) markRecordProcessed() (revoked bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	s := a.processingPartition
	if s == nil {
		return false
	}
	s.offsetAfterLastProcessed, a.processingPartition = a.offsetAfterCurrentRecord, nil
	return s.revoked
}

// setStartOffset records the offset at which reading of partition s starts.
func (a *assignment) setStartOffset(s *assignedPartition, offset int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	s.offsetAfterLastProcessed = max(s.offsetAfterLastProcessed, offset)
}

// rewindProcessedOffset lowers the processed offset of partition s after a disaster recovery has
// truncated the partition. Otherwise the next commit would skip the records written since the
// recovery.
func (a *assignment) rewindProcessedOffset(s *assignedPartition, to int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	s.offsetAfterLastProcessed = min(s.offsetAfterLastProcessed, to)
}

// markReadToEnd records that the read of partition s has ended at endOffset. Any offsets without
// records just before endOffset count as processed, so that they are not reported as consumer lag.
func (a *assignment) markReadToEnd(s *assignedPartition, endOffset int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	s.readToEnd = true
	if !s.revoked {
		// Do not advance a revoked partition, because the application may not have received all its
		// records.
		s.offsetAfterLastProcessed = max(s.offsetAfterLastProcessed, endOffset)
	}
}

// markGapProcessed moves the processed offset of partition s past a range of offsets without
// records, to gapEnd. The application must have processed all records before that range.
func (a *assignment) markGapProcessed(s *assignedPartition, gapEnd int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !s.revoked {
		// Do not advance a revoked partition, because the application may not have received all its
		// records.
		s.offsetAfterLastProcessed = max(s.offsetAfterLastProcessed, gapEnd)
	}
}

// uncommittedOffsets returns the offsets to commit, by topic ID. If the Consumer belongs to a
// Transactor, transactions commit its progress, so the result holds only the offsets that
// scheduleStartOffsetCommit has scheduled.
func (a *assignment) uncommittedOffsets() map[uint64][]*multiraftv1.OffsetToCommit {
	a.mu.Lock()
	defer a.mu.Unlock()
	all := map[uint64][]*multiraftv1.OffsetToCommit{}
	for _, s := range a.partitions { // all offsets are committed, so order does not matter
		if a.isTransactional && s.startOffsetCommitted == nil {
			continue
		}
		// The processed offset can also be below the committed offset, after a disaster recovery
		// has truncated the partition. It must be committed in that case too.
		if s.startOffsetCommitted != nil || s.offsetAfterLastProcessed >= 0 && s.offsetAfterLastProcessed != s.committedOffset {
			all[s.topicID] = append(all[s.topicID], &multiraftv1.OffsetToCommit{TopicId: s.topicID, Partition: s.partition, Offset: s.offsetAfterLastProcessed})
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
			if s.startOffsetCommitted != nil {
				close(s.startOffsetCommitted)
				s.startOffsetCommitted = nil
			}
		}
	}
}

// releaseRevokedPartitions gives up each revoked partition whose offset is committed and that has
// no record being processed. It returns the partitions that the member still owns.
func (a *assignment) releaseRevokedPartitions() (owned []*multiraftv1.PartitionsOfTopic) {
	a.mu.Lock()
	defer a.mu.Unlock()
	topics := map[uint64]*multiraftv1.PartitionsOfTopic{}
	for key, s := range a.partitions { // the result is a set, so the order does not matter
		if s.revoked && s != a.processingPartition && !s.inTransaction && (a.isTransactional || s.offsetAfterLastProcessed <= s.committedOffset) {
			delete(a.partitions, key)
			continue
		}
		t := topics[s.topicID]
		if t == nil {
			t = &multiraftv1.PartitionsOfTopic{TopicId: s.topicID}
			topics[s.topicID], owned = t, append(owned, t)
		}
		t.Partitions = append(t.Partitions, s.partition)
	}
	return owned
}

// applyAssignment applies a new assignment from the coordinator. It marks the partitions that are
// no longer assigned as revoked, and returns the newly assigned ones. canRelease reports whether a
// revoked partition can be given up now, because none of its records is being processed.
func (a *assignment) applyAssignment(topics []*multiraftv1.PartitionsOfTopic) (added map[topicPartition]*assignedPartition, canRelease bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	assigned := map[topicPartition]bool{}
	added = map[topicPartition]*assignedPartition{}
	for _, t := range topics {
		for _, p := range t.GetPartitions() {
			key := topicPartition{t.GetTopicId(), p}
			if assigned[key] = true; a.partitions[key] == nil {
				added[key] = &assignedPartition{topicPartition: key, topic: t.GetTopic(), offsetAfterLastProcessed: -1, committedOffset: -1, stopFetch: func() {}}
			}
		}
	}
	for key, s := range a.partitions { // the order of partitions does not matter
		if !assigned[key] {
			s.revoked = true
			s.stopFetch()
			canRelease = canRelease || s != a.processingPartition && !s.inTransaction
		}
	}
	maps.Copy(a.partitions, added)
	return added, canRelease
}

// setInitialOffsets sets where to start reading the added partitions.
func (a *assignment) setInitialOffsets(added map[topicPartition]*assignedPartition, committed []*multiraftv1.ConsumerPosition) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for key, s := range added { // the order of partitions does not matter
		if offset, ok := a.resumeOffsets[key]; ok {
			s.offsetAfterLastProcessed = offset
			delete(a.resumeOffsets, key)
		}
	}
	for _, p := range committed {
		if s := added[topicPartition{p.GetTopicId(), p.GetPartition()}]; s != nil {
			s.offsetAfterLastProcessed, s.committedOffset = p.GetCommitted(), p.GetCommitted()
		}
	}
}

// setStopFetch stores stop, the function that stops fetching s. It calls stop immediately if s has
// already been revoked because a transaction was aborted.
func (a *assignment) setStopFetch(s *assignedPartition, stop context.CancelFunc) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if s.stopFetch = stop; s.revoked {
		stop()
	}
}

// fetchBytesPerPartition returns the size limit for one read response. It divides prefetchBytesMax
// equally among the assigned partitions.
func (a *assignment) fetchBytesPerPartition() uint32 {
	a.mu.Lock()
	defer a.mu.Unlock()
	return uint32(min(max(prefetchBytesMax/len(a.partitions), fetchBytesMin), fetchBytesMax))
}

// dropAllPartitions gives up all partitions immediately. It reports whether any records will be
// redelivered because they were returned to the application but not committed.
func (a *assignment) dropAllPartitions() (willRedeliver bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, s := range a.partitions { // the order of partitions does not matter
		willRedeliver = willRedeliver || s.committedOffset >= 0 && s.offsetAfterLastProcessed > s.committedOffset || s == a.processingPartition
		if s.inTransaction {
			a.hasLostPartitions = true
			a.rewindPartition(s)
		}
		s.revoked = true
		s.stopFetch()
	}
	clear(a.partitions)
	return willRedeliver
}

// allPartitionsReadToEnd reports whether all partitions have been read to their end.
func (a *assignment) allPartitionsReadToEnd() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, s := range a.partitions { // the order of partitions does not matter
		if !s.readToEnd {
			return false
		}
	}
	return true
}

// markEndOfRecords signals that the Consumer will return no more records. It does nothing if a
// partition is about to be read again after an aborted transaction.
func (a *assignment) markEndOfRecords() {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, s := range a.partitions { // the order of partitions does not matter
		if s.isRewound {
			return
		}
	}
	a.isAtEnd = true
	close(a.endOfRecords)
}

// endOfRecordsState reports whether the Consumer has run out of records, which happens only with
// ConsumerConfig.ToEnd. It also returns the channel that is closed at that moment.
func (a *assignment) endOfRecordsState() (endOfRecords <-chan struct{}, isAtEnd bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.endOfRecords, a.isAtEnd
}
