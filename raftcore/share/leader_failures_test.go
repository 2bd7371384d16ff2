package share

import (
	"strings"
	"testing"
)

// The consumer acknowledges a response only if it has no poison record, as Java's implicit mode does.
func TestLeaderClosingConsumerKillsOnlyPoison(t *testing.T) {
	const records, poison = 100, 60

	f := newFixture(t, records)
	closes := 0
	for res := f.fetch(sessionOwner, records); res.HasAvailable; res = f.fetch(sessionOwner, records) {
		var acks []Acknowledgement
		hasPoison := false
		for _, d := range res.Deliveries {
			acks = append(acks, Acknowledgement{d.Span, Accept})
			hasPoison = hasPoison || d.intersect(SpanOf(poison)).Len() > 0
		}

		if !hasPoison {
			f.want(f.acknowledge(sessionOwner, acks...), nil)
			continue
		}

		f.serve(&ReleaseAll{Owner: sessionOwner, Ending: Closed})
		if closes++; closes > 10 {
			t.Fatalf("the poison record is not dead after %d closes: %+v", closes, f.describe())
		}
	}

	d := f.describe()
	f.want([]any{d.Dead, d.FirstDead, d.Start}, []any{1, poison, records})
}

func TestLeaderFirstCloseCountsOneAttempt(t *testing.T) {
	f := newFixture(t, 5)
	f.fetch(sessionOwner, 5)
	f.serve(&ReleaseAll{Owner: sessionOwner, Ending: Closed})
	f.want(f.fetch(1, 5).Deliveries, "[{{0 1} 2} {{1 5} 1}]")
}

func TestLeaderAcceptOverrulesOtherFailure(t *testing.T) {
	for _, action := range []Action{Release, Reject} {
		f := newFixture(t, 1)
		slow := f.fetch(1, 1)
		f.failOver()

		f.want(f.useReceipt(f.fetch(2, 1), action), nil)
		f.want(f.useReceipt(slow, Accept), nil)
		f.want(len(f.describe().Ranges), 0)
	}
}

func TestLeaderAlternatesRetriesAndNewRecords(t *testing.T) {
	f := newFixture(t, 100)
	f.want(f.restore(10, Range{Span: Span{0, 10}, Attempts: 1}), nil)
	for _, want := range []int{0, 10, 1, 11} {
		f.want(f.fetch(1, 1).Deliveries[0].First, want)
	}

	for _, want := range []int{12, 13} {
		f.serve(&Reserve{RecordsMax: 1, PrefersNew: true, Reply: func(res Reservation, err error) {
			f.want([]any{res.Deliveries[0].First, err}, []any{want, nil})
		}})
	}
}

func TestLeaderChosenDelaysStarveNothing(t *testing.T) {
	f := newFixture(t, 3)
	f.want(f.restore(1, Range{Span: SpanOf(0), Attempts: 1}), nil)
	f.want(f.useReceipt(f.fetch(1, 1), Return), nil)

	for _, want := range []int{1, 0, 1, 2} {
		res := f.fetch(1, 1)
		f.want(res.Deliveries[0].First, want)

		var failure Failure
		if want == 1 {
			failure.DelayMillis = new(int64(1))
		}
		f.want(f.report(res, Return, failure), nil)
		f.advance(1)
	}
}

func TestLeaderKeepsLastAttemptFromFailingWorker(t *testing.T) {
	f := newFixture(t, 1)
	f.want(f.restore(1, Range{Span: f.log, Attempts: 4, RetryMillis: f.wall}), nil)
	for _, want := range []string{"[]", "[{{0 1} 5}]"} {
		f.serve(&Reserve{RecordsMax: 1, PrefersNew: true, Reply: func(res Reservation, err error) {
			f.want([]any{res.HasAvailable, res.Deliveries, err}, []any{true, want, nil})
		}})
		f.advance(lastAttemptHoldMillis)
	}
}

func TestLeaderCloseSparesFirstDelivery(t *testing.T) {
	f := newFixture(t, 1)
	f.sub.Settings.AttemptsMax = 1
	for dead := range 2 {
		f.fetch(sessionOwner, 1)
		f.serve(&ReleaseAll{Owner: sessionOwner, Ending: Closed})
		f.want(f.describe().Dead, dead)
	}
}

func TestLeaderCapsDelaysInSteps(t *testing.T) {
	const ranges = 2*cappedRangesMax + 1

	f := newFixture(t, 2*ranges)
	f.want(f.restore(2*ranges, everyOther(ranges, Range{Attempts: 1, RetryMillis: 1 << 50})...), nil)
	for _, want := range []int{cappedRangesMax + 1, 1, 0} {
		f.reserve(1, 0)
		uncapped := 0
		for range f.state.groups[f.sub.ID].retries.delayedAt(1 << 49) {
			uncapped++
		}
		f.want(uncapped, want)
	}
}

