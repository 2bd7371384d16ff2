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
	// AddsParticipant is true if the write itself adds its partition (or other Raft group) to the
	// transaction, as in version 2 of Kafka's transaction protocol (KIP-890).
	AddsParticipant bool
}

// Participant admits transactional writes and ends transactions in a Raft group that transactions
// write to, such as a partition. It runs on that Raft group's leader, for one term.
type Participant struct {
	cfg           Config
	state         *ParticipantState
	nowMillis     int64 // time since this replica became the leader; AdvanceClock increases it
	lastRequestID uint64
	connections   connectionHistory
	writeQueues   map[int64]*writeQueue // by producer ID
	// pendingBeginCommands holds, by producer ID, the commands that begin a transaction and are
	// proposed but not yet applied.
	pendingBeginCommands map[int64]*coordinatorv1.ParticipantCommand
	// needsCoordinatorCheck holds the producer IDs whose next write must be checked with the
	// coordinator, because their open transaction began in an earlier Raft term.
	//
	// Such a transaction may only appear open, if a disaster recovery lost its commit or abort.
	// Without the check, the producer's next transaction would write into it, because version 1 of
	// Kafka's transaction protocol gives both the same epoch.
	needsCoordinatorCheck map[int64]bool
}

// writeQueue holds the writes of one producer ID while the first of them waits for the coordinator.
// Later writes wait too, or their sequence numbers would be out of order.
type writeQueue struct {
	writes []queuedWrite
	// beginRequest asks the coordinator whether writes[0] belongs to an open transaction.
	beginRequest *coordinatorv1.TransactionMessage_BeginRequest
	// writeCountAtRequest is the number of writes that were queued when beginRequest was
	// created. If the coordinator rejects beginRequest, only those writes can fail. Later writes
	// need a new request, because the producer may have opened the transaction in the meantime.
	writeCountAtRequest int
	resend              resendTimer
}

type queuedWrite struct {
	Writer
	deadlineMillis int64
	onDone         func(error)
}

// NewParticipant returns the Participant for a new leader's term.
func NewParticipant(s *ParticipantState, cfg Config) *Participant {
	cfg.Limits = cfg.Limits.withDefaults()
	p := &Participant{
		cfg:                   cfg,
		state:                 s,
		writeQueues:           map[int64]*writeQueue{},
		pendingBeginCommands:  map[int64]*coordinatorv1.ParticipantCommand{},
		needsCoordinatorCheck: map[int64]bool{},
	}

	for _, t := range s.AllOpen() {
		p.needsCoordinatorCheck[producerIDOf(t)] = true
	}
	return p
}

// RejectDelayedRequest guards transactional offset commits against network delays. It returns
// ErrPossiblyDelayedRequest if the request arrived on an older connection of the client, because
// the request may then belong to an earlier transaction. Record batches need no such check, because
// they have sequence numbers.
func (p *Participant) RejectDelayedRequest(w Writer, c Connection) error {
	return p.connections.rejectIfDelayed(w.ID, w.Producer, c,
		p.state.Open(w.Producer.ID) != nil || p.state.endedTxns.find(w.Producer.ID) != nil)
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
	if begin == nil && !p.needsCoordinatorCheck[w.Producer.ID] {
		begin = p.state.Open(w.Producer.ID).GetCommand()
	}
	return begin.GetId() == w.ID && ProducerOf(begin.GetProducer()) == w.Producer
}

// startBeginRequest sends a BeginRequest to the coordinator, to ask whether the first write in q
// belongs to an open transaction.
func (p *Participant) startBeginRequest(q *writeQueue) {
	p.lastRequestID++
	w := q.writes[0]
	q.beginRequest = &coordinatorv1.TransactionMessage_BeginRequest{
		Id:        w.ID,
		Producer:  w.Producer.Proto(),
		Add:       w.AddsParticipant,
		Term:      p.cfg.Term,
		RequestId: p.lastRequestID,
	}

	q.writeCountAtRequest = len(q.writes)
	q.resend = resendTimer{}
	p.sendRequestIfDue(q)
}

