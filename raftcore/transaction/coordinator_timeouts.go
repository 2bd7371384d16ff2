package transaction

import (
	"sync/atomic"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
)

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
