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

// activeID is the leader's state for a transactional ID that has an unfinished transaction.
type activeID struct {
	id string

	// The number of the transaction that deadlineMillis applies to.
	timed          *coordinatorv1.TransactionNumber
	deadlineMillis int64
	isAborting     bool

	// unconfirmed maps a participant's Raft group ID to the commit and abort commands that the
	// participant has not confirmed yet, oldest first.
	unconfirmed map[uint64][]*pendingEnd
	// newestEnded is the number of the last transaction that was added to the unconfirmed map.
	newestEnded *coordinatorv1.TransactionNumber
	// hasRunningParticipant is true if, at the last check, some participant in unconfirmed was in
	// service. It is false if all of them were partitions of deleted topics.
	hasRunningParticipant bool
	// confirmed holds the participants' confirmations of end commands that have not been proposed
	// to the Raft log yet. storing holds those that are proposed but not yet applied.
	confirmed, storing []*coordinatorv1.TransactionCommand_Confirmation
	// waiters holds the waiting requests, keyed by the participant that each is currently waiting
	// for.
	waiters map[uint64][]confirmationWaiter
}

type pendingEnd struct {
	command *coordinatorv1.ParticipantCommand
	resend  resendTimer
}

// confirmationWaiter is a client request that waits until participants have confirmed storing the
// results of ended transactions.
type confirmationWaiter struct {
	groups         []uint64 // the participants that may not have confirmed yet
	skipsSuspended bool
	deadlineMillis int64
	then           func(error)
}

// track updates the leader's in-memory state for a transactional ID from the replicated state, and
// sends any new end commands. It returns nil if the ID has no unfinished transaction and is not in
// c.active.
func (c *Coordinator) track(id string) *activeID {
	t, a := c.state.byID[id], c.active[id]
	if a == nil && isIdle(t) {
		return nil
	}
	if c.isBusy = true; a == nil {
		a = &activeID{id: id, unconfirmed: map[uint64][]*pendingEnd{}, waiters: map[uint64][]confirmationWaiter{}}
		c.active[id], c.activeInOrder = a, append(c.activeInOrder, a)
	}
	if t == nil {
		// The transactional ID has expired. If it is used again, its transaction numbers restart.
		a.timed, a.newestEnded = nil, nil
	}
	if open := t.GetOpen(); open != nil && compareNumbers(open.GetNumber(), a.timed) != 0 {
		a.timed, a.deadlineMillis = open.GetNumber(), c.nowMillis+int64(t.GetTimeoutMs())
	}
	hasNewEnds := false
	for _, e := range t.GetEnding() {
		if compareNumbers(e.GetNumber(), a.newestEnded) <= 0 {
			continue
		}
		a.newestEnded, hasNewEnds = e.GetNumber(), true
		command := &coordinatorv1.ParticipantCommand{Id: id, Producer: e.GetProducer(), Number: e.GetNumber(), Result: e.GetResult()}
		for _, g := range e.GetParticipants() {
			a.unconfirmed[g] = append(a.unconfirmed[g], &pendingEnd{command: command})
		}
	}
	if hasNewEnds {
		c.sendEnds(a)
	}
	return a
}

// sendEnds sends each participant the oldest commit or abort command that it has not confirmed, if
// the command's resend timer is due.
func (c *Coordinator) sendEnds(a *activeID) {
	a.hasRunningParticipant = false
	for _, g := range slices.Sorted(maps.Keys(a.unconfirmed)) {
		switch c.cfg.Cluster.GroupStatus(raftcore.GroupID(g)) {
		case GroupRunning:
			a.hasRunningParticipant = true
			c.sendOldestEnd(a, g)
		case GroupDeleted:
			for len(a.unconfirmed[g]) > 0 {
				a.confirmOldestEnd(g)
			}
		}
	}
}

func (c *Coordinator) sendOldestEnd(a *activeID, g uint64) {
	e := a.unconfirmed[g][0]
	if isDue, isRetry := e.resend.takeAttempt(c.nowMillis); isDue {
		c.cfg.Cluster.Send(raftcore.GroupID(g), c.newEndRequest(e.command), isRetry)
	}
}

func (c *Coordinator) newEndRequest(end *coordinatorv1.ParticipantCommand) *coordinatorv1.TransactionMessage {
	return &coordinatorv1.TransactionMessage{FromGroup: uint64(c.cfg.Group), Message: &coordinatorv1.TransactionMessage_EndRequest{EndRequest: end}}
}

// recordConfirmation handles participant g's confirmation that it has stored the commit or abort of
// a transaction.
func (c *Coordinator) recordConfirmation(end *coordinatorv1.ParticipantCommand, g uint64) {
	a := c.active[end.GetId()]
	if a == nil || len(a.unconfirmed[g]) == 0 {
		return
	}
	if oldest := a.unconfirmed[g][0].command; compareNumbers(oldest.GetNumber(), end.GetNumber()) != 0 || !isSameProducer(oldest.GetProducer(), end.GetProducer()) {
		return
	}
	if a.confirmOldestEnd(g); len(a.unconfirmed[g]) > 0 {
		c.sendOldestEnd(a, g)
	}
	c.isBusy = true
	c.runWaitersOf(a, g)
}

