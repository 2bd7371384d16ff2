package access

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
)

// quotaFixture is a Quotas with a clock that the test advances.
type quotaFixture struct {
	*testMetadata
	*Quotas
	currentTime time.Time
}

func newQuotaFixture(t *testing.T, users ...*metav1.User) *quotaFixture {
	t.Helper()
	m := &quotaFixture{testMetadata: newTestMetadata(t), currentTime: time.Unix(1_700_000_000, 0)}
	m.Quotas = NewQuotas(m.machine.State, func() time.Time { return m.currentTime }, new(QuotaCounters))
	m.applyAccessChange(&metav1.ChangeAccess{Users: users})
	return m
}

// userWithQuota returns a user with the given append and read quotas, in bytes per second.
func userWithQuota(name string, appends, reads uint64) *metav1.User {
	return &metav1.User{Name: name, Quota: &metav1.Quota{AppendBytes: appends, ReadBytes: reads}}
}

func contextAsUser(t *testing.T, user string) context.Context {
	return ContextWithCaller(t.Context(), Caller{User: user})
}

func (m *quotaFixture) wantThrottleDelay(ctx context.Context, bytes int, want time.Duration) {
	m.t.Helper()
	if wait, err := m.Take(ctx, Appends, bytes, ThrottleWaitMax); err != nil || wait != want {
		m.t.Fatalf("Take(%d bytes) = %v, %v, want a delay of %v", bytes, wait, err, want)
	}
}

func TestQuotaDelaysNextRequest(t *testing.T) {
	m := newQuotaFixture(t, userWithQuota("a", 1000, 0))
	ctx := contextAsUser(t, "a")
	m.wantThrottleDelay(ctx, 200, 0) // covered by the burst allowance
	m.wantThrottleDelay(ctx, 2000, 0)
	m.wantThrottleDelay(ctx, 1000, 2*time.Second)
	m.currentTime = m.currentTime.Add(time.Second)
	m.wantThrottleDelay(ctx, 1, 2*time.Second)
	if owed := m.Owed(ctx, Appends); owed != 2*time.Second+time.Millisecond {
		t.Errorf("Owed(Appends) = %v, want 2.001s", owed)
	}
}

func TestQuotaRateSharedAcrossClients(t *testing.T) {
	for _, clients := range []int{1, 3, 50} {
		t.Run(fmt.Sprint(clients), func(t *testing.T) {
			m := newQuotaFixture(t, userWithQuota("a", 1_000_000, 0))
			ctx := contextAsUser(t, "a")
			end := m.currentTime.Add(20 * time.Second)
			taken := 0
			next := make([]time.Time, clients)

			for ; m.currentTime.Before(end); m.currentTime = m.currentTime.Add(time.Millisecond) {
				for i := range next {
					if next[i].After(m.currentTime) {
						continue
					}

					wait, err := m.Take(ctx, Appends, 50_000, ThrottleWaitMax)
					if over := new(QuotaExceededError); errors.As(err, &over) {
						wait = over.RetryAfter
					} else if m.currentTime.Add(wait).Before(end) {
						taken += 50_000
					}
					next[i] = m.currentTime.Add(wait + time.Millisecond)
				}
			}

			if taken < 19_500_000 || taken > 20_600_000 {
				t.Errorf("Take() admitted %d bytes in 20 s at 1 MB/s, want 19.5 to 20.6 MB", taken)
			}
		})
	}
}

func TestQuotaRejectsAndStaggersRetries(t *testing.T) {
	m := newQuotaFixture(t, userWithQuota("a", 1000, 1000))
	ctx := contextAsUser(t, "a")
	m.wantThrottleDelay(ctx, 5200, 0)
	var back []time.Duration

	for range 3 {
		_, err := m.Take(ctx, Appends, 1000, ThrottleWaitMax)
		over := new(QuotaExceededError)
		if !errors.As(err, &over) {
			t.Fatalf("Take() far over quota = %v, want a QuotaExceededError", err)
		}
		back = append(back, over.RetryAfter)
	}

	if got, want := fmt.Sprint(back), "[3s 4s 5s]"; got != want {
		t.Errorf("RetryAfter of three rejected requests = %s, want %s", got, want)
	}

	over := new(QuotaExceededError)
	if _, err := m.Take(ctx, Reads, 1000, 0); err != nil {
		t.Errorf("Take(Reads) with an unused read quota = %v, want nil", err)
	}

	if _, err := m.Take(ctx, Reads, 1000, 0); !errors.As(err, &over) || over.RetryAfter != 800*time.Millisecond {
		t.Errorf(
			"Take(Reads) over quota with no wait allowed = %v with RetryAfter %v, "+
				"want a QuotaExceededError with 800ms", err, over.RetryAfter)
	}

	m.currentTime = m.currentTime.Add(back[0])
	// The rejected request did not count against the quota.
	m.wantThrottleDelay(ctx, 1000, 2*time.Second)
}

func TestQuotaChangeAdjustsThrottleTime(t *testing.T) {
	m := newQuotaFixture(t, userWithQuota("a", 1000, 0))
	ctx := contextAsUser(t, "a")
	m.wantThrottleDelay(ctx, 2200, 0)
	m.applyAccessChange(&metav1.ChangeAccess{Users: []*metav1.User{userWithQuota("a", 4000, 0)}})
	m.wantThrottleDelay(ctx, 4000, 500*time.Millisecond)
	m.applyAccessChange(&metav1.ChangeAccess{Users: []*metav1.User{{Name: "a"}}})
	m.wantThrottleDelay(ctx, 1<<30, 0)

	// The debt has gone with the quota.
	m.applyAccessChange(&metav1.ChangeAccess{Users: []*metav1.User{userWithQuota("a", 4000, 0)}})
	m.wantThrottleDelay(ctx, 1, 0)
}

