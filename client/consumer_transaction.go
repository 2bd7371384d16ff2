package client

import (
	"context"
	"fmt"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// This file holds the part of a Consumer that serves a Transactor.
//
// Such a Consumer commits only start offsets itself. A partition joins the transaction when the
// Consumer returns one of its records, and is kept until that transaction has ended. To go back to
// the committed offsets, the Consumer gives up the partition and gets it again with the next
// heartbeat. That is also correct if the outcome is unknown, because the coordinator withholds a
// partition while a transaction may change its offset.

// transactionalAssignment is the state of an assignment that is used only with a Transactor.
type transactionalAssignment struct {
	isTransactional bool
	memberEpoch     int32 // a copy of groupMember.memberEpoch for the Transactor's goroutine
	// hasLostPartitions is set if a partition of the transaction was taken from this member.
	hasLostPartitions bool
	// resumeOffsets holds where to read a partition again that has no committed offset.
	// ConsumerConfig.From could skip records.
	resumeOffsets map[topicPartition]int64
}

// joinTransaction makes s part of the transaction, starting at offset, unless it already is.
func (s *assignedPartition) joinTransaction(offset int64) {
	if !s.inTransaction {
		s.inTransaction, s.transactionStartOffset = true, offset
	}
}

// commitStartOffset commits the start offset of s outside a transaction, unless s has a committed
// offset. Otherwise, if no transaction commits, the partition's next owner would resolve
// ConsumerConfig.From again and skip the records that this member has returned.
func (m *groupMember) commitStartOffset(ctx context.Context, s *assignedPartition) error {
	committed := m.assignment.scheduleStartCommit(s)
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

// scheduleStartCommit adds the start offset of s to the next commit, and returns a channel that this
// commit closes. It returns nil if s has a committed offset.
func (a *assignment) scheduleStartCommit(s *assignedPartition) <-chan struct{} {
	a.mu.Lock()
	defer a.mu.Unlock()
	if s.committedOffset < 0 {
		s.startCommitted = make(chan struct{})
	}
	return s.startCommitted
}

func (a *assignment) setMemberEpoch(epoch int32) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.memberEpoch = epoch
}

// offsetsForTransaction marks the current record as processed, and returns the offsets to commit
// together with a member epoch in which they were owned. ok is false if the transaction must abort.
func (a *assignment) offsetsForTransaction() (offsets []*multiraftv1.OffsetToCommit, memberEpoch int32, ok bool) {
	a.markRecordProcessed()
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, s := range a.partitions { // all offsets are committed, so order does not matter
		// Also commit a position that has moved without a record, such as the start offset.
		if !s.revoked && s.offsetAfterLastProcessed >= 0 && s.offsetAfterLastProcessed != s.committedOffset {
			s.joinTransaction(s.offsetAfterLastProcessed)
		}
		if s.inTransaction {
			s.offsetInTransaction = s.offsetAfterLastProcessed
			offsets = append(offsets, &multiraftv1.OffsetToCommit{TopicId: s.topicID, Partition: s.partition, Offset: s.offsetInTransaction})
		}
	}
	return offsets, a.memberEpoch, !a.hasLostPartitions
}

// endTransaction records the result of a transaction. Unless it is known to have committed, the
// Consumer goes back to its committed offsets.
func (m *groupMember) endTransaction(committed bool) {
	if m.assignment.endTransaction(committed) {
		m.requestHeartbeat()
	}
}

// endTransaction reports whether a partition can now be given up.
func (a *assignment) endTransaction(committed bool) (canRelease bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.processingPartition, a.hasLostPartitions = nil, false
	for _, s := range a.partitions { // the order of partitions does not matter
		if !s.inTransaction {
			continue
		}
		if s.inTransaction = false; committed {
			s.committedOffset = s.offsetInTransaction
		} else {
			a.rewind(s)
		}
		canRelease = canRelease || s.revoked
	}
	return canRelease
}

// rewind stops reading s, so that the next heartbeat assigns it again. The caller must hold a.mu.
func (a *assignment) rewind(s *assignedPartition) {
	if s.committedOffset < 0 {
		a.resumeOffsets[s.topicPartition] = s.transactionStartOffset
	}
	s.revoked, s.isRewound = true, true
	s.stopFetch()
	if a.isAtEnd {
		a.isAtEnd, a.endOfRecords = false, make(chan struct{})
	}
}
