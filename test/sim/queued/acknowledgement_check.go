package queued

import (
	"errors"
	"math"
	"slices"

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
	a.mayBeInherited = a.deliveries[0].mayBeInheritedIn(a.currentTerm())
	for _, d := range a.deliveries {
		d.possible[a.action]++
		if !a.isForeign && a.action != share.Renew {
			d.recordUnlock(a.action == share.Release)
		}
	}
}

// currentTerm returns the highest possible term if the node has just removed the replica.
func (a *acknowledgement) currentTerm() uint64 {
	if published := a.node.PublishedStatus(a.group); published != nil {
		return published.Load().Term
	}
	return math.MaxUint64
}

func (d *delivery) mayBeInheritedIn(term uint64) bool {
	isRedelivery := func(other *delivery) bool {
		return other.fetch.ticket.Term == term && other.fetch.recoveryThen == d.fetch.recoveryThen
	}
	return d.fetch.usesReceipts && term > d.fetch.ticket.Term && !slices.ContainsFunc(d.job.deliveries, isRedelivery)
}

// checkRefusedAccept checks that only the worker's own failure keeps it from accepting an unfinished
// or dead record.
func (a *acknowledgement) checkRefusedAccept(d *delivery) {
	hasFailed := d.possible[share.Release]+d.possible[share.Reject]+d.possible[share.Return] > 0
	if hasFailed {
		return
	}

	request := &share.Describe{WithRanges: true}
	request.Reply = func(s share.Description, err error) {
		isInRange := func(r share.Range) bool { return contains(r.Span, d.job.offset) }
		if a.receive(request, err) && s.Epoch == d.fetch.ticket.Epoch && slices.ContainsFunc(s.Ranges, isInRange) {
			d.fetch.failf("a success is overruled by another worker's failure", "%v", d)
		}
	}
	a.runOn(a.node, func(Node) { a.send(request) })
}

// mayHaveLaterFailure reports whether the state can have forgotten that d's worker reported a failure.
func (d *delivery) mayHaveLaterFailure() bool {
	mayBeDead := d.confirmed == share.Reject || d.attempt >= d.fetch.subscription.Settings.AttemptsMax
	return d.confirmed != share.Accept && (mayBeDead || len(d.job.deliveries) > 1)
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

	if errors.Is(err, share.ErrReceiptUsed) {
		a.checkRefusedAccept(a.deliveries[0])
	}

	a.countIf(errors.Is(err, share.ErrNotLocked) && a.isForeign, ForeignAckRejected)
	a.countIf(errors.Is(err, share.ErrNotLocked) && !a.isForeign, StaleAckRejected)
	a.countIf(errors.Is(err, share.ErrReset), ResetReceiptRejected)
	a.countIf(errors.Is(err, share.ErrRecovered), RecoveredReceiptRejected)
}

// isLate reports whether d's lock had certainly ended when the acknowledgement arrived.
func (a *acknowledgement) isLate(d *delivery) bool {
	return !a.mayBeInherited && (a.node != d.fetch.node || a.arrivalMillis >= d.deadlineMillis)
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
	case a.action == share.Accept && f.usesReceipts && d.mayHaveLaterFailure():
	case d.confirmed != 0 && (a.action != share.Renew || d.confirmedTerm == f.ticket.Term):
		// A deposed leader can still renew, because a renewal writes nothing.
		fail("a delivery is acknowledged twice")
	}
}

func (a *acknowledgement) recordConfirmation(d *delivery) {
	a.Logf("%v: action %d for %v is confirmed", d.fetch.ledger, a.action, d)
	a.countIf(a.mayBeInherited && a.action != share.Accept, LockInherited)

	switch a.action {
	case share.Renew:
		a.CountEvent(Renewed)
		a.countIf(a.mayBeInherited && d.mustBeLocked(), LeadershipHandedOver)
		d.lockTerm = a.currentTerm()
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
	d.confirmedTerm = a.currentTerm()

	// A deposed leader can confirm after its successor has delivered the record.
	for _, other := range d.job.deliveries {
		if other.fetch.ticket.Term > d.confirmedTerm {
			other.checkAfterConfirmed(d)
		}
	}
}
