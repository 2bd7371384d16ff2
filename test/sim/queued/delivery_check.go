package queued

import (
	"slices"

	"github.com/multiraftd/multiraftd/raftcore/share"
)

// lockTrueMillisMin is the duration of a lock on the fastest simulated clock.
const lockTrueMillisMin = lockMillis * 9 / 10

// recordDeliveries checks the records that a Settle has just locked, and adds them to the ledger.
func (f *fetch) recordDeliveries(c share.Collected) {
	records := f.decodeBatches(c.Batches)
	for _, sent := range c.Sent {
		for o := sent.First; o < sent.End; o++ {
			if len(records) == 0 || records[0].offset != o {
				f.failf("a locked offset has no record in the response", "offset %d of %v", o, c.Sent)
				return
			}

			f.recordDelivery(f.jobOf(records[0]), sent.Attempt)
			records = records[1:]
		}
	}

	if len(records) > 0 {
		f.failf("a record is delivered without a lock", "offset %d, with locks on %v", records[0].offset, c.Sent)
	}
}

func (f *fetch) recordDelivery(j *job, attempt int) {
	d := &delivery{
		fetch:           f,
		job:             j,
		attempt:         attempt,
		deliveredMillis: f.NowMillis(),
		lockTerm:        f.ticket.Term,
		deadlineMillis:  f.node.SteadyMillis() + lockMillis,
		failedMillisMin: f.NowMillis() + lockTrueMillisMin,
	}

	f.Logf("%v: %v is delivered", f.ledger, d)
	if f.subscription.Settings.ReadCommitted && j.isUncommitted {
		f.failf("a record of an open or aborted transaction is delivered", "%v", d)
	}
	if attempt > 1 {
		d.checkRetry()
	}

	for _, earlier := range j.deliveries {
		// A disaster recovery can lose any acknowledgement.
		if earlier.fetch.recoveryThen == f.recoveryThen {
			d.checkAfter(earlier)
		}
	}

	j.deliveries = append(j.deliveries, d)
	f.deliveries = append(f.deliveries, d)
}

func (d *delivery) checkAfter(earlier *delivery) {
	f := d.fetch
	term := f.ticket.Term
	f.countIf(term > earlier.fetch.ticket.Term && !earlier.mayBeUnlocked, RedeliveredByNewLeader)

	if term == earlier.lockTerm && !earlier.mayBeUnlocked && f.node.SteadyMillis() < earlier.deadlineMillis {
		f.failf("a record has two locks in one term", "%v and %v", earlier, d)
	}
	if earlier.mustBeLocked() {
		f.failf("a planned transfer loses a lock", "%v and %v", earlier, d)
	}
	if earlier.confirmed != 0 && term >= earlier.confirmedTerm {
		d.checkAfterConfirmed(earlier)
	}
}

// mustBeLocked reports whether the lock of a receipt has met nothing but planned transfers.
func (d *delivery) mustBeLocked() bool {
	f := d.fetch
	return f.calmSinceMillis != 0 && d.deliveredMillis >= f.calmSinceMillis && f.usesReceipts &&
		!d.mayBeUnlocked && f.NowMillis() < d.failedMillisMin
}

// checkAfterConfirmed checks a delivery by a leader that has applied an earlier acknowledgement.
func (d *delivery) checkAfterConfirmed(earlier *delivery) {
	f := d.fetch
	switch {
	case earlier.confirmed == share.Accept:
		f.failf("a record is delivered after its confirmed accept", "%v after %v", d, earlier)
	case slices.ContainsFunc(f.retriedSpans[f.target], func(s share.Span) bool { return contains(s, d.job.offset) }):
		// An operator's retry revives the record and restarts its attempts.
	case earlier.confirmed == share.Reject:
		f.failf("a record is delivered after its confirmed reject", "%v after %v", d, earlier)
	case earlier.confirmed == share.Release && d.attempt <= earlier.attempt:
		f.failf("a confirmed release is not counted", "%v after %v", d, earlier)
	}
}

// checkRetry checks that the previous attempt can have failed at least one backoff ago.
func (d *delivery) checkRetry() {
	f := d.fetch
	s := &f.subscription.Settings
	backoff := min(s.BackoffMillis<<(d.attempt-2), s.BackoffMillisMax)
	isDue := func(earlier *delivery) bool {
		return earlier.attempt == d.attempt-1 && earlier.confirmed != share.Return &&
			earlier.failedMillisMin+max(0, backoff-f.ClockErrorMillis()) <= f.NowMillis()
	}

	f.countIf(backoff > f.ClockErrorMillis(), RetriedAfterBackoff)
	followsClose := func(earlier *delivery) bool { return d.attempt == 2 && earlier.mayBeClosed }
	if d.attempt > s.AttemptsMax && !slices.ContainsFunc(d.job.deliveries, followsClose) {
		f.failf("a record has too many attempts", "%v, with a limit of %d", d, s.AttemptsMax)
	}
	if !slices.ContainsFunc(d.job.deliveries, isDue) {
		f.failf("a retry is early", "%v with a backoff of %d ms, after %v", d, backoff, d.job.deliveries)
	}
}

func (f *fetch) checkSize(r *share.Reserve) {
	s := &f.subscription.Settings
	if limit := min(r.RecordsMax, s.LocksMax); int64(len(f.deliveries)) > limit {
		f.failf("a fetch has too many records", "%v, with a limit of %d", f.deliveries, limit)
	}

	isLastRetry := func(d *delivery) bool { return d.attempt > 1 && d.attempt >= s.AttemptsMax }
	if !slices.ContainsFunc(f.deliveries, isLastRetry) {
		return
	}

	f.CountEvent(LastAttemptDelivered)
	if len(f.deliveries) > 1 || r.HasOtherRecords {
		f.failf("a last attempt is not delivered alone", "%v", f.deliveries)
	}
}
