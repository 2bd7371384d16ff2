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
	topic       string
	cancelFetch context.CancelFunc // stops the partition's fetch goroutine

	nextOffsetToProcess int64 // offset after the last processed record; -1 if unknown
	committedOffset     int64 // committed offset; -1 if none
	// Set once this member must give up the partition; Next then returns no more of its records.
	isRevoked   bool
	isReadToEnd bool // whether the partition has been read to its end

	// The remaining fields are used only if the Consumer belongs to a Transactor.
	//
	// inTransaction is true if the current transaction must commit this partition's offset.
	inTransaction           bool
	transactionStartOffset  int64 // offset of the first record in the transaction
	transactionCommitOffset int64 // offset that the transaction commits for this partition
	// isRevokedForReread is set if the partition was revoked because a transaction did not commit,
	// not because of a rebalance. This member will read it again from the committed offset.
	isRevokedForReread bool
	// startOffsetCommitDone is not nil while the Consumer waits for the commit of the offset at
	// which it starts reading this partition. The channel is closed once that offset is committed.
	startOffsetCommitDone chan struct{}
}

// consumerAssignment holds the partitions of a Consumer. It is shared by the application's
// goroutine and the consumerGroupMember's goroutines.
type consumerAssignment struct {
	mu         sync.Mutex
	partitions map[topicPartition]*assignedPartition

	// Partition of the record that the application is processing, or nil.
	currentRecordPartition   *assignedPartition
	offsetAfterCurrentRecord int64 // offset after the record being processed

	// With ConsumerConfig.ToEnd, endOfRecords is closed and hasNoMoreRecords is set when there will
	// be no more records. An aborted transaction resets both.
	endOfRecords     chan struct{}
	hasNoMoreRecords bool

	consumerTransactionState
}

func newConsumerAssignment(isTransactional bool) *consumerAssignment {
	return &consumerAssignment{partitions: map[topicPartition]*assignedPartition{}, endOfRecords: make(chan struct{}),
		consumerTransactionState: consumerTransactionState{
			isTransactional: isTransactional,
			resumeOffsets:   map[topicPartition]int64{},
		}}
}

// markRecordInProgress records that the application is processing a record of partition s.
// nextOffset is the offset after that record. markRecordInProgress returns false if the partition
// has been revoked.
func (a *consumerAssignment) markRecordInProgress(s *assignedPartition, nextOffset int64) bool {
	a.mu.Lock()
	defer a.mu.Unlock()

	if s.isRevoked {
		return false
	}
	if a.isTransactional {
		s.joinTransaction(nextOffset - 1)
	}

	a.currentRecordPartition = s
	a.offsetAfterCurrentRecord = nextOffset
	return true
}

// markRecordProcessed notes that the application has finished processing the last record returned
// to it. It reports whether the record's partition has been revoked. If so, a rebalance is waiting
// for this member to give up the partition.
func (a *consumerAssignment) markRecordProcessed() (revoked bool) {
	a.mu.Lock()
	defer a.mu.Unlock()

	s := a.currentRecordPartition
	if s == nil {
		return false
	}

	s.nextOffsetToProcess = a.offsetAfterCurrentRecord
	a.currentRecordPartition = nil
	return s.isRevoked
}

// setStartOffset records the offset at which reading of partition s starts.
func (a *consumerAssignment) setStartOffset(s *assignedPartition, offset int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	s.nextOffsetToProcess = max(s.nextOffsetToProcess, offset)
}

// rewindProcessedOffset lowers s.nextOffsetToProcess to the given offset, after a disaster
// recovery has truncated partition s. Otherwise the next commit would store the old, higher offset,
// and so skip the records written since the recovery.
func (a *consumerAssignment) rewindProcessedOffset(s *assignedPartition, to int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	s.nextOffsetToProcess = min(s.nextOffsetToProcess, to)
}

// markReadToEnd notes that the read of partition s has ended at endOffset. The offsets just before
// endOffset may have no records. They count as processed too, so that they do not show up as
// consumer lag.
func (a *consumerAssignment) markReadToEnd(s *assignedPartition, endOffset int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	s.isReadToEnd = true
	if !s.isRevoked {
		// Skip revoked partitions, because the application may not have received all their records.
		s.nextOffsetToProcess = max(s.nextOffsetToProcess, endOffset)
	}
}

