package actors

import (
	"slices"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
)

// readAttemptsMax is how many ReadIndex requests are sent for one batch of reads before the reads
// fail. Each attempt uses a new request context.
const readAttemptsMax = 3

// readIndexQueue serves linearizable reads. All reads that arrive in one iteration of the replica's
// event loop share one ReadIndex request.
type readIndexQueue struct {
	*sharedState
	pendingReads    []EndOffsetReply // reads that arrived in this loop iteration
	readBatches     []readIndexBatch
	lastReadContext uint64
}

// readIndexBatch is one ReadIndex request and the linearizable reads that wait for its result.
type readIndexBatch struct {
	readContext         uint64
	readIndex           raftcore.Index // valid once leadershipConfirmed is set
	leadershipConfirmed bool
	ticksSinceAttempt   int
	attempts            int
	replies             []EndOffsetReply
}

// startReadBatch sends one ReadIndex request on behalf of all pending reads.
func (r *readIndexQueue) startReadBatch() {
	r.kind.releaseHeldReads()
	if len(r.pendingReads) == 0 {
		return
	}

	replies := slices.Clone(r.pendingReads)
	clear(r.pendingReads)
	r.pendingReads = r.pendingReads[:0]
	if r.leaderTerm == 0 {
		failReads(replies, r.notLeaderError())
		return
	}

	last := len(r.readBatches)
	// Add the reads to r.rounds before calling requestReadIndex, which can panic on corrupt data.
	// After a panic, shutdown can then still find the reads and fail them.
	r.readBatches = append(r.readBatches, readIndexBatch{replies: replies})
	if err := r.requestReadIndex(&r.readBatches[last]); err != nil {
		failReads(replies, r.notLeaderError())
		r.readBatches = r.readBatches[:last]
	}
}

// requestReadIndex sends or resends the ReadIndex request for a batch of reads. Every attempt uses
// a new request context. Otherwise a late response to an earlier attempt could cause a stale read.
func (r *readIndexQueue) requestReadIndex(round *readIndexBatch) error {
	r.lastReadContext++
	round.readContext = r.lastReadContext
	round.ticksSinceAttempt = 0
	round.attempts++
	return r.raftCore.ReadIndex(round.readContext)
}

func (r *readIndexQueue) confirmReadBatches(states []raftcore.ReadState) {
	for _, s := range states {
		for i := range r.readBatches {
			if r.readBatches[i].readContext == s.RequestContext {
				r.readBatches[i].readIndex = s.Index
				r.readBatches[i].leadershipConfirmed = true
			}
		}
	}

	if len(states) > 0 {
		r.completeAppliedReads()
	}
}

// SummaryReply is an EndOffsetReply that also receives the last stable offset and the clean end. After
// a successful read, OnPartitionSummary is called instead of OnEndOffset. It may use only the
// summary's LogStart, LastStable, HighWatermark and CleanEnd.
//
// The published Status is no substitute for the summary, because it is updated only after the
// reply.
type SummaryReply interface {
	EndOffsetReply
	OnPartitionSummary(s partition.Summary, term uint64)
}

func completeRead(reply EndOffsetReply, s *partition.Summary, term uint64) {
	if c, ok := reply.(SummaryReply); ok {
		c.OnPartitionSummary(*s, term)
		return
	}
	reply.OnEndOffset(s.LogStart, s.HighWatermark, term, nil)
}

// Complete replies with the offsets in a quiesced leader's status, without involving the replica. The
// caller must have confirmed the leadership with a majority (invariant 79).
func (m *ReadEndOffset) Complete(leader *Status) {
	var s partition.Summary
	s.LogStart, s.LastStable, s.HighWatermark = leader.LogStart, leader.LastStable, leader.HighWatermark
	s.CleanEnd = leader.CleanEnd
	completeRead(m.Reply, &s, leader.Term)
}

// completeAppliedReads replies to the linearizable reads that are ready. A read is ready once a
// quorum has confirmed its ReadIndex request and this replica has applied the read index.
func (r *readIndexQueue) completeAppliedReads() {
	s := r.partitionSummary()
	r.readBatches = slices.DeleteFunc(r.readBatches, func(round readIndexBatch) bool {
		if !round.leadershipConfirmed || round.readIndex > r.appliedState.AppliedIndex {
			return false
		}

		for _, reply := range round.replies {
			completeRead(reply, &s, r.leaderTerm)
		}

		return true
	})
}

// advanceTicks resends each ReadIndex request that a quorum has not confirmed within an election
// timeout. After readAttemptsMax attempts, it fails the reads that wait for that request.
func (r *readIndexQueue) advanceTicks(ticks int) {
	r.readBatches = slices.DeleteFunc(r.readBatches, func(round readIndexBatch) bool { return round.attempts == 0 })
	for i := range r.readBatches {
		round := &r.readBatches[i]
		if round.leadershipConfirmed {
			continue
		}

		round.ticksSinceAttempt += ticks
		if round.ticksSinceAttempt < r.cfg.ElectionTicks {
			continue
		}

		if round.attempts == readAttemptsMax {
			failReads(round.replies, ErrReadTimeout)
			// Mark the failed reads as finished. The next call of advanceTicks removes them.
			round.attempts = 0
			round.replies = nil
			continue
		}

		if err := r.requestReadIndex(round); err != nil {
			failReads(round.replies, r.notLeaderError())
			round.attempts = 0
			round.replies = nil
		}
	}
}

func (r *readIndexQueue) hasPendingWork() bool {
	return len(r.pendingReads) > 0 || len(r.readBatches) > 0
}

func (r *readIndexQueue) shutdown() {
	failReads(r.pendingReads, ErrStopped)
	r.pendingReads = nil
	r.failReadBatches(ErrStopped)
	r.kind.failHeldReads()
}

func (r *readIndexQueue) failReadBatches(err error) {
	for _, round := range r.readBatches {
		failReads(round.replies, err)
	}
	r.readBatches = nil
}

func failReads(replies []EndOffsetReply, err error) {
	for _, reply := range replies {
		reply.OnEndOffset(0, 0, 0, err)
	}
}

// ReadAppliedIndex asks a leader for its applied index, with a linearizable read. The result covers
// everything that was committed before the request.
type ReadAppliedIndex struct{ Reply AppliedIndexReply }

var _ Request = (*ReadAppliedIndex)(nil)

// Fail implements Request.
func (m *ReadAppliedIndex) Fail(err error) { m.Reply.OnAppliedIndex(0, err) }

func (*ReadAppliedIndex) wakeMode() wakeMode { return wakesUntilNextTick }

func (m *ReadAppliedIndex) deliver(r *Replica) {
	r.readIndex(appliedIndexReplyAdapter{&r.sharedState, m.Reply})
}

// AppliedIndexReply receives the result of a ReadAppliedIndex. It must not block.
type AppliedIndexReply interface {
	OnAppliedIndex(applied raftcore.Index, err error)
}

// appliedIndexReplyAdapter adapts an AppliedIndexReply to EndOffsetReply, so that both kinds of
// read can share a ReadIndex request.
type appliedIndexReplyAdapter struct {
	replicaState *sharedState
	reply        AppliedIndexReply
}

// OnEndOffset implements EndOffsetReply.
func (c appliedIndexReplyAdapter) OnEndOffset(_, _ raftcore.Offset, _ uint64, err error) {
	c.reply.OnAppliedIndex(c.replicaState.appliedState.AppliedIndex, err)
}