func (p *Participant) sendRequestIfDue(q *writeQueue) {
	if isDue, isRetry := q.resend.startAttemptIfDue(p.nowMillis); isDue {
		p.sendToCoordinator(q.beginRequest.GetId(),
			&coordinatorv1.TransactionMessage{
				Message: &coordinatorv1.TransactionMessage_BeginRequest_{BeginRequest: q.beginRequest},
			}, isRetry)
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
				// Respond only on success. Without a response, the coordinator resends the request.
				p.cfg.Cluster.Respond(from, &coordinatorv1.TransactionMessage{
					FromGroup: uint64(p.cfg.Group),
					Message:   &coordinatorv1.TransactionMessage_EndResponse{EndResponse: m.EndRequest},
				})
			}
		})
	}
}

func (p *Participant) propose(c *coordinatorv1.ParticipantCommand, then func(error)) {
	p.cfg.Replica.ProposeParticipantCommand(c, func(e Effect, err error) {
		if e.Orphaned {
			p.cfg.Counters.Orphaned.Add(1)
		}
		if err == nil && c.GetResult() == NotEnded {
			delete(p.needsCoordinatorCheck, c.GetProducer().GetId())
		}
		then(err)
	})
}

func (p *Participant) handleBeginResponse(r *coordinatorv1.TransactionMessage_BeginResponse) {
	id := r.GetRequest().GetProducer().GetId()
	begin := r.GetBegin()
	q := p.writeQueues[id]
	switch {
	case q == nil || r.GetRequest().GetTerm() != p.cfg.Term ||
		r.GetRequest().GetRequestId() != q.beginRequest.GetRequestId():
		return
	case begin == nil:
		first := q.writes[0].Writer
		for n := q.writeCountAtRequest; n > 0 && q.writes[0].Writer == first; n-- {
			q.completeFirstWrite(Error(r.GetError()))
		}
	case p.state.isOutdated(begin):
		// Ignore a response for a transaction that has already ended or been superseded. The
		// response was delayed, or came from a deposed leader of the coordinator.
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

// admitQueuedWrites lets queued writes proceed, in order, as long as their transaction has begun in
// this Raft group. If writes remain, it sends the coordinator a BeginRequest for the first of them.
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

// NeedsTicks reports whether writes are waiting, in which case AdvanceClock must be called
// regularly.
func (p *Participant) NeedsTicks() bool { return len(p.writeQueues) > 0 }

// AdvanceClock advances the participant's clock by millis. It resends the requests that the
// coordinator has not responded to, and fails the writes that have waited too long.
func (p *Participant) AdvanceClock(millis int64) {
	p.nowMillis += millis
	for _, id := range slices.Sorted(maps.Keys(p.writeQueues)) {
		if q := p.writeQueues[id]; p.nowMillis > q.writes[0].deadlineMillis {
			// Fail all queued writes. Without the first, the later ones would have a sequence gap.
			p.failQueue(id, ErrTransactionNotOpen)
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

// CheckOrphanedTransactions finds open transactions that their coordinator may no longer know, and
// asks the coordinator about each. It asks about a transaction in two cases:
//   - The transaction has exceeded its timeout.
//   - It began in an earlier Raft term, and has had no write in this term.
func (p *Participant) CheckOrphanedTransactions(unixMillis int64) {
	for _, t := range p.state.AllOpen() {
		// A large negative age also triggers the check. The start time comes from the Raft log and
		// can be far ahead of this node's clock, which would otherwise postpone the check
		// indefinitely.
		age := unixMillis - t.GetTimeMs()
		timeout := int64(t.GetCommand().GetTimeoutMs())
		if age > timeout || age < -timeout || p.needsCoordinatorCheck[producerIDOf(t)] {
			p.sendToCoordinator(t.GetCommand().GetId(),
				&coordinatorv1.TransactionMessage{
					Message: &coordinatorv1.TransactionMessage_OrphanCheck{OrphanCheck: t.GetCommand()},
				}, true)
		}
	}
}

// Shutdown fails all waiting writes with err when the Raft term ends.
func (p *Participant) Shutdown(err error) {
	for _, id := range slices.Sorted(maps.Keys(p.writeQueues)) {
		p.failQueue(id, err)
	}
}
