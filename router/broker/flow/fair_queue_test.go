package flow

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/test/testkit"
)

const heavyJobTime = 10 * time.Millisecond

// keepBusy runs heavy jobs for a user on 32 goroutines. The returned function stops them, and counts the jobs.
func keepBusy(t *testing.T, q *FairQueue, user string, jobTime time.Duration) (stop func() int64) {
	ctx, cancel := context.WithCancel(access.ContextWithCaller(t.Context(), access.Caller{User: user}))
	var jobs atomic.Int64
	var wg sync.WaitGroup
	for range 32 {
		wg.Go(func() {
			for ctx.Err() == nil {
				if _, err := q.Run(ctx, func() { testkit.AdvanceClock(t, jobTime) }); err == nil {
					jobs.Add(1)
				}
			}
		})
	}

	return func() int64 {
		cancel()
		wg.Wait()
		return jobs.Load()
	}
}

func TestFairQueueGivesOneTenantAllSlots(t *testing.T) {
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		stop := keepBusy(t, NewFairQueue(4), "heavy", heavyJobTime)
		testkit.AdvanceClock(t, time.Second)
		if jobs := stop(); jobs < 400 {
			t.Errorf("4 slots ran %d jobs of 10 ms in a second, want 400", jobs)
		}
	})
}

func TestFairQueueServesLightTenantFirst(t *testing.T) {
	for _, slots := range []int{1, 2, 8} {
		testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
			q := NewFairQueue(slots)
			defer keepBusy(t, q, "heavy", heavyJobTime)()

			light := access.ContextWithCaller(t.Context(), access.Caller{User: "light"})
			for i := range 20 {
				testkit.AdvanceClock(t, 33*time.Millisecond)
				want := heavyJobTime
				if slots > 1 && i > 0 {
					want = 0 // the heavy tenant now leaves slots free
				}

				start := time.Now()
				if _, err := q.Run(light, func() {}); err != nil || time.Since(start) > want {
					t.Fatalf("with %d slots, Run() %d = %v after %v, want at most %v", slots, i, err,
						time.Since(start), want)
				}
			}
		})
	}
}

func TestFairQueueSharesTimeNotJobs(t *testing.T) {
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		q := NewFairQueue(1)
		stopLong, stopShort := keepBusy(t, q, "long", heavyJobTime), keepBusy(t, q, "short", time.Millisecond)
		testkit.AdvanceClock(t, 2*time.Second)

		if long, short := stopLong(), stopShort(); long < 90 || short < 900 {
			t.Errorf("in 2 s, %d jobs of 10 ms and %d of 1 ms ran, want about a second of each", long, short)
		}
	})
}

func TestFairQueueDropsCanceledAndIdleTenants(t *testing.T) {
	q := NewFairQueue(1)
	canceled, cancel := context.WithCancel(t.Context())
	cancel()

	_, err := q.Run(t.Context(), func() {
		for i := range 10_000 {
			ctx := access.ContextWithCaller(canceled, access.Caller{ClientID: fmt.Sprint(i)})
			if _, err := q.Run(ctx, func() { t.Error("a job ran without a slot") }); !errors.Is(err, context.Canceled) {
				t.Fatalf("Run() = %v, want context.Canceled", err)
			}
		}
	})
	if err != nil || q.held != 0 || len(q.waiting) != 0 || len(q.tenants) > tenantEvictionThresholdMin {
		t.Errorf("Run() = %v, and leaves %d slots, %d waiting and %d tenants, want nothing but a few tenants",
			err, q.held, len(q.waiting), len(q.tenants))
	}
}
