package transaction

import (
	"cmp"
	"slices"
	"sync/atomic"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
)

// expiredIDsPerCallMax limits how many transactional IDs one call of ExpireIDs deletes.
const expiredIDsPerCallMax = 2000

func (c *Coordinator) abortIfTimedOut(a *activeTxnState) {
	t := c.state.byID[a.id]
	if t.GetOpen() == nil || compareTxnNumbers(t.GetOpen().GetNumber(), a.deadlineTxnNumber) != 0 ||
		c.nowMillis <= a.deadlineMillis || a.isAborting {
		return
	}
	a.isAborting = true
	// If the abort fails, the next AdvanceClock call retries it.
	c.forceAbort(t, &c.cfg.Counters.TimedOut, func(error) { a.isAborting = false })
}

// forceAbort proposes to abort the open transaction of t. The command has no effect if the
// transaction ends before the command is applied.
func (c *Coordinator) forceAbort(t *coordinatorv1.TransactionalState, counter *atomic.Uint64, then func(error)) {
	op := &coordinatorv1.TransactionCommand_ForceAbort{ForceAbort: t.GetOpen().GetNumber()}
	c.propose(&coordinatorv1.TransactionCommand{Id: t.GetId(), Operation: op}, func(_ CommandResult, err error) {
		if err == nil {
			counter.Add(1)
		}
		then(err)
	})
}

// ExpireIDs deletes the transactional IDs that have been unused for too long. unixMillis is the
// current time according to a majority of the replicas' clocks.
func (c *Coordinator) ExpireIDs(unixMillis int64) {
	idleMillis := c.cfg.Limits.IDIdleMillis
	excess := len(c.state.byID) - c.cfg.Limits.IDs/2
	var candidates []*coordinatorv1.TransactionalState
	for _, t := range c.state.byID { // sorted below, so map order does not matter
		age := unixMillis - t.GetUpdatedMs()
		if allTransactionsFinished(t) && (age > idleMillis || excess > 0 && age > idleMillis/7) {
			candidates = append(candidates, t)
		}
	}

	slices.SortFunc(candidates, func(a, b *coordinatorv1.TransactionalState) int {
		return cmp.Or(cmp.Compare(a.GetUpdatedMs(), b.GetUpdatedMs()), cmp.Compare(a.GetId(), b.GetId()))
	})
	for i, t := range candidates {
		if i == expiredIDsPerCallMax || i >= excess && unixMillis-t.GetUpdatedMs() <= idleMillis {
			return
		}

		op := &coordinatorv1.TransactionCommand_ExpireIfUpdatedByMs{ExpireIfUpdatedByMs: t.GetUpdatedMs()}
		c.propose(&coordinatorv1.TransactionCommand{Id: t.GetId(), Operation: op}, func(_ CommandResult, err error) {
			if err == nil {
				// Count only successful deletions. After an error, either the transactional ID is
				// in use again, or the next ExpireIDs call retries the deletion.
				c.cfg.Counters.ExpiredIDs.Add(1)
			}
		})
	}
}
