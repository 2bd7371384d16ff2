package transaction

import (
	"maps"
	"slices"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
)

// Writer identifies the sender of a transactional write.
type Writer struct {
	ID       string // the transactional ID
	Producer Producer
	// AddsParticipant is true in version 2 of Kafka's transaction protocol (KIP-890). In that
	// version, a write implicitly adds its Raft group (such as a partition) to the transaction.
	AddsParticipant bool
}

// Participant admits transactional writes and ends transactions in a Raft group that transactions
// write to, such as a partition. It runs on that Raft group's leader, for one term.
type Participant struct {
	cfg           Config
	state         *ParticipantState
	nowMillis     int64 // time since the term began, advanced by ticks
	lastRequestID uint64
	connections   connectionHistory
	writeQueues   map[int64]*writeQueue // by producer ID
	// pendingBeginCommands holds, by producer ID, the commands that begin a transaction and are
	// proposed but not yet applied.
	pendingBeginCommands map[int64]*coordinatorv1.ParticipantCommand
	// openTxnNeedsRecheck holds the producer IDs whose open transaction began in an earlier Raft
	// term. The next write of such a producer is checked with the coordinator again, because a
	// disaster recovery may have lost the command that ended the transaction. In version 1 of
	// Kafka's transaction protocol, the writes of the next transaction would then join the old one.
	openTxnNeedsRecheck map[int64]bool
}

// writeQueue holds the writes of one producer ID while the first of them waits for the coordinator.
// Later writes wait too, or their sequence numbers would be out of order.
type writeQueue struct {
	writes []queuedWrite
	// The request to the coordinator for writes[0].
	beginRequest *coordinatorv1.TransactionMessage_BeginRequest
	// writesCoveredByRequest is the number of writes that were queued when the request was created.
	// If the coordinator rejects the request, only those writes can fail. The transaction may have
	// been opened before the later writes arrived.
	writesCoveredByRequest int
	resend                 resendTimer
}

type queuedWrite struct {
	Writer
	deadlineMillis int64
	onDone         func(error)
}

// NewParticipant returns the Participant for a new leader's term.
func NewParticipant(s *ParticipantState, cfg Config) *Participant {
	cfg.Limits = cfg.Limits.withDefaults()
	p := &Participant{cfg: cfg, state: s, writeQueues: map[int64]*writeQueue{}, pendingBeginCommands: map[int64]*coordinatorv1.ParticipantCommand{}, openTxnNeedsRecheck: map[int64]bool{}}
	for _, t := range s.AllOpen() {
		p.openTxnNeedsRecheck[producerIDOf(t)] = true
	}
	return p
}

// CheckConnection returns ErrRepeatRequest if a write arrived on an older connection, and so may be
// a delayed request from an earlier transaction. It is for offset commits, which have no sequence
// number to reveal such a delay.
func (p *Participant) CheckConnection(w Writer, c Connection) error {
	return p.connections.rejectIfDelayed(w.ID, c, p.state.Open(w.Producer.ID) != nil || p.state.endedTxns.find(w.Producer.ID) != nil)
}

// Admit decides whether a transactional write may be proposed. It passes nil to the callback if the
// caller must propose the write, and an error if the caller must not. Callbacks for one producer ID
// run in the order of the Admit calls. The state machine can still reject an admitted write.
func (p *Participant) Admit(w Writer, then func(error)) {
	q := p.writeQueues[w.Producer.ID]
	switch {
	case !IsValidID(w.ID):
		then(ErrInvalidID)
	case !isValidProducer(w.Producer.Proto()):
		then(ErrUnknownProducer)
	case q != nil:
		q.writes = append(q.writes, queuedWrite{w, p.nowMillis + p.cfg.Limits.BeginWaitMillis, then})
	case p.transactionHasBegun(w):
		then(nil)
	default:
		q = &writeQueue{writes: []queuedWrite{{w, p.nowMillis + p.cfg.Limits.BeginWaitMillis, then}}}
		p.writeQueues[w.Producer.ID] = q
		p.startBeginRequest(q)
	}
}

// MustWaitForCoordinator reports whether Admit would hold a write until the coordinator has
// responded.
func (p *Participant) MustWaitForCoordinator(w Writer) bool {
	return p.writeQueues[w.Producer.ID] != nil || !p.transactionHasBegun(w)
}

func (p *Participant) transactionHasBegun(w Writer) bool {
	begin := p.pendingBeginCommands[w.Producer.ID]
	if begin == nil && !p.openTxnNeedsRecheck[w.Producer.ID] {
		begin = p.state.Open(w.Producer.ID).GetCommand()
	}
	return begin.GetId() == w.ID && ProducerOf(begin.GetProducer()) == w.Producer
}

// startBeginRequest sends a BeginRequest to the coordinator, to ask whether the first write in q
// belongs to an open transaction.
func (p *Participant) startBeginRequest(q *writeQueue) {
	p.lastRequestID++
	w := q.writes[0]
	q.beginRequest = &coordinatorv1.TransactionMessage_BeginRequest{Id: w.ID, Producer: w.Producer.Proto(), Add: w.AddsParticipant, Term: p.cfg.Term, RequestId: p.lastRequestID}
	q.writesCoveredByRequest, q.resend = len(q.writes), resendTimer{}
	p.sendRequestIfDue(q)
}

func (p *Participant) sendRequestIfDue(q *writeQueue) {
	if isDue, isRetry := q.resend.takeAttempt(p.nowMillis); isDue {
		p.sendToCoordinator(q.beginRequest.GetId(), &coordinatorv1.TransactionMessage{Message: &coordinatorv1.TransactionMessage_BeginRequest_{BeginRequest: q.beginRequest}}, isRetry)
	}
}