// markGapProcessed counts a gap (a range of offsets without records) of partition s as processed,
// so that the next commit moves past it. gapEnd is the offset after the gap. The application must
// have processed all records before the gap.
func (a *consumerAssignment) markGapProcessed(s *assignedPartition, gapEnd int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !s.isRevoked {
		// Skip revoked partitions, because the application may not have received all their records.
		s.nextOffsetToProcess = max(s.nextOffsetToProcess, gapEnd)
	}
}

// uncommittedOffsets returns the offsets to commit, by topic ID. A Consumer that belongs to a
// Transactor commits its progress in transactions instead. For such a Consumer, the result holds
// only the initial read offsets that were passed to scheduleStartOffsetCommit.
func (a *consumerAssignment) uncommittedOffsets() map[uint64][]*multiraftv1.OffsetToCommit {
	a.mu.Lock()
	defer a.mu.Unlock()

	all := map[uint64][]*multiraftv1.OffsetToCommit{}
	for _, s := range a.partitions { // all offsets are committed, so order does not matter
		if a.isTransactional && s.startOffsetCommitDone == nil {
			continue
		}

		// Compare with != instead of >. After a disaster recovery has truncated the partition, the
		// processed offset can be below the committed offset, and must still be committed.
		if s.startOffsetCommitDone != nil || s.nextOffsetToProcess >= 0 && s.nextOffsetToProcess != s.committedOffset {
			all[s.topicID] = append(all[s.topicID], &multiraftv1.OffsetToCommit{
				TopicId:   s.topicID,
				Partition: s.partition,
				Offset:    s.nextOffsetToProcess,
			})
		}
	}

	return all
}

func (a *consumerAssignment) markCommitted(offsets []*multiraftv1.OffsetToCommit) {
	a.mu.Lock()
	defer a.mu.Unlock()

	for _, o := range offsets {
		if s := a.partitions[topicPartition{o.GetTopicId(), o.GetPartition()}]; s != nil {
			s.committedOffset = o.GetOffset()
			if s.startOffsetCommitDone != nil {
				close(s.startOffsetCommitDone)
				s.startOffsetCommitDone = nil
			}
		}
	}
}

// releaseRevokedPartitions gives up the revoked partitions that the member has finished with: their
// offsets are committed, and the application is not processing one of their records. It returns the
// partitions that the member still owns.
func (a *consumerAssignment) releaseRevokedPartitions() (owned []*multiraftv1.PartitionsOfTopic) {
	a.mu.Lock()
	defer a.mu.Unlock()

	topics := map[uint64]*multiraftv1.PartitionsOfTopic{}
	for key, s := range a.partitions { // the result is a set, so the order does not matter
		if s.isRevoked && s != a.currentRecordPartition && !s.inTransaction &&
			(a.isTransactional || s.nextOffsetToProcess <= s.committedOffset) {
			delete(a.partitions, key)
			continue
		}

		t := topics[s.topicID]
		if t == nil {
			t = &multiraftv1.PartitionsOfTopic{TopicId: s.topicID}
			topics[s.topicID] = t
			owned = append(owned, t)
		}
		t.Partitions = append(t.Partitions, s.partition)
	}

	return owned
}

// applyAssignment applies a new partition assignment from the coordinator. It marks the partitions
// that are no longer assigned as revoked, and returns the newly assigned partitions. canRelease
// reports whether the member can give up a revoked partition now, which it can if the application
// is not processing a record of that partition.
func (a *consumerAssignment) applyAssignment(
	topics []*multiraftv1.PartitionsOfTopic,
) (added map[topicPartition]*assignedPartition, canRelease bool) {
	a.mu.Lock()
	defer a.mu.Unlock()

	assigned := map[topicPartition]bool{}
	added = map[topicPartition]*assignedPartition{}
	for _, t := range topics {
		for _, p := range t.GetPartitions() {
			key := topicPartition{t.GetTopicId(), p}
			assigned[key] = true
			if a.partitions[key] == nil {
				added[key] = &assignedPartition{
					topicPartition:      key,
					topic:               t.GetTopic(),
					nextOffsetToProcess: -1,
					committedOffset:     -1,
					cancelFetch:         func() {},
				}
			}
		}
	}

	for key, s := range a.partitions { // the order of partitions does not matter
		if !assigned[key] {
			s.isRevoked = true
			s.cancelFetch()
			canRelease = canRelease || s != a.currentRecordPartition && !s.inTransaction
		}
	}

	maps.Copy(a.partitions, added)
	return added, canRelease
}