func TestLeaderKeepsChosenDelay(t *testing.T) {
	for action, want := range map[Action]string{Release: "[{{0 1} 2}]", Return: "[{{0 1} 1}]"} {
		f := newFixture(t, 1)
		f.want(f.report(f.fetch(1, 1), action, Failure{DelayMillis: new(int64(600_000))}), nil)
		f.failOver()
		f.want(f.fetch(1, 1).HasAvailable, false)

		f.advance(599_999)
		f.want([]any{f.fetch(1, 1).IdleMillis, f.describe().Delayed}, []any{1, 1})
		f.advance(1)
		f.want(f.fetch(1, 1).Deliveries, want)
	}
}

func TestLeaderKeepsReasonOfDeadRecord(t *testing.T) {
	f := newFixture(t, 3)
	f.sub.Settings.AttemptsMax = 1
	f.want(f.report(f.fetch(1, 1), Release, Failure{Reason: "x" + strings.Repeat("é", 1000)}), nil)
	f.want(f.report(f.fetch(1, 1), Reject, Failure{Reason: "no address"}), nil)
	f.fetch(1, 1)
	f.advance(30_000)
	f.describe()

	f.failOver()
	for i, want := range []string{"x" + strings.Repeat("é", 127), "no address", "the lock expired"} {
		f.want(f.describe().Ranges[i].Reason, want)
	}
}

func TestLeaderPausedDeliversNothing(t *testing.T) {
	f := newFixture(t, 2)
	res := f.fetch(1, 1)
	f.sub.Settings.IsPaused = true
	f.want(f.fetch(1, 1).HasAvailable, false)
	f.want(f.useReceipt(res, Accept), nil)

	f.sub.Settings.IsPaused = false
	f.want(f.fetch(1, 1).Deliveries, "[{{1 2} 1}]")
}

// transfer starts a new term after a handover. The next leader keeps the state in memory.
func (f *fixture) transfer() {
	f.isTransferring = true
	f.leader.HandOver()
	f.isTransferring = false

	f.done = nil
	f.term++
	f.leader = NewLeader(f, f.term, f.state)
}

func TestLeaderHandsOverLocksOfReceipts(t *testing.T) {
	const jobs = 500 // need several commands

	f := newFixture(t, jobs+1)
	var running []Reservation
	for range jobs {
		running = append(running, f.fetch(1, 1))
	}
	f.fetch(sessionOwner, 1)

	f.transfer()
	f.transfer() // by a leader that has served no request
	f.want(f.fetch(2, jobs).Deliveries, "[{{500 501} 1}]")

	f.advance(29_999)
	for i, action := range []Action{Renew, Release, Accept} {
		f.want(f.useReceipt(running[i], action), nil)
	}

	f.advance(1)
	f.want(f.fetch(2, 1).Deliveries, "[{{1 2} 2}]")
	f.want(f.describe().Locked, 2)
}

func TestLeaderHandsOverOnlyUnendedLocks(t *testing.T) {
	f := newFixture(t, 2)
	first, second := f.fetch(1, 1), f.fetch(1, 1)
	send := func(res Reservation, a Action) {
		reply, _ := newReply()
		receipt := Receipt{Offset: res.Deliveries[0].First, Ticket: res.Ticket}
		f.leader.Serve(f.sub, &AcknowledgeReceipt{receipt, a, Failure{}, reply})
		f.leader.Flush()
	}

	// The first acknowledgement is in the log, and the second is only queued.
	send(first, Return)
	f.want(f.apply(f.command), true)
	send(second, Accept)

	f.transfer()
	f.want(f.fetch(2, 2).Deliveries, "[{{0 1} 1}]")
	f.want(f.useReceipt(second, Renew), nil)
}

func TestLeaderLocksNothingDuringTransfer(t *testing.T) {
	f := newFixture(t, 2)
	res := f.reserve(1, 1)
	f.isTransferring = true
	f.want(f.settle(res.Ticket, res.Deliveries), ErrNotLocked)
	f.want(f.reserve(1, 1).HasAvailable, false)
}

func TestCompactionOfRetriedRecordIsCounted(t *testing.T) {
	f := newFixture(t, 0)
	f.log.End = 2
	f.want(f.useReceipt(f.fetch(1, 1), Reject), nil)
	f.serve(&RetryDead{Span{0, 2}, func(_ int64, err error) { f.want(err, nil) }})

	f.want(f.settle(f.reserve(1, 2).Ticket, nil, Span{0, 2}), nil)
	f.want(f.describe().Deleted, 1)
}

func TestFetchFindsRecordReleasedBetweenLocks(t *testing.T) {
	f := newFixture(t, 0)
	f.log.End = 4
	first, second := f.fetch(1, 1), f.fetch(1, 1)
	f.fetch(1, 1)
	f.want(f.useReceipt(f.fetch(1, 1), Accept), nil)
	f.want(f.reserve(1, 1).HasAvailable, false)

	f.want(f.useReceipt(second, Release), nil)
	f.want(f.fetch(1, 9).Deliveries, "[{{1 2} 2}]")
	f.want(f.useReceipt(first, Return), nil)
	f.want(f.fetch(1, 9).Deliveries, "[{{0 1} 1}]")
}