func (p *Participant) sendToCoordinator(id string, m *coordinatorv1.TransactionMessage, isRetry bool) {
	if g, ok := p.cfg.Cluster.CoordinatorOf(id); ok {
		m.FromGroup = uint64(p.cfg.Group)
		p.cfg.Cluster.Send(g, m, isRetry)
	}
}

// Receive handles a message from a coordinator.
func (p *Participant) Receive(from Address, m *coordinatorv1.TransactionMessage) {
	switch m := m.GetMessage().(type) {
	case *coordinatorv1.TransactionMessage_BeginResponse_:
		p.handleBeginResponse(m.BeginResponse)
	case *coordinatorv1.TransactionMessage_EndRequest:
		if m.EndRequest.GetResult() == NotEnded {
			return
		}
		p.propose(m.EndRequest, func(err error) {
			if err == nil {
				// After an error, send no response. The coordinator resends the request.
				p.cfg.Cluster.Respond(from, &coordinatorv1.TransactionMessage{FromGroup: uint64(p.cfg.Group), Message: &coordinatorv1.TransactionMessage_EndResponse{EndResponse: m.EndRequest}})
			}
		})
	}
}

func (p *Participant) propose(c *coordinatorv1.ParticipantCommand, then func(error)) {
	p.cfg.Replica.ProposeParticipant(c, func(e Effect, err error) {
		if e.Orphaned {
			p.cfg.Counters.Orphaned.Add(1)
		}
		if err == nil && c.GetResult() == NotEnded {
			delete(p.openTxnNeedsRecheck, c.GetProducer().GetId())
		}
		then(err)
	})
}

func (p *Participant) handleBeginResponse(r *coordinatorv1.TransactionMessage_BeginResponse) {
	id, begin := r.GetRequest().GetProducer().GetId(), r.GetBegin()
	q := p.writeQueues[id]
	switch {
	case q == nil || r.GetRequest().GetTerm() != p.cfg.Term || r.GetRequest().GetRequestId() != q.beginRequest.GetRequestId():
		return
	case begin == nil:
		first := q.writes[0].Writer
		for n := q.writesCoveredByRequest; n > 0 && q.writes[0].Writer == first; n-- {
			q.completeFirstWrite(Error(r.GetError()))
		}
	case p.state.isOutdated(begin):
		// Ignore the response. It is late, or comes from a deposed leader of the coordinator.
		return
	default:
		p.pendingBeginCommands[id] = begin
		// The error can be ignored. If the begin command fails, the state machine rejects the
		// writes that follow it.
		p.propose(begin, func(error) {
			if p.pendingBeginCommands[id] == begin {
				delete(p.pendingBeginCommands, id)
			}
		})
	}
	p.admitQueuedWrites(id, q)
}

func (q *writeQueue) completeFirstWrite(err error) {
	w := q.writes[0]
	q.writes[0], q.writes = queuedWrite{}, q.writes[1:]
	w.onDone(err)
}

// admitQueuedWrites admits the writes at the front of q whose transaction has begun. If writes
// remain, it sends the coordinator a BeginRequest for the first of them.
func (p *Participant) admitQueuedWrites(producerID int64, q *writeQueue) {
	for len(q.writes) > 0 && p.transactionHasBegun(q.writes[0].Writer) {
		q.completeFirstWrite(nil)
	}
	if len(q.writes) == 0 {
		delete(p.writeQueues, producerID)
		return
	}
	p.startBeginRequest(q)
}

// IsBusy reports whether writes are waiting, in which case AdvanceClock must be called regularly.
func (p *Participant) IsBusy() bool { return len(p.writeQueues) > 0 }

// AdvanceClock advances the participant's clock by millis. It resends the requests that the
// coordinator has not responded to, and fails the writes that have waited too long.
func (p *Participant) AdvanceClock(millis int64) {
	p.nowMillis += millis
	for _, id := range slices.Sorted(maps.Keys(p.writeQueues)) {
		if q := p.writeQueues[id]; p.nowMillis > q.writes[0].deadlineMillis {
			// Fail all queued writes. Without the first, the later ones would have a sequence gap.
			p.failQueue(id, ErrNotBegun)
		} else {
			p.sendRequestIfDue(q)
		}
	}
}

func (p *Participant) failQueue(producerID int64, err error) {
	q := p.writeQueues[producerID]
	delete(p.writeQueues, producerID)
	for len(q.writes) > 0 {
		q.completeFirstWrite(err)
	}
}

// CheckOrphanedTransactions asks the coordinator of each suspicious open transaction whether it
// still knows that transaction. A transaction is suspicious if it has exceeded its timeout, or if
// it began in an earlier Raft term and has had no write in this term.
func (p *Participant) CheckOrphanedTransactions(unixMillis int64) {
	for _, t := range p.state.AllOpen() {
		// The transaction's start time comes from the Raft log, and can be ahead of this clock.
		// Also check a transaction that starts far in the future, because otherwise its check could
		// be postponed indefinitely.
		if age, timeout := unixMillis-t.GetTimeMs(), int64(t.GetCommand().GetTimeoutMs()); age > timeout || age < -timeout || p.openTxnNeedsRecheck[producerIDOf(t)] {
			p.sendToCoordinator(t.GetCommand().GetId(), &coordinatorv1.TransactionMessage{Message: &coordinatorv1.TransactionMessage_OrphanCheck{OrphanCheck: t.GetCommand()}}, true)
		}
	}
}

// Shutdown fails all waiting writes with err when the Raft term ends.
func (p *Participant) Shutdown(err error) {
	for _, id := range slices.Sorted(maps.Keys(p.writeQueues)) {
		p.failQueue(id, err)
	}
}
