package actors

import "github.com/multiraftd/multiraftd/raftcore"

// proposalWaiterQueue holds the reply callbacks of proposals that are in the Raft log but not yet
// applied. They are ordered by the proposals' sequence numbers. The numbers have no gaps, because
// one leader assigns them within one term.
type proposalWaiterQueue struct {
	firstSeq  uint64 // sequence number of waiters[headIndex]
	waiters   []proposalWaiter
	headIndex int
	// offsetCount is how many offsets the waiting proposals are expected to take.
	offsetCount raftcore.Offset
}

// proposalWaiter holds the reply callback of a proposal that is not applied yet, and the monotonic
// time at which it was proposed.
type proposalWaiter struct {
	ProposeReply
	proposedAtNanos int64
	offsetCount     raftcore.Offset
}

func (q *proposalWaiterQueue) push(seq uint64, r proposalWaiter) {
	if q.headIndex == len(q.waiters) {
		q.waiters = q.waiters[:0]
		q.headIndex = 0
		q.firstSeq = seq
	}
	q.waiters = append(q.waiters, r)
	q.offsetCount += r.offsetCount
}

// popAndFailSkippedWaiters removes and returns the waiter for the proposal with the sequence number
// seq, if there is one. Proposals are applied in sequence, so any earlier proposal that is still
// waiting was skipped and may have been lost. Those waiters fail with ErrOutcomeUnknown.
func (q *proposalWaiterQueue) popAndFailSkippedWaiters(seq uint64) (w proposalWaiter, ok bool) {
	if seq < q.firstSeq {
		return w, false
	}

	for q.headIndex < len(q.waiters) && q.firstSeq < seq {
		q.pop().OnProposalResult(ProposeResult{Err: ErrOutcomeUnknown})
	}

	if q.headIndex == len(q.waiters) {
		return w, false
	}
	return q.pop(), true
}

func (q *proposalWaiterQueue) pop() proposalWaiter {
	r := q.waiters[q.headIndex]
	q.waiters[q.headIndex] = proposalWaiter{}
	q.offsetCount -= r.offsetCount
	q.headIndex++
	q.firstSeq++

	if q.headIndex == len(q.waiters) {
		q.waiters = q.waiters[:0]
		q.headIndex = 0
	} else if q.headIndex > 1024 && q.headIndex*2 > len(q.waiters) {
		n := copy(q.waiters, q.waiters[q.headIndex:])
		clear(q.waiters[n:])
		q.waiters = q.waiters[:n]
		q.headIndex = 0
	}

	return r
}

func (q *proposalWaiterQueue) failAll(err error) {
	for q.headIndex < len(q.waiters) {
		q.pop().OnProposalResult(ProposeResult{Err: err})
	}
}

func (q *proposalWaiterQueue) len() int { return len(q.waiters) - q.headIndex }