func TestQuotaDependsOnCallerIdentity(t *testing.T) {
	m := newQuotaFixture(t, userWithQuota("a", 1000, 0), &metav1.User{Name: "b"}, userWithQuota("free", 0, 0))
	m.applyAccessChange(&metav1.ChangeAccess{Quota: &metav1.Quota{AppendBytes: 2000}})
	for who, c := range map[string]struct {
		ctx  context.Context
		want time.Duration
	}{ // each case has its own meter, so order does not matter
		"a user with its own":          {contextAsUser(t, "a"), 10 * time.Second},
		"a user without":               {contextAsUser(t, "b"), 4900 * time.Millisecond},
		"a user with one of no bound":  {contextAsUser(t, "free"), 0},
		"a certificate without a user": {contextAsUser(t, "c"), 4900 * time.Millisecond},
		"nobody":                       {contextAsUser(t, ""), 4900 * time.Millisecond},
		"another node":                 {ContextWithCaller(t.Context(), Caller{Node: 2}), 0},
		"the node itself":              {t.Context(), 0},
	} {
		m.Count(c.ctx, Appends, 200) // use up the burst allowance
		if wait := m.Count(c.ctx, Appends, 10_000); wait != c.want {
			t.Errorf("%s: Count(Appends, 10000) = delay %v, want %v", who, wait, c.want)
		}
		if wait := m.Count(c.ctx, Reads, 1<<30); wait != 0 {
			t.Errorf("%s: Count(Reads) without a read quota = delay %v, want 0", who, wait)
		}
	}
}

func TestQuotaCapsReadSize(t *testing.T) {
	m := newQuotaFixture(t, userWithQuota("a", 0, 1000))
	a := m.AtOnce(contextAsUser(t, "a"), Reads, 1<<20)
	b := m.AtOnce(contextAsUser(t, "b"), Reads, 1<<20)
	if a != 200 || b != 1<<20 {
		t.Errorf("AtOnce(Reads, 1 MiB) = %d with a quota and %d without, want 200 and 1048576", a, b)
	}
}

func TestQuotaListsThrottledUsers(t *testing.T) {
	m := newQuotaFixture(t)
	m.applyAccessChange(&metav1.ChangeAccess{Quota: &metav1.Quota{AppendBytes: 1000, ReadBytes: 1000}})
	m.Count(contextAsUser(t, "idle"), Appends, 200)
	m.Count(contextAsUser(t, "b"), Reads, 1200)
	m.Count(contextAsUser(t, "a"), Appends, 2200)
	if got, want := m.Slowed(), []Slowed{
		{User: "a", Use: Appends, Owed: 2 * time.Second}, {User: "b", Use: Reads, Owed: time.Second},
	}; !slices.Equal(got, want) {
		t.Errorf("Slowed() = %v, want %v", got, want)
	}

	for i := range 2 * throttledUsersMax {
		m.Count(contextAsUser(t, fmt.Sprint(i)), Appends, 2000)
	}

	if all := m.Slowed(); len(all) != throttledUsersMax || all[0].User != "a" {
		t.Errorf("Slowed() = %d users starting with %v, want %d starting with user a",
			len(all), all[0], throttledUsersMax)
	}
}

func TestQuotaEvictsIdleMeters(t *testing.T) {
	m := newQuotaFixture(t)
	m.applyAccessChange(&metav1.ChangeAccess{Quota: &metav1.Quota{AppendBytes: 1000}})
	for i := range 100 * meterEvictionThresholdMin {
		m.Count(contextAsUser(t, fmt.Sprint("user ", i)), Appends, 1000)
		m.currentTime = m.currentTime.Add(100 * time.Millisecond)
	}

	if n := len(m.meters.byKey); n > meterEvictionThresholdMin {
		t.Errorf("%d quota meters are kept for 10 active users, want at most %d", n, meterEvictionThresholdMin)
	}
}

func TestNoQuotaSkipsLockAndAllocation(t *testing.T) {
	m := newQuotaFixture(t, &metav1.User{Name: "a"})
	ctx := contextAsUser(t, "a")
	m.mu.Lock() // any attempt to take the lock would deadlock
	defer m.mu.Unlock()
	if spent := testing.AllocsPerRun(100, func() { m.wantThrottleDelay(ctx, 1<<20, 0) }); spent != 0 {
		t.Errorf("Take() without a quota made %v allocations, want 0", spent)
	}
}

func BenchmarkQuotasTake(b *testing.B) {
	t := new(testing.T)
	for name, users := range map[string][]*metav1.User{
		"no user has a quota":      {{Name: "a"}},
		"another user has a quota": {{Name: "a"}, userWithQuota("b", 1, 1)},
		"the caller has a quota":   {userWithQuota("a", 1<<50, 0)},
	} {
		b.Run(name, func(b *testing.B) {
			m := newQuotaFixture(t, users...)
			ctx := ContextWithCaller(b.Context(), Caller{User: "a"})
			b.ReportAllocs()
			for b.Loop() {
				// The request is far below the quota, so Take cannot fail.
				_, _ = m.Take(ctx, Appends, 1, ThrottleWaitMax)
			}
		})
	}
}
