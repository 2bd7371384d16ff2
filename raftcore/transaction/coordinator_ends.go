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

// This file sends end commands to participants, and holds the requests that wait for them.

// activeID is the leader's state for a transactional ID that has an unfinished transaction.
type activeID struct {
	id string

	timed          *coordinatorv1.TransactionNumber // the transaction that deadlineMillis is for
	deadlineMillis int64
	isAborting     bool

	// unconfirmed holds the end commands that each participant has not confirmed, oldest first.
	unconfirmed map[uint64][]*pendingEnd
	newestEnded *coordinatorv1.TransactionNumber // the last transaction added to unconfirmed
	// hasRunningParticipant is false if unconfirmed had only suspended groups when last checked.
	hasRunningParticipant bool
	// confirmed holds the confirmations that are not proposed yet, and storing those in flight.
	confirmed, storing []*coordinatorv1.TransactionCommand_Confirmation
	waiters            map[uint64][]confirmationWaiter // by the first of their groups
}

type pendingEnd struct {
	command *coordinatorv1.ParticipantCommand
	resend  resendTimer
}

// confirmationWaiter is a request that waits until participants have confirmed all end commands.
type confirmationWaiter struct {
	groups         []uint64 // the participants that are left to check
	skipsSuspended bool
	deadlineMillis int64
	then           func(error)
}

// track brings the leader's state of an ID up to date with its replicated state. It returns nil if
// the ID is not active.
func (c *Coordinator) track(id string) *activeID {
	t, a := c.state.byID[id], c.active[id]
	if a == nil && isIdle(t) {
		return nil
	}
	if c.isBusy = true; a == nil {
		a = &activeID{id: id, unconfirmed: map[uint64][]*pendingEnd{}, waiters: map[uint64][]confirmationWaiter{}}
		c.active[id], c.activeInOrder = a, append(c.activeInOrder, a)
	}
	if t == nil { // the ID has expired, so its numbers start again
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

// sendEnds sends each participant its oldest unconfirmed end command, if an attempt is due.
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

// recordConfirmation handles the report that participant g has committed an end command.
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

// takeConfirmations returns the confirmations to include in a command. Only one command carries each
// confirmation, because a transaction can add thousands of participants concurrently. a may be nil.
func (a *activeID) takeConfirmations() (taken []*coordinatorv1.TransactionCommand_Confirmation) {
	if a != nil {
		taken, a.confirmed, a.storing = a.confirmed, nil, append(a.storing, a.confirmed...)
	}
	return taken
}

// finishStoring handles the result of the command that carried the given confirmations.
func (a *activeID) finishStoring(taken []*coordinatorv1.TransactionCommand_Confirmation, err error) {
	if len(taken) == 0 {
		return
	}
	a.storing = slices.DeleteFunc(a.storing, func(c *coordinatorv1.TransactionCommand_Confirmation) bool { return slices.Contains(taken, c) })
	if _, wasApplied := errors.AsType[Error](err); err != nil && !wasApplied {
		a.confirmed = append(a.confirmed, taken...)
	}
}

// storeConfirmations proposes the confirmations that no other command has carried.
func (c *Coordinator) storeConfirmations(a *activeID) {
	if len(a.confirmed) > 0 {
		c.propose(&coordinatorv1.TransactionCommand{Id: a.id}, func(Result, error) {}) // the next tick retries
	}
}

// withoutConfirmed returns t, which may be nil, as it will be once all confirmations are stored.
func (c *Coordinator) withoutConfirmed(t *coordinatorv1.TransactionalState) *coordinatorv1.TransactionalState {
	a := c.active[t.GetId()]
	if a == nil || len(a.confirmed)+len(a.storing) == 0 {
		return t
	}
	u := stateUpdate{TransactionalState: proto.CloneOf(t), command: &coordinatorv1.TransactionCommand{Confirmations: slices.Concat(a.storing, a.confirmed)}}
	u.applyConfirmations()
	return u.TransactionalState
}

// awaitConfirmations calls then once the given participants have confirmed all ended transactions
// of an ID. If groups is nil, it waits for all participants whose topics are not deleted.
func (c *Coordinator) awaitConfirmations(id string, groups []uint64, then func(error)) {
	if c.shutdownErr != nil {
		then(c.shutdownErr)
		return
	}
	// The callback of a command that has just ended a transaction may not have run yet.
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

// continueWaiter completes a request, or makes it wait for its next unconfirmed participant.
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

// runWaiters completes the waiting requests that can continue or have waited too long.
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
