package main

import (
	"fmt"
	"slices"
	"sync"
	"time"
)

// consumerReadChecker checks that a consumer group does not skip records or reread committed ones.
// Its input is the events that the member processes print. When a member is assigned a partition,
// it must start at or after the committed offset, and then read without gaps.
type consumerReadChecker struct {
	mu                      sync.Mutex
	partitions              []partitionReadState
	lastReadAt              time.Time     // time of the latest read by any member
	longestGapBetweenReads  time.Duration // longest time without any read
	longestPartitionReadGap time.Duration // longest time without a read of one partition
	recordsRead             int64
	violations              []error
}

type partitionReadState struct {
	committedOffset  int64 // highest offset commit that the coordinator acknowledged
	readUpToOffset   int64 // all earlier offsets have been read
	lastReadAt       time.Time
	progressByMember map[int]*assignmentProgress
}

// assignmentProgress tracks one consumer's reads of a partition since the partition was assigned to
// that consumer. nextOffset is the offset that the consumer must read next, or -1 before its first
// read.
type assignmentProgress struct{ committedOffsetWhenAssigned, nextOffset int64 }

func newConsumerReadChecker(partitions int) *consumerReadChecker {
	r := &consumerReadChecker{partitions: make([]partitionReadState, partitions)}
	for i := range r.partitions {
		r.partitions[i].progressByMember = map[int]*assignmentProgress{}
	}
	return r
}

// handleMemberOutputLine processes one line of a member's output.
func (r *consumerReadChecker) handleMemberOutputLine(member int, line string) {
	r.mu.Lock()
	defer r.mu.Unlock()

	var what string
	var p int
	var a, b int64
	if n, _ := fmt.Sscan(line, &what, &p, &a, &b); n < 2 || p < 0 || p >= len(r.partitions) {
		r.fail("member %d printed the malformed line %q", member, line)
		return
	}

	part := &r.partitions[p]
	switch what {
	case "assigned":
		part.progressByMember[member] = &assignmentProgress{
			committedOffsetWhenAssigned: part.committedOffset,
			nextOffset:                  -1,
		}
	case "committed":
		part.committedOffset = max(part.committedOffset, a)
	case "read":
		r.handleRead(member, p, a, b)
	}
}

func (r *consumerReadChecker) handleRead(member, p int, first, last int64) {
	part := &r.partitions[p]
	s := part.progressByMember[member]
	switch {
	case s == nil:
		r.fail("member %d reads partition %d, which it was not assigned", member, p)
		return
	case s.nextOffset < 0 && first < s.committedOffsetWhenAssigned:
		r.fail("partition %d: member %d begins at %d, and %d was committed before: records are doubled",
			p, member, first, s.committedOffsetWhenAssigned)
	case s.nextOffset < 0 && first > part.readUpToOffset, s.nextOffset >= 0 && first != s.nextOffset:
		r.fail("partition %d: member %d reads %d after %d: records are lost, or out of order",
			p, member, first, max(s.nextOffset, part.readUpToOffset))
	}

	s.nextOffset = last + 1
	part.readUpToOffset = max(part.readUpToOffset, last+1)
	r.recordsRead += last - first + 1
	updateLongestReadGap(&r.lastReadAt, &r.longestGapBetweenReads)
	updateLongestReadGap(&part.lastReadAt, &r.longestPartitionReadGap)
}

// allPartitionsReadSince reports whether every partition has been read from since t.
func (r *consumerReadChecker) allPartitionsReadSince(t time.Time) (bool, error) {
	_, err := r.readOffsetsByPartition()
	r.mu.Lock()
	defer r.mu.Unlock()
	return !slices.ContainsFunc(r.partitions, func(p partitionReadState) bool { return p.lastReadAt.Before(t) }), err
}

// updateLongestReadGap records a read at the current time. It updates *longest, the longest gap
// between two reads, and *last, the time of the latest read.
func updateLongestReadGap(last *time.Time, longest *time.Duration) {
	now := time.Now()
	if !last.IsZero() {
		*longest = max(*longest, now.Sub(*last))
	}
	*last = now
}

func (r *consumerReadChecker) fail(format string, args ...any) {
	r.violations = append(r.violations, fmt.Errorf(format, args...))
}

// readOffsetsByPartition returns the offset up to which each partition has been read. The error
// describes the first violation found so far.
func (r *consumerReadChecker) readOffsetsByPartition() (read []int64, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()

	for i := range r.partitions {
		read = append(read, r.partitions[i].readUpToOffset)
	}

	if len(r.violations) > 0 {
		err = fmt.Errorf("%d faults, the first: %w", len(r.violations), r.violations[0])
	}
	return read, err
}
