package transaction

import (
	"cmp"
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
	// confirmed holds the confirmations that are not in the replicated state yet.
	confirmed              []*coordinatorv1.TransactionCommand_Confirmation
	isStoringConfirmations bool
	waiters                []confirmationWaiter
}

type pendingEnd struct {
	command *coordinatorv1.ParticipantCommand
	resend  resendTimer
}

// confirmationWaiter is a request that waits until participants have confirmed all end commands.
type confirmationWaiter struct {
	groups         []uint64 // nil for all running participants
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
		a = &activeID{id: id, unconfirmed: map[uint64][]*pendingEnd{}}
		c.active[id], c.activeInOrder = a, append(c.activeInOrder, a)
	}
	if t == nil { // the ID has expired, so its numbers start again
		a.timed, a.newestEnded = nil, nil
	}
	if open := t.GetOpen(); open != nil && compareNumbers(open.GetNumber(), a.timed) != 0 {
		a.timed, a.deadlineMillis = open.GetNumber(), c.nowMillis+int64(t.GetTimeoutMs())
	}
	a.dropStoredConfirmations(t)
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
	c.runWaiters(a)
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

// confirmations returns the confirmations to include in a command. a may be nil.
func (a *activeID) confirmations() []*coordinatorv1.TransactionCommand_Confirmation {
	if a == nil {
		return nil
	}
	return a.confirmed
}

// dropStoredConfirmations forgets the confirmations that the replicated state t already reflects.
func (a *activeID) dropStoredConfirmations(t *coordinatorv1.TransactionalState) {
	a.confirmed = slices.DeleteFunc(a.confirmed, func(c *coordinatorv1.TransactionCommand_Confirmation) bool {
		var missing []uint64
		for _, e := range t.GetEnding() {
			if compareNumbers(e.GetNumber(), c.GetNumber()) == 0 {
				missing = e.GetParticipants()
			}
		}
		c.Participants = slices.DeleteFunc(c.Participants, func(g uint64) bool { return !containsSorted(missing, g) })
		return len(c.Participants) == 0
	})
}

// storeConfirmations proposes the confirmations that no other command has carried.
func (c *Coordinator) storeConfirmations(a *activeID) {
	if len(a.confirmed) > 0 && !a.isStoringConfirmations {
		a.isStoringConfirmations = true
		c.propose(&coordinatorv1.TransactionCommand{Id: a.id}, func(Result, error) { a.isStoringConfirmations = false }) // the next tick retries
	}
}

// withoutConfirmed returns t, which may be nil, as it will be once all confirmations are stored.
func (c *Coordinator) withoutConfirmed(t *coordinatorv1.TransactionalState) *coordinatorv1.TransactionalState {
	confirmed := c.active[t.GetId()].confirmations()
	if len(confirmed) == 0 {
		return t
	}
	u := stateUpdate{TransactionalState: proto.CloneOf(t), command: &coordinatorv1.TransactionCommand{Confirmations: confirmed}}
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
	if a == nil || c.haveConfirmed(a, groups) {
		then(nil)
		return
	}
	a.waiters = append(a.waiters, confirmationWaiter{groups, c.nowMillis + c.cfg.Limits.EndWaitMillis, then})
}

func (c *Coordinator) haveConfirmed(a *activeID, groups []uint64) bool {
	if groups != nil {
		return !slices.ContainsFunc(groups, func(g uint64) bool { return len(a.unconfirmed[g]) > 0 })
	}
	for g := range a.unconfirmed { // any match is enough, so order does not matter
		if c.cfg.Cluster.GroupStatus(raftcore.GroupID(g)) == GroupRunning {
			return false
		}
	}
	return true
}

// runWaiters completes the waiting requests that can continue or have waited too long.
func (c *Coordinator) runWaiters(a *activeID) {
	waiters := a.waiters
	a.waiters = nil
	for _, w := range waiters {
		switch {
		case c.shutdownErr == nil && c.haveConfirmed(a, w.groups):
			w.then(nil)
		case c.shutdownErr != nil || c.nowMillis > w.deadlineMillis:
			w.then(cmp.Or(c.shutdownErr, error(ErrPreviousStillEnding)))
		default:
			a.waiters, c.isBusy = append(a.waiters, w), true
		}
	}
}
