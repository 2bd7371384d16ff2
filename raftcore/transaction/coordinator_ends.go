package transaction

import (
	"cmp"
	"errors"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// This file sends the commit or abort of each transaction to its participants. It also holds the
// client requests that wait for the participants to confirm.

// activeTxnState is what the coordinator's leader keeps in memory for a transactional ID whose
// transaction is open or still ending.
type activeTxnState struct {
	id string

	// deadlineTxnNumber identifies the transaction that times out at deadlineMillis.
	deadlineTxnNumber *coordinatorv1.TransactionNumber
	deadlineMillis    int64
	isAborting        bool

	// unconfirmedEndCommands maps a participant's Raft group ID to the commit and abort commands
	// that the participant has not confirmed yet, oldest first.
	unconfirmedEndCommands map[uint64][]*pendingEndCommand
	// lastEndedTxnNumber identifies the latest transaction whose commit or abort has been queued in
	// unconfirmedEndCommands.
	lastEndedTxnNumber *coordinatorv1.TransactionNumber
	// hasRunningParticipant is false if, at the last check, all participants in
	// unconfirmedEndCommands were partitions of deleted topics. It is true if any of them was in
	// service.
	hasRunningParticipant bool
	// unproposedConfirmations and proposedConfirmations record which participants have confirmed
	// storing a commit or abort. The first list is not in the Raft log yet. The second is proposed
	// but not yet applied.
	unproposedConfirmations, proposedConfirmations []*coordinatorv1.TransactionCommand_Confirmation
	// waiters holds the client requests that wait for participants to confirm a commit or abort.
	// The key is the Raft group ID of the participant that a request is currently waiting for.
	waiters map[uint64][]confirmationWaiter
}

type pendingEndCommand struct {
	command *coordinatorv1.ParticipantCommand
	resend  resendTimer
}

// confirmationWaiter is a client request that waits until participants have confirmed storing the
// results of ended transactions.
type confirmationWaiter struct {
	remainingParticipants []uint64 // the participants that may not have confirmed yet
	skipsDeletedTopics    bool
	deadlineMillis        int64
	onDone                func(error)
}

// refreshActiveState updates the leader's in-memory state of a transactional ID from the replicated
// state. It sends any new commit or abort to the transaction's participants. It returns nil if the
// ID has no unfinished transaction and no entry in c.activeTxnsByID.
func (c *Coordinator) refreshActiveState(id string) *activeTxnState {
	t := c.state.byID[id]
	a := c.activeTxnsByID[id]
	if a == nil && allTransactionsFinished(t) {
		return nil
	}

	c.needsRegularTicks = true
	if a == nil {
		a = &activeTxnState{
			id:                     id,
			unconfirmedEndCommands: map[uint64][]*pendingEndCommand{},
			waiters:                map[uint64][]confirmationWaiter{},
		}
		c.activeTxnsByID[id] = a
		c.activeTxnsInOrder = append(c.activeTxnsInOrder, a)
	}

	if t == nil {
		// The transactional ID has expired. If it is used again, its transaction numbers restart.
		a.deadlineTxnNumber = nil
		a.lastEndedTxnNumber = nil
	}

	if open := t.GetOpen(); open != nil && compareTxnNumbers(open.GetNumber(), a.deadlineTxnNumber) != 0 {
		a.deadlineTxnNumber = open.GetNumber()
		a.deadlineMillis = c.nowMillis + int64(t.GetTimeoutMs())
	}

	hasNewEnds := false
	for _, e := range t.GetEnding() {
		if compareTxnNumbers(e.GetNumber(), a.lastEndedTxnNumber) <= 0 {
			continue
		}

		a.lastEndedTxnNumber = e.GetNumber()
		hasNewEnds = true
		command := &coordinatorv1.ParticipantCommand{
			Id:       id,
			Producer: e.GetProducer(),
			Number:   e.GetNumber(),
			Result:   e.GetResult(),
		}

		for _, g := range e.GetParticipants() {
			a.unconfirmedEndCommands[g] = append(a.unconfirmedEndCommands[g], &pendingEndCommand{command: command})
		}
	}

	if hasNewEnds {
		c.sendEndCommands(a)
	}
	return a
}

// sendEndCommands sends each participant the oldest commit or abort command that it has not
// confirmed, if the command's resend timer is due.
func (c *Coordinator) sendEndCommands(a *activeTxnState) {
	a.hasRunningParticipant = false
	for _, g := range slices.Sorted(maps.Keys(a.unconfirmedEndCommands)) {
		switch c.cfg.Cluster.GroupStatus(raftcore.GroupID(g)) {
		case GroupRunning:
			a.hasRunningParticipant = true
			c.sendOldestEndCommand(a, g)
		case GroupDeleted:
			for len(a.unconfirmedEndCommands[g]) > 0 {
				a.confirmOldestEndCommand(g)
			}
		}
	}
}

func (c *Coordinator) sendOldestEndCommand(a *activeTxnState, g uint64) {
	e := a.unconfirmedEndCommands[g][0]
	if isDue, isRetry := e.resend.startAttemptIfDue(c.nowMillis); isDue {
		c.cfg.Cluster.Send(raftcore.GroupID(g), c.newEndRequest(e.command), isRetry)
	}
}

func (c *Coordinator) newEndRequest(end *coordinatorv1.ParticipantCommand) *coordinatorv1.TransactionMessage {
	return &coordinatorv1.TransactionMessage{
		FromGroup: uint64(c.cfg.Group),
		Message:   &coordinatorv1.TransactionMessage_EndRequest{EndRequest: end},
	}
}

// recordConfirmation records that Raft group g, a participant of a transaction, has stored that
// transaction's commit or abort.
func (c *Coordinator) recordConfirmation(end *coordinatorv1.ParticipantCommand, g uint64) {
	a := c.activeTxnsByID[end.GetId()]
	if a == nil || len(a.unconfirmedEndCommands[g]) == 0 {
		return
	}

	oldest := a.unconfirmedEndCommands[g][0].command
	if compareTxnNumbers(oldest.GetNumber(), end.GetNumber()) != 0 ||
		!isSameProducer(oldest.GetProducer(), end.GetProducer()) {
		return
	}

	a.confirmOldestEndCommand(g)
	if len(a.unconfirmedEndCommands[g]) > 0 {
		c.sendOldestEndCommand(a, g)
	}

	c.needsRegularTicks = true
	c.recheckParticipantWaiters(a, g)
}

func (a *activeTxnState) confirmOldestEndCommand(g uint64) {
	number := a.unconfirmedEndCommands[g][0].command.GetNumber()
	a.unconfirmedEndCommands[g] = a.unconfirmedEndCommands[g][1:]
	if len(a.unconfirmedEndCommands[g]) == 0 {
		delete(a.unconfirmedEndCommands, g)
	}

	i := slices.IndexFunc(a.unproposedConfirmations, func(c *coordinatorv1.TransactionCommand_Confirmation) bool {
		return compareTxnNumbers(c.GetNumber(), number) == 0
	})
	if i < 0 {
		i = len(a.unproposedConfirmations)
		a.unproposedConfirmations = append(a.unproposedConfirmations,
			&coordinatorv1.TransactionCommand_Confirmation{Number: number})
	}
	a.unproposedConfirmations[i].Participants = append(a.unproposedConfirmations[i].Participants, g)
}

// takeConfirmations returns the participants' confirmations of a commit or abort that have not been
// proposed yet, and marks them as proposed. Each confirmation thus goes into only one Raft command,
// although a transaction can have thousands of commands in flight. The receiver may be nil.
func (a *activeTxnState) takeConfirmations() (taken []*coordinatorv1.TransactionCommand_Confirmation) {
	if a != nil {
		taken, a.unproposedConfirmations, a.proposedConfirmations =
			a.unproposedConfirmations, nil, append(a.proposedConfirmations, a.unproposedConfirmations...)
	}
	return taken
}

// settleProposedConfirmations handles the result of a Raft proposal that carried participants'
// confirmations of a commit or abort. If the proposal may not have been applied, it queues those
// confirmations to be proposed again.
func (a *activeTxnState) settleProposedConfirmations(
	taken []*coordinatorv1.TransactionCommand_Confirmation, err error,
) {
	if len(taken) == 0 {
		return
	}
	a.proposedConfirmations = slices.DeleteFunc(a.proposedConfirmations,
		func(c *coordinatorv1.TransactionCommand_Confirmation) bool { return slices.Contains(taken, c) })
	if _, wasApplied := errors.AsType[Error](err); err != nil && !wasApplied {
		a.unproposedConfirmations = append(a.unproposedConfirmations, taken...)
	}
}

// proposeConfirmations writes to the Raft log which participants have confirmed storing a commit or
// abort. It does nothing if all such confirmations have already been proposed.
func (c *Coordinator) proposeConfirmations(a *activeTxnState) {
	if len(a.unproposedConfirmations) > 0 {
		// The result can be ignored. If the proposal fails, the next AdvanceClock call retries it.
		c.propose(&coordinatorv1.TransactionCommand{Id: a.id}, func(CommandResult, error) {})
	}
}

// withConfirmationsApplied returns t as it will be once the confirmations that this leader has
// received are replicated. The result omits each participant that has confirmed storing a
// transaction's commit or abort. t is not modified, and may be nil.
func (c *Coordinator) withConfirmationsApplied(t *coordinatorv1.TransactionalState) *coordinatorv1.TransactionalState {
	a := c.activeTxnsByID[t.GetId()]
	if a == nil || len(a.unproposedConfirmations)+len(a.proposedConfirmations) == 0 {
		return t
	}

	u := txnStateUpdate{
		TransactionalState: proto.CloneOf(t),
		command: &coordinatorv1.TransactionCommand{
			Confirmations: slices.Concat(a.proposedConfirmations, a.unproposedConfirmations),
		},
	}

	u.applyConfirmations()
	return u.TransactionalState
}

// awaitConfirmations waits until the participants in groups have confirmed storing the result of
// every ended transaction of the transactional ID. It then runs the callback. If groups is nil, it
// waits for all participants except the partitions of deleted topics.
func (c *Coordinator) awaitConfirmations(id string, groups []uint64, then func(error)) {
	if c.shutdownErr != nil {
		then(c.shutdownErr)
		return
	}

	// Do not read c.activeTxnsByID directly, because it may not reflect a transaction that has just
	// ended. refreshActiveState updates it first.
	a := c.refreshActiveState(id)
	if a == nil {
		then(nil)
		return
	}

	w := confirmationWaiter{
		remainingParticipants: groups,
		deadlineMillis:        c.nowMillis + c.cfg.Limits.EndWaitMillis,
		onDone:                then,
	}

	if groups == nil {
		w.remainingParticipants = slices.Sorted(maps.Keys(a.unconfirmedEndCommands))
		w.skipsDeletedTopics = true
	}
	c.completeOrRequeueWaiter(a, w)
}

// completeOrRequeueWaiter completes the waiting request w if all its participants have confirmed
// the end of the transaction. It fails w if the deadline has passed or the Raft term has ended.
// Otherwise w waits for the next participant that has not confirmed.
func (c *Coordinator) completeOrRequeueWaiter(a *activeTxnState, w confirmationWaiter) {
	next := slices.IndexFunc(w.remainingParticipants, func(g uint64) bool {
		return len(a.unconfirmedEndCommands[g]) > 0 &&
			(!w.skipsDeletedTopics || c.cfg.Cluster.GroupStatus(raftcore.GroupID(g)) == GroupRunning)
	})
	switch {
	case c.shutdownErr == nil && next < 0:
		w.onDone(nil)
	case c.shutdownErr != nil || c.nowMillis > w.deadlineMillis:
		w.onDone(cmp.Or(c.shutdownErr, error(ErrPreviousTxnStillEnding)))
	default:
		w.remainingParticipants = w.remainingParticipants[next:]
		a.waiters[w.remainingParticipants[0]] = append(a.waiters[w.remainingParticipants[0]], w)
		c.needsRegularTicks = true
	}
}

// recheckWaiters goes through the client requests that wait for participants to confirm a commit or
// abort. It completes the requests that have all their confirmations, and fails those that have
// timed out.
func (c *Coordinator) recheckWaiters(a *activeTxnState) {
	for _, g := range slices.Sorted(maps.Keys(a.waiters)) {
		c.recheckParticipantWaiters(a, g)
	}
}

func (c *Coordinator) recheckParticipantWaiters(a *activeTxnState, g uint64) {
	waiters := a.waiters[g]
	delete(a.waiters, g)
	for _, w := range waiters {
		c.completeOrRequeueWaiter(a, w)
	}
}
