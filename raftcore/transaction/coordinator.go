package transaction

import (
	"cmp"
	"errors"
	"slices"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// gracePeriodTermsMax limits how many Raft terms can extend an open transaction's deadline. Each
// new leader gives the transaction at least Limits.GraceMillis, so without this limit, frequent
// leader changes would keep an abandoned transaction open forever.
const gracePeriodTermsMax = 10

// Coordinator is the transaction coordinator logic that runs on the leader of a coordinator Raft
// group, for one term. It times out transactions, holds waiting client requests, and sends each
// commit or abort to the transaction's participants (such as partitions). The next leader builds a
// new Coordinator from the replicated CoordinatorState.
type Coordinator struct {
	cfg         Config
	state       *CoordinatorState
	nowMillis   int64 // time since this replica became the leader; AdvanceClock increases it
	connections connectionHistory
	// activeTxnsByID holds the transactional IDs that have a transaction that is open or still
	// ending. activeTxnsInOrder has the same elements, in the order in which they were added.
	activeTxnsByID      map[string]*activeTxnState
	activeTxnsInOrder   []*activeTxnState
	pendingCommandsByID map[string]int // counts the commands that are proposed but not yet applied
	needsRegularTicks   bool
	shutdownErr         error // set once the term has ended

	memoryBytesMax, idIdleMillis int64 // see SetMemory and SetIDIdleMillis
}

// NewCoordinator returns the Coordinator for one term of a Raft leader. unixMillis is the current
// time according to a majority of the replicas' clocks, or 0 if no majority agrees.
func NewCoordinator(s *CoordinatorState, cfg Config, unixMillis int64) *Coordinator {
	cfg.Limits = cfg.Limits.withDefaults()
	c := &Coordinator{
		cfg:                 cfg,
		state:               s,
		activeTxnsByID:      map[string]*activeTxnState{},
		pendingCommandsByID: map[string]int{},
	}

	for _, t := range s.All() {
		if a := c.refreshActiveState(t.GetId()); a != nil && t.GetOpen() != nil {
			a.deadlineMillis = int64(t.GetTimeoutMs()) - max(0, unixMillis-t.GetOpen().GetStartMs())
			if cfg.Term <= t.GetOpen().GetNumber().GetTerm()+gracePeriodTermsMax {
				a.deadlineMillis = max(a.deadlineMillis, cfg.Limits.GraceMillis)
			}
		}
	}

	return c
}

// Serve handles a request. The reply may be sent after Serve returns.
func (c *Coordinator) Serve(r Request) { r.executeOn(c) }

// Stats returns the number of transactional IDs and of open transactions.
func (c *Coordinator) Stats() (ids, open int) { return len(c.state.byID), c.state.openTxnCount }

// NeedsTicks reports whether AdvanceClock must be called regularly. Otherwise occasional calls
// suffice.
func (c *Coordinator) NeedsTicks() bool { return c.needsRegularTicks }

// AdvanceClock advances the coordinator's clock by millis. It aborts the transactions that have
// timed out, and resends the messages that have had no response.
func (c *Coordinator) AdvanceClock(millis int64) {
	c.nowMillis = c.nowMillis + millis
	c.needsRegularTicks = false
	for _, a := range c.activeTxnsInOrder {
		c.abortIfTimedOut(a)
		c.sendEndCommands(a)
		c.recheckWaiters(a)
		c.proposeConfirmations(a)
		c.needsRegularTicks = c.needsRegularTicks || c.state.byID[a.id].GetOpen() != nil || a.hasRunningParticipant ||
			len(a.unproposedConfirmations) > 0
	}

	c.activeTxnsInOrder = slices.DeleteFunc(c.activeTxnsInOrder, func(a *activeTxnState) bool {
		if !allTransactionsFinished(c.state.byID[a.id]) {
			return false
		}
		delete(c.activeTxnsByID, a.id)
		return true
	})
}

// Shutdown fails all waiting requests with err when the Raft term ends. Afterwards, only the
// callbacks of pending proposals may run.
func (c *Coordinator) Shutdown(err error) {
	c.shutdownErr = err
	for _, a := range c.activeTxnsInOrder {
		c.recheckWaiters(a)
	}
}

// propose replicates a command through the coordinator's Raft log. Participants may have confirmed
// a commit or abort since the last command. propose adds those confirmations to the command, which
// saves a separate proposal.
func (c *Coordinator) propose(command *coordinatorv1.TransactionCommand, then func(CommandResult, error)) {
	a := c.activeTxnsByID[command.GetId()]
	command.EpochLimit, command.Confirmations = c.cfg.Limits.Epoch, a.takeConfirmations()
	c.pendingCommandsByID[command.GetId()]++
	c.cfg.Replica.ProposeCoordinatorCommand(command, func(r CommandResult, err error) {
		c.pendingCommandsByID[command.GetId()]--
		if c.pendingCommandsByID[command.GetId()] == 0 {
			delete(c.pendingCommandsByID, command.GetId())
		}

		a.settleProposedConfirmations(command.GetConfirmations(), err)
		switch r.EndedTxnResult {
		case Committed:
			c.cfg.Counters.Committed.Add(1)
		case Aborted:
			c.cfg.Counters.Aborted.Add(1)
		}

		if c.shutdownErr == nil {
			c.refreshActiveState(command.GetId())
		}
		then(r, err)
	})
}

// proposeAndReply proposes a command, and replies with the resulting producer ID and epoch. If
// awaitParticipants is set, it first waits until the participants have confirmed all ended
// transactions.
func (c *Coordinator) proposeAndReply(
	command *coordinatorv1.TransactionCommand, awaitParticipants bool, reply func(Producer, error),
) {
	c.propose(command, func(r CommandResult, err error) {
		finish := func(err error) {
			if err != nil {
				r.Producer = NoProducer
			}
			reply(r.Producer, err)
		}

		if err != nil || !awaitParticipants {
			finish(err)
			return
		}
		c.awaitConfirmations(command.GetId(), nil, finish)
	})
}

func (c *Coordinator) afterConfirmingLeadership(then func(error)) {
	c.cfg.Replica.ConfirmLeadership(func(err error) { then(cmp.Or(err, c.shutdownErr)) })
}

// addParticipants adds the given Raft groups, which must be distinct, to the transaction of
// producer p.
func (c *Coordinator) addParticipants(id string, p *coordinatorv1.ProducerIdentity, groups []uint64, then func(error)) {
	if c.checkLimits(id, p, groups) == nil {
		c.proposeAddParticipants(id, p, groups, then)
		return
	}

	c.afterConfirmingLeadership(func(err error) {
		if err == nil {
			if err = c.checkLimits(id, p, groups); err == nil {
				c.proposeAddParticipants(id, p, groups, then)
				return
			}
			c.cfg.Counters.RejectedByLimit.Add(1)
		}
		then(err)
	})
}

func (c *Coordinator) proposeAddParticipants(
	id string, p *coordinatorv1.ProducerIdentity, groups []uint64, then func(error),
) {
	op := &coordinatorv1.TransactionCommand_Add_{
		Add: &coordinatorv1.TransactionCommand_Add{Producer: p, Participants: groups},
	}
	c.propose(&coordinatorv1.TransactionCommand{Id: id, Operation: op}, func(_ CommandResult, err error) { then(err) })
}

// checkLimits returns an error if adding the given Raft groups to p's transaction would exceed
// Limits.Participants or Limits.Open. It ignores commands that are proposed but not yet applied, so
// concurrent requests can exceed a limit.
func (c *Coordinator) checkLimits(id string, p *coordinatorv1.ProducerIdentity, groups []uint64) error {
	t := c.state.byID[id]
	count := len(t.GetOpen().GetParticipants())
	for _, g := range groups {
		if !openTxnHasParticipant(t, p, g) {
			count++
		}
	}

	switch {
	case len(groups) > c.cfg.Limits.Participants:
		return ErrTooManyParticipants
	case !isSameProducer(t.GetProducer(), p):
		// p is not the current producer. Let the state machine reject the command.
		return nil
	case count > max(c.cfg.Limits.Participants, len(t.GetOpen().GetParticipants())):
		return ErrTooManyParticipants
	case t.GetOpen() == nil && c.state.openTxnCount >= c.cfg.Limits.Open:
		return ErrTooManyOpenTxns
	}

	return nil
}

// Receive handles a message from a participant.
func (c *Coordinator) Receive(from Address, m *coordinatorv1.TransactionMessage) {
	switch m := m.GetMessage().(type) {
	case *coordinatorv1.TransactionMessage_BeginRequest_:
		c.serveBeginRequest(from, m.BeginRequest)
	case *coordinatorv1.TransactionMessage_EndResponse:
		c.recordConfirmation(m.EndResponse, uint64(from.Group))
	case *coordinatorv1.TransactionMessage_OrphanCheck:
		c.afterConfirmingLeadership(func(err error) {
			if err == nil {
				// Respond only if leadership is confirmed. Without a response, the participant
				// repeats its check later.
				c.abortIfOrphaned(from, m.OrphanCheck)
			}
		})
	}
}

func (c *Coordinator) serveBeginRequest(from Address, r *coordinatorv1.TransactionMessage_BeginRequest) {
	id := r.GetId()
	p := r.GetProducer()
	g := uint64(from.Group)
	respond := func(err error) {
		if err != nil {
			c.respondToBegin(from, r, err)
			return
		}
		c.awaitConfirmations(id, []uint64{g}, func(err error) { c.respondToBegin(from, r, err) })
	}

	switch {
	case !IsValidID(id):
		respond(ErrInvalidID)
	case openTxnHasParticipant(c.state.byID[id], p, g):
		respond(nil)
	case r.GetAdd():
		c.addParticipants(id, p, []uint64{g}, respond)
	case c.replacesParticipant(id, p, from.Group):
		// A pending command may end the transaction, and adding a participant would then open a new
		// one. Without a response, the participant repeats its request.
		if c.pendingCommandsByID[id] == 0 {
			c.proposeAddParticipants(id, p, []uint64{g}, respond)
		}
	default:
		c.afterConfirmingLeadership(func(err error) {
			if t := c.state.byID[id]; err == nil && !openTxnHasParticipant(t, p, g) {
				err = cmp.Or(checkCurrentProducer(t, p, c.cfg.Limits.Epoch), error(ErrInvalidState))
			}
			respond(err)
		})
	}
}

// replacesParticipant reports whether Raft group g is a partition of p's open transaction whose
// topic has been deleted and created again. In version 1 of Kafka's transaction protocol, a producer
// adds each partition once, by name, so it never adds the new Raft group.
func (c *Coordinator) replacesParticipant(id string, p *coordinatorv1.ProducerIdentity, g raftcore.GroupID) bool {
	open := c.state.byID[id].GetOpen()
	if !isSameProducer(open.GetProducer(), p) || len(open.GetParticipants()) >= c.cfg.Limits.Participants {
		return false
	}

	return slices.ContainsFunc(open.GetParticipants(), func(old uint64) bool {
		return c.cfg.Cluster.MayReplace(g, raftcore.GroupID(old))
	})
}

// respondToBegin responds to a participant's BeginRequest. It sends the begin command if the
// transaction is open at that participant, or the error code if the request is definitely rejected.
// Otherwise it sends nothing, and the participant repeats its request.
func (c *Coordinator) respondToBegin(to Address, r *coordinatorv1.TransactionMessage_BeginRequest, err error) {
	response := &coordinatorv1.TransactionMessage_BeginResponse{Request: r}
	t := c.state.byID[r.GetId()]
	switch code, isDefinite := errors.AsType[Error](err); {
	case isDefinite && code != ErrPreviousTxnStillEnding:
		response.Error = uint32(code)
	case err == nil && openTxnHasParticipant(t, r.GetProducer(), uint64(to.Group)):
		response.Begin = &coordinatorv1.ParticipantCommand{
			Id:        t.GetId(),
			Producer:  r.GetProducer(),
			Number:    t.GetOpen().GetNumber(),
			TimeoutMs: t.GetTimeoutMs(),
		}
	default:
		return
	}

	c.cfg.Cluster.Respond(to, &coordinatorv1.TransactionMessage{
		FromGroup: uint64(c.cfg.Group),
		Message:   &coordinatorv1.TransactionMessage_BeginResponse_{BeginResponse: response},
	})
}

// abortIfOrphaned handles a participant's request to check a transaction that is open at that
// participant. If the coordinator does not know the transaction, or does not list the participant
// in it, the transaction would never end. The coordinator then responds with an abort command.
func (c *Coordinator) abortIfOrphaned(participant Address, begin *coordinatorv1.ParticipantCommand) {
	t := c.state.byID[begin.GetId()]
	includesParticipant := func(known *coordinatorv1.Transaction) bool {
		return compareTxnNumbers(known.GetNumber(), begin.GetNumber()) == 0 &&
			containsSorted(known.GetParticipants(), uint64(participant.Group))
	}
	if includesParticipant(t.GetOpen()) || slices.ContainsFunc(t.GetEnding(), includesParticipant) {
		return
	}

	end := &coordinatorv1.ParticipantCommand{
		Id:       begin.GetId(),
		Producer: begin.GetProducer(),
		Number:   begin.GetNumber(),
		Result:   ForcedAbort,
		Orphaned: true,
	}
	c.cfg.Cluster.Respond(participant, c.newEndRequest(end))
}