// setInitialOffsets sets the offset at which to start reading each newly assigned partition. That
// is the committed offset or, if there is none, the partition's entry in resumeOffsets.
func (a *consumerAssignment) setInitialOffsets(
	added map[topicPartition]*assignedPartition, committed []*multiraftv1.ConsumerPosition,
) {
	a.mu.Lock()
	defer a.mu.Unlock()

	for key, s := range added { // the order of partitions does not matter
		if offset, ok := a.resumeOffsets[key]; ok {
			s.nextOffsetToProcess = offset
			delete(a.resumeOffsets, key)
		}
	}

	for _, p := range committed {
		if s := added[topicPartition{p.GetTopicId(), p.GetPartition()}]; s != nil {
			s.nextOffsetToProcess = p.GetCommitted()
			s.committedOffset = p.GetCommitted()
		}
	}
}

// setFetchCancelFunc stores stop, the function that stops fetching partition s. An aborted
// transaction may have revoked s in the meantime. In that case setFetchCancelFunc calls stop
// immediately.
func (a *consumerAssignment) setFetchCancelFunc(s *assignedPartition, stop context.CancelFunc) {
	a.mu.Lock()
	defer a.mu.Unlock()
	s.cancelFetch = stop
	if s.isRevoked {
		stop()
	}
}

// fetchBytesPerPartition returns the size limit for one read response. It divides prefetchBytesMax
// equally among the assigned partitions.
func (a *consumerAssignment) fetchBytesPerPartition() uint32 {
	a.mu.Lock()
	defer a.mu.Unlock()
	return uint32(min(max(prefetchBytesMax/len(a.partitions), fetchBytesMin), fetchBytesMax))
}

// dropAllPartitions gives up all partitions immediately. It reports whether any records will be
// redelivered because they were returned to the application but not committed.
func (a *consumerAssignment) dropAllPartitions() (willRedeliver bool) {
	a.mu.Lock()
	defer a.mu.Unlock()

	for _, s := range a.partitions { // the order of partitions does not matter
		willRedeliver = willRedeliver || s.committedOffset >= 0 && s.nextOffsetToProcess > s.committedOffset ||
			s == a.currentRecordPartition
		if s.inTransaction {
			a.hasLostPartitions = true
			a.rewindPartition(s)
		}
		s.isRevoked = true
		s.cancelFetch()
	}

	clear(a.partitions)
	return willRedeliver
}

// allPartitionsReadToEnd reports whether all partitions have been read to their end.
func (a *consumerAssignment) allPartitionsReadToEnd() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, s := range a.partitions { // the order of partitions does not matter
		if !s.isReadToEnd {
			return false
		}
	}
	return true
}

// markEndOfRecords signals that the Consumer will return no more records. It does nothing if a
// partition is about to be read again after an aborted transaction.
func (a *consumerAssignment) markEndOfRecords() {
	a.mu.Lock()
	defer a.mu.Unlock()

	for _, s := range a.partitions { // the order of partitions does not matter
		if s.isRevokedForReread {
			return
		}
	}

	a.hasNoMoreRecords = true
	close(a.endOfRecords)
}

// endOfRecordsState reports whether the Consumer has no more records to return. That happens only
// if ConsumerConfig.ToEnd is set. The returned channel is closed when the Consumer runs out of
// records.
func (a *consumerAssignment) endOfRecordsState() (endOfRecords <-chan struct{}, isAtEnd bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.endOfRecords, a.hasNoMoreRecords
}
