package actors

import (
	"errors"
	"slices"
	"sync"

	"github.com/multiraftd/multiraftd/raftcore"
)

// appends are the proposals of this turn, and those who wait for what is in the log.
type appends struct {
	*member
	disk     *disk
	handover *handover
	timings  *timings
	traces   *traces

	proposals []*Propose // this turn's
	waiters   waiterQueue
	nextSeq   uint64
	// timeless: they wait for the clocks of more voters, and have done so for timelessTicks in this term.
	timeless      bool
	timelessTicks int
}

// propose merges what is waiting into as few entries as EntryBytesMax allows and proposes them at once. Until
// they have an end or a waiter they stay in proposals: a panic on the way loses none.
func (a *appends) propose() {
	if len(a.proposals) == 0 || a.handover.underWay() { // they wait for the one who leads then
		return
	}
	if a.leading == 0 {
		a.refuseAll(a.notLeader())
		return
	}
	if a.disk.stalled() {
		a.refuseAll(ErrDiskStalled)
		return
	}
	if a.dropUnfit(); len(a.proposals) == 0 {
		return
	}
	now, ok := a.entryTime()
	if !ok {
		return
	}
	buf := mergeBuffers.Get().(*[]byte)
	entries := a.merge(a.proposals, now, buf)
	err := a.core.Propose(entries)
	if cap(*buf) <= mergeRetainedBytes {
		mergeBuffers.Put(buf)
	}
	if err != nil {
		a.refuseAll(a.proposeError(err))
		return
	}
	proposed := a.cfg.Counters.now()
	for _, p := range a.proposals {
		if p.proposing != nil {
			a.traces.proposed(a.nextSeq, p.proposing)
		}
		a.waiters.push(a.nextSeq, waiter{p.Reply, proposed})
		a.nextSeq++
	}
	a.timings.noteProposed(a.proposals, proposed)
	a.cfg.Counters.Proposals.Add(uint64(len(a.proposals)))
	a.cfg.Counters.Entries.Add(uint64(len(entries)))
	clear(a.proposals)
	a.proposals = a.proposals[:0]
}

// entryTime returns the time for the entries of this turn. While too few clocks are known, or those that are leave it open
// which of them is right, proposals wait for more, an election timeout in each term at most. Then those are refused for
// which there is no time at all; others get what is best known.
func (a *appends) entryTime() (millis int64, ok bool) {
	t := a.time()
	if a.timeless = !t.Agreed && !t.Final; !a.timeless {
		a.timelessTicks = 0
		return t.Millis, true
	}
	if a.timelessTicks < a.cfg.ElectionTicks {
		return 0, false
	}
	if !t.Known {
		a.refuseAll(ErrNoTime)
	}
	return t.Millis, t.Known
}

// age counts how long proposals have waited for the time.
func (a *appends) age(ticks int) {
	if a.timeless {
		a.timelessTicks += ticks
	}
}

func (a *appends) underWay() bool { return len(a.proposals) > 0 || a.waiters.len() > 0 }

// end answers everybody: what has not entered the log was not stored; what has is unknown.
func (a *appends) end() {
	a.refuseAll(ErrStopped)
	a.waiters.endAll(ErrOutcomeUnknown)
}

// settle answers those who wait for an entry of a batch that was committed when began says.
func (a *appends) settle(e *raftcore.Entry, at raftcore.Position, outcomes []raftcore.Outcome, began int64) {
	// A replica that has lost leadership in the turn that committed the entry knows no more than that a
	// majority has it.
	fsynced := max(a.core.FsyncedReplicas(at.Index), len(a.state.ConfState.GetVoters())/2+1)
	now, settled, proposed := a.cfg.Counters.now(), 0, int64(0)
	for i := range outcomes {
		if w, ok := a.waiters.take(e.FirstSeq + uint64(i)); ok {
			w.Proposed(ProposeResult{Outcome: outcomes[i], At: at, Fsynced: fsynced, Settled: now})
			settled, proposed = settled+1, w.proposed
		}
	}
	if a.cfg.Counters.Nanos != nil && settled > 0 { // all of an entry were proposed at once
		a.cfg.Counters.StageCommit.ObserveN(began-proposed, settled)
		a.cfg.Counters.StageApply.ObserveN(now-began, settled)
	}
}

