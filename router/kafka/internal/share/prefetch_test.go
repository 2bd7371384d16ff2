package share

import (
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/router/broker"
)

// runConsumer models Java's consumer at three nodes with a backlog. It returns the number of rounds in
// which several nodes delivered, and the deliveries of each node.
func runConsumer(rounds int, job, roundTrip time.Duration) (prefetches int, deliveries [3]int) {
	var guards [3]prefetchGuard
	now := time.Unix(1_000_000, 0)

	for range rounds {
		// nextFetch is the arrival of each node's next fetch. None is sent after the first delivery.
		nextFetch := [3]time.Time{now, now, now}
		lastFetch := now.Add(time.Hour)
		records := 0

		for {
			n := 0
			for i := range nextFetch {
				if nextFetch[i].Before(nextFetch[n]) {
					n = i
				}
			}

			at := nextFetch[n]
			if !at.Before(lastFetch) {
				break
			}

			if invited, isQuick := guards[n].begin(at, 2*time.Second); len(invited) == 0 && !isQuick {
				respondedAt := at.Add(turnDelay("member", at, n, len(guards)))
				guards[n].invite(respondedAt, broker.SharePartition{})
				nextFetch[n] = respondedAt.Add(roundTrip)
				continue
			}

			guards[n].deliver(at)
			nextFetch[n] = now.Add(2 * time.Hour)
			if records == 0 {
				lastFetch = at.Add(roundTrip)
			}
			records++
			deliveries[n]++
		}

		now = lastFetch.Add(time.Duration(records) * job)
		prefetches += min(1, records-1)
	}
	return prefetches, deliveries
}

func TestPrefetchGuard(t *testing.T) {
	const rounds = 1000
	for _, test := range []struct {
		name                         string
		job, roundTrip               time.Duration
		prefetchesMin, prefetchesMax int
	}{
		{"slow jobs", 5 * time.Second, 2 * time.Millisecond, 0, rounds / 100},
		{"quick jobs", 10 * time.Millisecond, 2 * time.Millisecond, rounds * 9 / 10, rounds},
		{"distant consumer", 5 * time.Second, 300 * time.Millisecond, 0, rounds},
	} {
		prefetches, deliveries := runConsumer(rounds, test.job, test.roundTrip)
		if prefetches < test.prefetchesMin || prefetches > test.prefetchesMax ||
			min(deliveries[0], deliveries[1], deliveries[2]) < rounds/4 {
			t.Errorf("%s: %d prefetches and deliveries %v, want %d to %d, and a fair share for each node",
				test.name, prefetches, deliveries, test.prefetchesMin, test.prefetchesMax)
		}
	}
}

func TestPrefetchGuardKnowsRenewingConsumer(t *testing.T) {
	var g prefetchGuard
	now := time.Now()

	g.acknowledge(now, true)
	if !g.isRenewing(now.Add(time.Second), time.Minute) || g.isRenewing(now.Add(time.Minute), time.Minute) {
		t.Error("isRenewing() must be true for exactly one lock after a renewal")
	}

	g.acknowledge(now, false)
	if g.isRenewing(now, time.Minute) {
		t.Error("isRenewing() = true after the final acknowledgement")
	}
}