func (a *activeID) confirmOldestEnd(g uint64) {
	number := a.unconfirmed[g][0].command.GetNumber()
	if a.unconfirmed[g] = a.unconfirmed[g][1:]; len(a.unconfirmed[g]) == 0 {
		delete(a.unconfirmed, g)
	}
	i := slices.IndexFunc(a.confirmed, func(c *coordinatorv1.TransactionCommand_Confirmation) bool {
		return compareNumbers(c.GetNumber(), number) == 0
	})
	if i < 0 {
		i, a.confirmed = len(a.confirmed), append(a.confirmed, &coordinatorv1.TransactionCommand_Confirmation{Number: number})
	}
	a.confirmed[i].Participants = append(a.confirmed[i].Participants, g)
}

// takeConfirmations returns the participants' confirmations that have not been proposed yet, and
// marks them as in flight. Each confirmation is attached to only one command, because a transaction
// can have thousands of commands in flight when it adds participants. The receiver may be nil.
func (a *activeID) takeConfirmations() (taken []*coordinatorv1.TransactionCommand_Confirmation) {
	if a != nil {
		taken, a.confirmed, a.storing = a.confirmed, nil, append(a.storing, a.confirmed...)
	}
	return taken
}

// finishStoring handles the result of a proposed command that included the confirmations in taken.
// If the command may not have been applied, the confirmations are queued to be proposed again.
func (a *activeID) finishStoring(taken []*coordinatorv1.TransactionCommand_Confirmation, err error) {
	if len(taken) == 0 {
		return
	}
	a.storing = slices.DeleteFunc(a.storing, func(c *coordinatorv1.TransactionCommand_Confirmation) bool { return slices.Contains(taken, c) })
	if _, wasApplied := errors.AsType[Error](err); err != nil && !wasApplied {
		a.confirmed = append(a.confirmed, taken...)
	}
}

// storeConfirmations proposes a command that only records which participants have confirmed the end
// of a transaction. It does nothing if other commands already include all such confirmations.
func (c *Coordinator) storeConfirmations(a *activeID) {
	if len(a.confirmed) > 0 {
		// If the proposal fails, the next AdvanceClock call retries it.
		c.propose(&coordinatorv1.TransactionCommand{Id: a.id}, func(Result, error) {})
	}
}

// withoutConfirmed returns t without the participants that have already confirmed the end of a
// transaction, even if their confirmations are not replicated yet. t is not modified, and may be
// nil.
func (c *Coordinator) withoutConfirmed(t *coordinatorv1.TransactionalState) *coordinatorv1.TransactionalState {
	a := c.active[t.GetId()]
	if a == nil || len(a.confirmed)+len(a.storing) == 0 {
		return t
	}
	u := stateUpdate{TransactionalState: proto.CloneOf(t), command: &coordinatorv1.TransactionCommand{Confirmations: slices.Concat(a.storing, a.confirmed)}}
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
	// Call track instead of reading c.active. A command may have just ended a transaction, and its
	// callback, which updates c.active, may not have run yet.
	a := c.track(id)
	if a == nil {
		then(nil)
		return
	}
	w := confirmationWaiter{groups: groups, deadlineMillis: c.nowMillis + c.cfg.Limits.EndWaitMillis, then: then}
	if groups == nil {
		w.groups, w.skipsSuspended = slices.Sorted(maps.Keys(a.unconfirmed)), true
	}
	c.continueWaiter(a, w)
}

// continueWaiter completes the waiting request w if all its participants have confirmed the end of
// the transaction. It fails w if the deadline has passed or the Raft term has ended. Otherwise w
// waits for the next participant that has not confirmed.
func (c *Coordinator) continueWaiter(a *activeID, w confirmationWaiter) {
	next := slices.IndexFunc(w.groups, func(g uint64) bool {
		return len(a.unconfirmed[g]) > 0 && (!w.skipsSuspended || c.cfg.Cluster.GroupStatus(raftcore.GroupID(g)) == GroupRunning)
	})
	switch {
	case c.shutdownErr == nil && next < 0:
		w.then(nil)
	case c.shutdownErr != nil || c.nowMillis > w.deadlineMillis:
		w.then(cmp.Or(c.shutdownErr, error(ErrPreviousStillEnding)))
	default:
		w.groups = w.groups[next:]
		a.waiters[w.groups[0]], c.isBusy = append(a.waiters[w.groups[0]], w), true
	}
}

// runWaiters rechecks each request that waits for participants' confirmations. It completes the
// requests that have all their confirmations, and fails those that have timed out.
func (c *Coordinator) runWaiters(a *activeID) {
	for _, g := range slices.Sorted(maps.Keys(a.waiters)) {
		c.runWaitersOf(a, g)
	}
}

func (c *Coordinator) runWaitersOf(a *activeID, g uint64) {
	waiters := a.waiters[g]
	delete(a.waiters, g)
	for _, w := range waiters {
		c.continueWaiter(a, w)
	}
}
