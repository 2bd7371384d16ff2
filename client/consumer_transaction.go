package client

import (
	"context"
	"fmt"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// This file holds the code for a Consumer that belongs to a Transactor.
//
// Such a Consumer commits its offsets in transactions. There is one exception: if a partition has
// no committed offset, the Consumer directly commits the offset at which it starts reading.
//
// A partition joins the current transaction when the Consumer returns one of its records. The
// Consumer keeps the partition until that transaction has ended.
//
// If the transaction does not commit, the Consumer must go back to the committed offsets. To do so,
// it gives up the partition and is assigned it again with the next heartbeat. That also works if
// the transaction's outcome is unknown: the coordinator does not assign a partition while a
// transaction may still change the partition's committed offset.

// consumerTransactionState holds the extra assignment state of a Consumer that belongs to a
// Transactor.
type consumerTransactionState struct {
	isTransactional bool
	// A copy of consumerGroupMember.memberEpoch that the Transactor's goroutine can read under
	// assignment.mu.
	memberEpoch int32
	// hasLostPartitions is set if this member has lost a partition whose records are part of the
	// current transaction. The transaction must then abort.
	hasLostPartitions bool
	// resumeOffsets holds, for partitions without a committed offset, the offset at which to read
	// again after an aborted transaction. Starting again at ConsumerConfig.From, such as End, could
	// skip records.
	resumeOffsets map[topicPartition]int64
}

// joinTransaction adds partition s to the current transaction, and notes offset as the first offset
// of s in that transaction. It does nothing if s is already in the transaction.
func (s *assignedPartition) joinTransaction(offset int64) {
	if !s.inTransaction {
		s.inTransaction = true
		s.transactionStartOffset = offset
	}
}

// commitStartOffset commits, outside any transaction, the offset at which this member starts
// reading partition s. It does nothing if s already has a committed offset.
//
// Without this commit, records could be lost if all of this member's transactions abort. The
// partition's next owner would find no committed offset and start at ConsumerConfig.From. If that
// is End, it would skip the records from the aborted transactions.
func (m *consumerGroupMember) commitStartOffset(ctx context.Context, s *assignedPartition) error {
	committed := m.assignment.scheduleStartOffsetCommit(s)
	if committed == nil {
		return nil
	}

	m.requestHeartbeat()
	var timeout <-chan time.Time
	if m.cfg.RetryTimeout > 0 {
		timeout = time.After(m.cfg.RetryTimeout)
	}

	select {
	case <-committed:
		return nil
	case <-timeout:
		return fmt.Errorf("commit the start offset: no coordinator has confirmed it within %v: %w",
			m.cfg.RetryTimeout, ErrUnreachable)
	case <-ctx.Done():
		return ctx.Err()
	}
}

// scheduleStartOffsetCommit makes the next offset commit include the offset at which the Consumer
// starts reading partition s. It returns a channel that is closed after that commit, or nil if s
// already has a committed offset.
func (a *consumerAssignment) scheduleStartOffsetCommit(s *assignedPartition) <-chan struct{} {
	a.mu.Lock()
	defer a.mu.Unlock()
	if s.committedOffset < 0 {
		s.startOffsetCommitDone = make(chan struct{})
	}
	return s.startOffsetCommitDone
}

func (a *consumerAssignment) setMemberEpoch(epoch int32) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.memberEpoch = epoch
}

// offsetsForTransaction marks the current record as processed, and returns the offsets that the
// transaction must commit. memberEpoch is an epoch in which this member owned the partitions of
// those offsets. ok is false if the member has lost a partition that is part of the transaction.
// The transaction must then abort.
func (a *consumerAssignment) offsetsForTransaction() (
	offsets []*multiraftv1.OffsetToCommit, memberEpoch int32, ok bool,
) {
	a.markRecordProcessed()
	a.mu.Lock()
	defer a.mu.Unlock()

	for _, s := range a.partitions { // all offsets are committed, so order does not matter
		// Add s to the transaction if its offset differs from the committed one, even if s has
		// returned no record. For example, the offset at which reading started may be uncommitted.
		if !s.isRevoked && s.nextOffsetToProcess >= 0 && s.nextOffsetToProcess != s.committedOffset {
			s.joinTransaction(s.nextOffsetToProcess)
		}

		if s.inTransaction {
			s.transactionCommitOffset = s.nextOffsetToProcess
			offsets = append(offsets, &multiraftv1.OffsetToCommit{
				TopicId:   s.topicID,
				Partition: s.partition,
				Offset:    s.transactionCommitOffset,
			})
		}
	}

	return offsets, a.memberEpoch, !a.hasLostPartitions
}

// endTransaction updates the Consumer after a transaction has ended. If committed is false, the
// transaction was aborted or its outcome is unknown, and the Consumer goes back to its committed
// offsets.
func (m *consumerGroupMember) endTransaction(committed bool) {
	if m.assignment.endTransaction(committed) {
		m.requestHeartbeat()
	}
}

// endTransaction updates the partitions that were part of a transaction that has ended. If the
// transaction committed, it advances their committed offsets. Otherwise it makes the Consumer read
// their records again. canRelease reports whether a revoked partition can now be given up.
func (a *consumerAssignment) endTransaction(committed bool) (canRelease bool) {
	a.mu.Lock()
	defer a.mu.Unlock()

	a.currentRecordPartition = nil
	a.hasLostPartitions = false
	for _, s := range a.partitions { // the order of partitions does not matter
		if !s.inTransaction {
			continue
		}

		s.inTransaction = false
		if committed {
			s.committedOffset = s.transactionCommitOffset
		} else {
			a.rewindPartition(s)
		}
		canRelease = canRelease || s.isRevoked
	}

	return canRelease
}

// rewindPartition makes the Consumer read the records of partition s again, after a transaction has
// failed to commit. It stops fetching s and marks s as revoked. The member then gives s up, and is
// assigned s again with the next heartbeat. The caller must hold a.mu.
func (a *consumerAssignment) rewindPartition(s *assignedPartition) {
	if s.committedOffset < 0 {
		a.resumeOffsets[s.topicPartition] = s.transactionStartOffset
	}

	s.isRevoked = true
	s.isRevokedForReread = true
	s.cancelFetch()
	if a.hasNoMoreRecords {
		a.hasNoMoreRecords = false
		a.endOfRecords = make(chan struct{})
	}
}
