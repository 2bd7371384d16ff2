package queued

import (
	"errors"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/raftcore/share"
)

const (
	workDurationMax = 200 * time.Millisecond
	// stallDurationMax lets a worker outlast its lock, and often a reset or a disaster recovery.
	stallDurationMax = 4 * lockDuration
)

type workerKind int

const (
	ordinary    workerKind = iota
	broken                 // fails every job immediately
	prefetching            // has a session, and runs its jobs one after another
)

// acknowledgement is a request that applies one action to deliveries of one fetch.
type acknowledgement struct {
	replica       // the receiver, whose ledger can be newer than that of the fetch
	deliveries    []*delivery
	action        share.Action
	isForeign     bool  // another member sends the request
	arrivalMillis int64 // on the node's monotonic clock
	// mayBeInherited means that a later leader gets the request, and has not delivered the record.
	mayBeInherited bool
}

// work decides what the worker does with the records.
func (f *fetch) work(kind workerKind) {
	isInOutage := f.outageStartMillis <= f.NowMillis() && f.NowMillis() < f.outageEndMillis && !f.isDraining
	switch {
	case kind == broken || isInOutage:
		f.countIf(kind == broken, FailedAtOnce)
		f.countIf(isInOutage, FailedInOutage)
		for part := range slices.Chunk(f.deliveries, 1) {
			f.acknowledge(&acknowledgement{deliveries: part, action: share.Release})
		}

	case kind == prefetching:
		f.CountEvent(Prefetched)
		f.workInOrder(f.deliveries)

	default:
		f.workConcurrently()
	}
}

// workInOrder is so slow that the later locks expire. A poison record closes the session.
func (f *fetch) workInOrder(left []*delivery) {
	switch {
	case len(left) == 0:
	case left[0].job.isPoison:
		f.releaseAll(share.Closed)
	default:
		f.afterUpTo(lockDuration/2, func() {
			f.acknowledge(&acknowledgement{deliveries: left[:1], action: share.Accept})
			f.workInOrder(left[1:])
		})
	}
}

func (f *fetch) workConcurrently() {
	if !f.isDraining && f.rnd.IntN(12) == 0 {
		f.afterUpTo(workDurationMax, f.crash)
		return
	}

	if f.closesOnPoison && slices.ContainsFunc(f.deliveries, func(d *delivery) bool { return d.job.isPoison }) {
		f.CountEvent(WorkerClosed)
		f.releaseAll(share.Closed)
		return
	}

	partSize := 1
	if !f.usesReceipts {
		partSize += f.rnd.IntN(6)
	}

	healthy := slices.DeleteFunc(slices.Clone(f.deliveries), func(d *delivery) bool { return d.job.isPoison })
	for part := range slices.Chunk(healthy, partSize) {
		f.workOn(part)
	}
}

func (f *fetch) workOn(part []*delivery) {
	sendWithin := func(limit time.Duration, action share.Action, isForeign bool) {
		f.afterUpTo(limit, func() {
			f.acknowledge(&acknowledgement{
				deliveries: part,
				action:     action,
				isForeign:  isForeign,
			})
		})
	}

	duration := workDurationMax
	switch percent := f.rnd.IntN(100); {
	case f.isDraining:
	case percent < 15:
		duration = stallDurationMax
	case percent < 25:
		duration = 2 * lockDuration
		sendWithin(lockDuration*5/4, share.Renew, false)
	case percent < 35: // the worker acknowledges twice
		sendWithin(lockDuration, f.randomAction(), false)
	case percent < 40:
		sendWithin(workDurationMax, f.randomAction(), true)
	}

	sendWithin(duration, f.randomAction(), false)
}

func (w *Workload) randomAction() share.Action {
	switch percent := w.rnd.IntN(100); {
	case percent < 65:
		return share.Accept
	case percent < 85:
		return share.Release
	case percent < 92:
		return share.Return
	default:
		return share.Reject
	}
}

// crash ends the worker without acknowledgements. Only the end of a session releases its locks.
func (f *fetch) crash() {
	f.CountEvent(WorkerCrashed)
	if !f.usesReceipts {
		f.releaseAll([]share.Ending{share.Withdrawn, share.Closed, share.Broken}[f.rnd.IntN(3)])
	}
}

func (f *fetch) releaseAll(ending share.Ending) {
	f.runOnReplica(f.node, f.target, func(r replica) {
		// A close fails only the first record that is still locked, unless that one has failed before.
		isFailure, failsAll := ending != share.Withdrawn, ending == share.Broken
		for _, d := range f.deliveries {
			d.recordUnlock(isFailure)
			failsAll = failsAll || d.attempt > 1
			isFailure = isFailure && (failsAll || d.job.mayBeDone())
			d.mayBeClosed = d.mayBeClosed || ending == share.Closed
		}
		r.dispatch(&share.ReleaseAll{Owner: f.owner, Ending: ending})
	})
}

func (f *fetch) acknowledge(a *acknowledgement) {
	f.runOnReplica(f.Leader(f.group), f.target, func(r replica) {
		a.replica = r
		a.recordArrival()
		if f.usesReceipts && !a.isForeign {
			a.sendReceipt(f)
		} else {
			a.sendInSession(f)
		}
	})
}

func (a *acknowledgement) sendInSession(f *fetch) {
	request := &share.Acknowledge{Owner: f.owner}
	if a.isForeign {
		request.Owner = share.Owner(a.newID())
	}

	var all []share.Acknowledgement
	for _, d := range a.deliveries {
		if n := len(all); n > 0 && all[n-1].End == d.job.offset {
			all[n-1].End++
		} else {
			all = append(all, share.Acknowledgement{Span: share.SpanOf(d.job.offset), Action: a.action})
		}
	}

	request.Acknowledgements = all
	request.Reply = func(err error) { a.onReply(request, err) }
	a.send(request)
}

func (a *acknowledgement) sendReceipt(f *fetch) {
	text := share.Receipt{
		TopicID:   f.Topic.GetTopicId(),
		Partition: f.partition,
		Offset:    a.deliveries[0].job.offset,
		Ticket:    f.ticket,
		Recovery:  f.recoveryThen,
	}.Sign(f.receiptKey)

	receipt, err := share.ParseReceipt(text, a.recovery, func(uint64) []byte { return a.receiptKey })
	if err != nil {
		a.recordFailure(err)
		return
	}

	request := &share.AcknowledgeReceipt{Receipt: receipt, Action: a.action}
	request.Reply = func(err error) {
		// A late accept ends the lock of another worker, even if its proposal then fails.
		if _, isRejected := errors.AsType[share.Rejection](err); a.action == share.Accept && !isRejected {
			for _, d := range a.deliveries[0].job.deliveries {
				d.mayBeUnlocked = true
			}
		}
		a.onReply(request, err)
	}
	a.send(request)
}

func (a *acknowledgement) onReply(request share.Request, err error) {
	isConfirmed := a.receive(request, err)
	if !isConfirmed {
		a.recordFailure(err)
		return
	}

	for _, d := range a.deliveries {
		a.checkConfirmation(d)
		a.recordConfirmation(d)
	}
}
