package queued

import (
	"errors"
	"math"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore/share"
	"github.com/multiraftd/multiraftd/router/outcome"
)

func (d *delivery) recordUnlock(isFailure bool) {
	d.mayBeUnlocked = true
	if isFailure {
		d.failedMillisMin = min(d.failedMillisMin, d.fetch.NowMillis())
	}
}

func (a *acknowledgement) recordArrival() {
	a.arrivalMillis = a.node.SteadyMillis()
	for _, d := range a.deliveries {
		d.possible[a.action]++
		if !a.isForeign && a.action != share.Renew {
			d.recordUnlock(a.action == share.Release)
		}
	}
}

// recordFailure withdraws the acknowledgement if its error is definite, so that it can no longer
// justify a finished or dead record.
func (a *acknowledgement) recordFailure(err error) {
	if err == nil || outcome.IsUnknown(outcome.OfReply(&actors.ShareRequest{Request: &share.Acknowledge{}}, err)) {
		return
	}

	for _, d := range a.deliveries {
		d.possible[a.action]--
	}

	a.countIf(errors.Is(err, share.ErrNotLocked) && a.isForeign, ForeignAckRejected)
	a.countIf(errors.Is(err, share.ErrNotLocked) && !a.isForeign, StaleAckRejected)
	a.countIf(errors.Is(err, share.ErrReset), ResetReceiptRejected)
	a.countIf(errors.Is(err, share.ErrRecovered), RecoveredReceiptRejected)
}

// isLate reports whether d's lock had certainly ended when the acknowledgement arrived.
func (a *acknowledgement) isLate(d *delivery) bool {
	return a.node != d.fetch.node || a.arrivalMillis >= d.deadlineMillis
}

func (a *acknowledgement) checkConfirmation(d *delivery) {
	f := d.fetch
	fail := func(invariant string) { f.failf(invariant, "action %d for %v", a.action, d) }

	switch {
	case a.isForeign:
		fail("another member's acknowledgement succeeds")
	case a.recovery != f.recoveryThen:
		fail("an acknowledgement from before a disaster recovery succeeds")
	case a.subscription.ID != f.subscription.ID || a.subscription.Epoch > f.ticket.Epoch:
		fail("an acknowledgement from before a reset succeeds")
	case a.isLate(d) && (a.action != share.Accept || !f.usesReceipts):
		fail("an acknowledgement succeeds without a lock")
	case d.confirmed != 0 && (a.action != share.Renew || d.confirmedTerm == f.ticket.Term):
		// A deposed leader can still renew, because a renewal writes nothing.
		fail("a delivery is acknowledged twice")
	}
}

func (a *acknowledgement) recordConfirmation(d *delivery) {
	a.Logf("%v: action %d for %v is confirmed", d.fetch.ledger, a.action, d)
	switch a.action {
	case share.Renew:
		a.CountEvent(Renewed)
		d.deadlineMillis = a.node.SteadyMillis() + lockMillis
		return
	case share.Accept:
		a.AcceptedRecords++
		a.CountEvent(Accepted)
		a.countIf(a.isLate(d), AcceptedLate)
	case share.Reject:
		a.CountEvent(Rejected)
	case share.Release, share.Return:
		a.CountEvent(Released)
	}

	d.confirmed = a.action
	d.confirmedTerm = math.MaxUint64 // unknown if the node has just removed the replica
	if board := a.node.Board(a.group); board != nil {
		d.confirmedTerm = board.Load().Term
	}

	// A deposed leader can confirm after its successor has delivered the record.
	for _, other := range d.job.deliveries {
		if other.fetch.ticket.Term > d.confirmedTerm {
			other.checkAfterConfirmed(d)
		}
	}
}
