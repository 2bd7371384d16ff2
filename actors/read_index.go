package actors

import (
	"slices"

	"github.com/multiraftd/multiraftd/raftcore"
)

// readAttemptsMax limits the ReadIndex attempts per round. Each attempt uses a new context.
const readAttemptsMax = 3

// readIndexQueue serves linearizable reads. All reads of one loop iteration share one ReadIndex.
type readIndexQueue struct {
	*sharedState
	pendingReads    []ReadEndReply // reads that arrived in this iteration
	rounds          []readIndexRound
	lastReadContext uint64
}

// readIndexRound is one ReadIndex and the reads that share it.
type readIndexRound struct {
	readContext       uint64
	index             raftcore.Index // valid when confirmed
	confirmed         bool
	ticksSinceAttempt int
	attempts          int
	replies           []ReadEndReply
}

// startRound starts one ReadIndex round for all pending reads.
func (r *readIndexQueue) startRound() {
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
	last := len(r.rounds)
	// Register the round before requestIndex, which can panic on corrupt data. shutdown can then
	// still fail these reads.
	r.rounds = append(r.rounds, readIndexRound{replies: replies})
	if err := r.requestIndex(&r.rounds[last]); err != nil {
		failReads(replies, r.notLeaderError())
		r.rounds = r.rounds[:last]
	}
}

// requestIndex sends the round's ReadIndex with a new context. With a reused context, a late
// response to an earlier attempt would serve a stale read.
func (r *readIndexQueue) requestIndex(round *readIndexRound) error {
	r.lastReadContext++
	round.readContext, round.ticksSinceAttempt = r.lastReadContext, 0
	round.attempts++
	return r.core.ReadIndex(round.readContext)
}

func (r *readIndexQueue) confirmRounds(states []raftcore.ReadState) {
	for _, s := range states {
		for i := range r.rounds {
			if r.rounds[i].readContext == s.Context {
				r.rounds[i].index, r.rounds[i].confirmed = s.Index, true
			}
		}
	}
	if len(states) > 0 {
		r.completeAppliedRounds()
	}
}

// completeAppliedRounds completes the confirmed rounds whose index has been applied.
func (r *readIndexQueue) completeAppliedRounds() {
	start, high := r.machine.Bounds()
	r.rounds = slices.DeleteFunc(r.rounds, func(round readIndexRound) bool {
		if !round.confirmed || round.index > r.state.Applied {
			return false
		}
		for _, reply := range round.replies {
			reply.ReadEnd(start, high, r.leaderTerm, nil)
		}
		return true
	})
}

// advance retries rounds that are unconfirmed after an election timeout, and fails them after
// readAttemptsMax attempts.
func (r *readIndexQueue) advance(ticks int) {
	r.rounds = slices.DeleteFunc(r.rounds, func(round readIndexRound) bool { return round.attempts == 0 })
	for i := range r.rounds {
		round := &r.rounds[i]
		if round.confirmed {
			continue
		}
		if round.ticksSinceAttempt += ticks; round.ticksSinceAttempt < r.cfg.ElectionTicks {
			continue
		}
		if round.attempts == readAttemptsMax {
			failReads(round.replies, ErrReadTimeout)
			round.attempts = 0 // marks the round for removal by the next advance
			round.replies = nil
			continue
		}
		if err := r.requestIndex(round); err != nil {
			failReads(round.replies, r.notLeaderError())
			round.attempts, round.replies = 0, nil
		}
	}
}

func (r *readIndexQueue) busy() bool { return len(r.pendingReads) > 0 || len(r.rounds) > 0 }

func (r *readIndexQueue) shutdown() {
	failReads(r.pendingReads, ErrStopped)
	r.pendingReads = nil
	r.failRounds(ErrStopped)
}

func (r *readIndexQueue) failRounds(err error) {
	for _, round := range r.rounds {
		failReads(round.replies, err)
	}
	r.rounds = nil
}

func failReads(replies []ReadEndReply, err error) {
	for _, reply := range replies {
		reply.ReadEnd(0, 0, 0, err)
	}
}
