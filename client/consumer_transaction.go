package client

import (
	"context"
	"fmt"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// This file holds the code for a Consumer that belongs to a Transactor.
//
// Transactions commit the offsets of such a Consumer. The only offset that it commits by itself is
// the one at which it starts reading a partition that has no committed offset.
//
// A partition joins the transaction when the Consumer returns one of its records. The Consumer
// keeps the partition until that transaction has ended.
//
// If the transaction does not commit, the Consumer must go back to the committed offsets. To do so,
// it gives up the partition and gets it again with the next heartbeat. That also works if the
// transaction's outcome is unknown, because the coordinator withholds a partition while a
// transaction may still change its committed offset.

// consumerTransactionState holds the extra assignment state of a Consumer that belongs to a
// Transactor.
type consumerTransactionState struct {
	isTransactional bool
	// A copy of groupMember.memberEpoch that the Transactor's goroutine can read under
	// assignment.mu.
	memberEpoch int32
	// hasLostPartitions is set if this member has lost a partition whose records are part of the
	// current transaction. The transaction must then abort.
	hasLostPartitions bool
	// resumeOffsets holds the offset at which to read a partition again after an aborted
	// transaction. It is used only for partitions without a committed offset, where starting again
	// at ConsumerConfig.From could skip records.
	resumeOffsets map[topicPartition]int64
}

// joinTransaction makes s part of the transaction, starting at offset, unless it already is.
func (s *assignedPartition) joinTransaction(offset int64) {
	if !s.inTransaction {
		s.inTransaction, s.transactionStartOffset = true, offset
	}
}

// commitStartOffset commits, outside any transaction, the offset at which this member starts
// reading s. It does nothing if s already has a committed offset.
//
// The commit matters if no transaction ever commits. The partition's next owner would then start at
// ConsumerConfig.From, such as the current end, and skip the records that this member has returned.
func (m *groupMember) commitStartOffset(ctx context.Context, s *assignedPartition) error {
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
		return fmt.Errorf("commit the start offset: no coordinator has confirmed it within %v: %w", m.cfg.RetryTimeout, ErrUnreachable)
	case <-ctx.Done():
		return ctx.Err()
	}
}

// scheduleStartOffsetCommit adds the offset at which reading of s starts to the next offset commit.
// It returns a channel that is closed after that commit, or nil if s already has a committed
// offset.
func (a *assignment) scheduleStartOffsetCommit(s *assignedPartition) <-chan struct{} {
	a.mu.Lock()
	defer a.mu.Unlock()
	if s.committedOffset < 0 {
		s.startOffsetCommitted = make(chan struct{})
	}
	return s.startOffsetCommitted
}

func (a *assignment) setMemberEpoch(epoch int32) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.memberEpoch = epoch
}

// offsetsForTransaction marks the current record as processed, and returns the offsets that the
// transaction must commit. memberEpoch is an epoch in which this member owned their partitions. ok
// is false if the member has lost one of the transaction's partitions, so the transaction must
// abort.
func (a *assignment) offsetsForTransaction() (offsets []*multiraftv1.OffsetToCommit, memberEpoch int32, ok bool) {
	a.markRecordProcessed()
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, s := range a.partitions { // all offsets are committed, so order does not matter
		// Also commit an offset that has changed although no record was returned, such as the
		// offset at which reading started.
		if !s.revoked && s.offsetAfterLastProcessed >= 0 && s.offsetAfterLastProcessed != s.committedOffset {
			s.joinTransaction(s.offsetAfterLastProcessed)
		}
		if s.inTransaction {
			s.transactionCommitOffset = s.offsetAfterLastProcessed
			offsets = append(offsets, &multiraftv1.OffsetToCommit{TopicId: s.topicID, Partition: s.partition, Offset: s.transactionCommitOffset})
		}
	}
	return offsets, a.memberEpoch, !a.hasLostPartitions
}

// endTransaction updates the Consumer after a transaction has ended. If committed is false, the
// transaction was aborted or its outcome is unknown, and the Consumer goes back to its committed
// offsets.
func (m *groupMember) endTransaction(committed bool) {
	if m.assignment.endTransaction(committed) {
		m.requestHeartbeat()
	}
}

// endTransaction updates the partitions of a transaction that has ended. It advances their
// committed offsets if the transaction committed, and rewinds them otherwise. canRelease reports
// whether a revoked partition can now be given up.
func (a *assignment) endTransaction(committed bool) (canRelease bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.processingPartition, a.hasLostPartitions = nil, false
	for _, s := range a.partitions { // the order of partitions does not matter
		if !s.inTransaction {
			continue
		}
		if s.inTransaction = false; committed {
			s.committedOffset = s.transactionCommitOffset
		} else {
			a.rewindPartition(s)
		}
		canRelease = canRelease || s.revoked
	}
	return canRelease
}

// rewindPartition makes the Consumer read s again after a transaction did not commit. It stops the
// fetch and marks s as revoked, so that the next heartbeat assigns s again. The caller must hold
// a.mu.
func (a *assignment) rewindPartition(s *assignedPartition) {
	if s.committedOffset < 0 {
		a.resumeOffsets[s.topicPartition] = s.transactionStartOffset
	}
	s.revoked, s.isRewound = true, true
	s.stopFetch()
	if a.isAtEnd {
		a.isAtEnd, a.endOfRecords = false, make(chan struct{})
	}
}