// dropUnfit refuses what does not fit into an entry, or belongs to a term that is over.
func (a *appends) dropUnfit() {
	a.proposals = slices.DeleteFunc(a.proposals, func(p *Propose) bool {
		switch {
		case len(p.Payload) > a.cfg.EntryBytesMax:
			p.refuse(ErrTooLarge)
		case p.Term != 0 && p.Term != a.leading:
			p.refuse(a.notLeader())
		default:
			return false
		}
		return true
	})
}

func (a *appends) refuseAll(err error) {
	for i, p := range a.proposals {
		a.proposals[i] = nil
		p.refuse(err)
	}
	a.proposals = a.proposals[:0]
}

// refuse ends a proposal that has not entered the log.
func (m *Propose) refuse(err error) {
	if m.proposing != nil {
		m.proposing.Fail(err)
		m.proposing.End()
	}
	m.Reply.Proposed(ProposeResult{Err: err})
}

func (a *appends) proposeError(err error) error {
	if errors.Is(err, raftcore.ErrNotLeader) {
		return a.notLeader()
	}
	return ErrOverloaded
}

// mergeBuffers are what entries are encoded in: etcd/raft copies what it is given to propose.
var mergeBuffers = sync.Pool{New: func() any { return new([]byte) }}

// mergeRetainedBytes bounds a buffer that is kept.
const mergeRetainedBytes = 4 << 20

// merge encodes the waiting payloads into entries of at most EntryBytesMax each, in buf, and at most TurnMessagesMax of
// them: more can have waited for a transfer, or for the time, and their overhead is bounded by that. Sequences follow on
// from nextSeq, which moves only when the proposal has been taken.
func (a *appends) merge(waiting []*Propose, nowMillis int64, buf *[]byte) [][]byte {
	var entries [][]byte
	total := 0
	for _, p := range waiting {
		total += len(p.Payload)
	}
	rest := slices.Grow((*buf)[:0], total+(total/a.cfg.EntryBytesMax+2)*raftcore.EntryOverheadMax(len(waiting)))
	*buf = rest
	e := raftcore.Entry{Origin: a.origin, FirstSeq: a.nextSeq, Time: nowMillis, Version: a.cfg.Gate.Version()}
	size := 0
	cut := func() {
		encoded := e.AppendTo(rest)
		entries, rest = append(entries, encoded), encoded[len(encoded):]
		a.cfg.Counters.EntryAppends.Observe(len(e.Payloads))
		e.FirstSeq += uint64(len(e.Payloads))
		e.Payloads, size = e.Payloads[:0], 0
	}
	for _, p := range waiting {
		if size > 0 && size+len(p.Payload) > a.cfg.EntryBytesMax || len(e.Payloads) == a.cfg.TurnMessagesMax {
			cut()
		}
		e.Payloads = append(e.Payloads, p.Payload)
		size += len(p.Payload)
	}
	cut()
	return entries
}

// waiterQueue holds the replies of proposals that are in the log and not yet applied, in the order of their
// sequences, which are contiguous: one leader proposes them one after the other in one term.
type waiterQueue struct {
	first   uint64 // sequence of replies[head]
	replies []waiter
	head    int
}

// waiter is a reply and when its proposal was made.
type waiter struct {
	ProposeReply
	proposed int64
}

func (q *waiterQueue) push(seq uint64, r waiter) {
	if q.head == len(q.replies) {
		q.replies, q.head, q.first = q.replies[:0], 0, seq
	}
	q.replies = append(q.replies, r)
}

// take returns the reply that waits for seq, if there is one. Replies before it were passed over by the log: their
// proposals can no longer be told from lost ones, and they end.
func (q *waiterQueue) take(seq uint64) (w waiter, ok bool) {
	if seq < q.first {
		return w, false
	}
	for q.head < len(q.replies) && q.first < seq {
		q.pop().Proposed(ProposeResult{Err: ErrOutcomeUnknown})
	}
	if q.head == len(q.replies) {
		return w, false
	}
	return q.pop(), true
}

func (q *waiterQueue) pop() waiter {
	r := q.replies[q.head]
	q.replies[q.head] = waiter{}
	q.head++
	q.first++
	if q.head == len(q.replies) {
		q.replies, q.head = q.replies[:0], 0
	} else if q.head > 1024 && q.head*2 > len(q.replies) {
		n := copy(q.replies, q.replies[q.head:])
		clear(q.replies[n:])
		q.replies, q.head = q.replies[:n], 0
	}
	return r
}

func (q *waiterQueue) endAll(err error) {
	for q.head < len(q.replies) {
		q.pop().Proposed(ProposeResult{Err: err})
	}
}

func (q *waiterQueue) len() int { return len(q.replies) - q.head }
