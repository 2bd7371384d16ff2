package logins

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/transport/guard"
)

const (
	failureInterval = 500 * time.Millisecond // sustained rate of each half of a host's budget
	failingBurst    = 32
	newUserBurst    = 48
	knownUserBurst  = 96 // includes newUserBurst

	// delayMax is below the connection timeouts of Kafka clients.
	delayMax = 5 * time.Second
	// yieldDelay is how long a failing user waits while another one goes first.
	yieldDelay = failureInterval / 10
	// hostEvictionThresholdMin is how many hosts must exist before idle ones are evicted.
	hostEvictionThresholdMin = 1024
)

// ErrTooManyFailures means that the password was not checked.
var ErrTooManyFailures = errors.New("the login was not checked, because too many logins from this host have failed")

// Limiter delays the logins that could be password guesses. It is safe for concurrent use.
type Limiter struct {
	meta func() *metadata.State
	log  *slog.Logger

	mu                    sync.Mutex // guards the fields below, and the hosts' budgets
	hosts                 map[string]*host
	hostEvictionThreshold int
	histories             map[historyKey]*history
	warnedAt              time.Time
}

type host struct {
	// checking serializes the host's logins, so that concurrent guesses cannot exceed a budget.
	checking        sync.Mutex
	attempts        int // in progress
	failing, others budget
	// waiting counts the delayed attempts of each user.
	waiting map[historyKey]int
}

// budget is a token bucket that is full at the given time.
type budget struct{ fullAt time.Time }

func (b *budget) delay(burst int, now time.Time) time.Duration {
	return b.fullAt.Sub(now.Add(time.Duration(burst-1) * failureInterval))
}

func (b *budget) spend(now time.Time) {
	if b.fullAt.Before(now) {
		b.fullAt = now
	}
	b.fullAt = b.fullAt.Add(failureInterval)
}

// NewLimiter returns a Limiter. It uses the metadata only to explain failures.
func NewLimiter(meta func() *metadata.State, log *slog.Logger) *Limiter {
	return &Limiter{meta: meta, log: log, hosts: map[string]*host{}, histories: map[historyKey]*history{}}
}

// Attempt calls check once the user may try a password from the IP address, and returns its result.
// It returns ErrTooManyFailures if that takes too long, or ctx ends.
func (l *Limiter) Attempt(ctx context.Context, user, ip string, check func() error) error {
	key := newHistoryKey(user, ip)
	h := l.enter(key.host)
	defer l.exit(h)

	deadline := time.Now().Add(delayMax)
	delay, err := l.try(h, key, ip, check)
	if delay > 0 {
		l.countWaiting(h, key, 1)
		defer l.countWaiting(h, key, -1)
	}

	for delay > 0 {
		left := time.Until(deadline)
		if left <= 0 || !async.Sleep(ctx, min(delay, left)) {
			return ErrTooManyFailures
		}
		delay, err = l.try(h, key, ip, check)
	}
	return err
}

func (l *Limiter) countWaiting(h *host, key historyKey, change int) {
	l.mu.Lock()
	defer l.mu.Unlock()

	h.waiting[key] += change
	if h.waiting[key] == 0 {
		delete(h.waiting, key)
	}
}

// mustYield reports whether a waiting user has failed less recently than the given failing one. A user
// who has corrected the password then does not compete with many clients that keep failing. The caller
// must hold l.mu.
func (l *Limiter) mustYield(h *host, key historyKey, now time.Time) bool {
	for waiting := range h.waiting { // any match gives the same result, so order does not matter
		if other := l.histories[waiting]; other.keepsFailing(now) && other.failedAt.Before(l.histories[key].failedAt) {
			return true
		}
	}
	return false
}

// try calls check unless the user has to wait.
func (l *Limiter) try(h *host, key historyKey, ip string, check func() error) (delay time.Duration, err error) {
	h.checking.Lock()
	defer h.checking.Unlock()

	l.mu.Lock()
	b, burst := h.budgetFor(l.histories[key])
	delay = b.delay(burst, time.Now())
	if delay <= 0 && b == &h.failing && l.mustYield(h, key, time.Now()) {
		delay = yieldDelay
	}
	l.mu.Unlock()
	if delay > 0 {
		return delay, nil
	}

	if err = check(); err == nil {
		l.recordSuccess(key)
		return 0, nil
	}

	l.mu.Lock()
	b.spend(time.Now())
	l.mu.Unlock()
	l.RecordFailure(key.user, ip, err)
	return 0, err
}

func (h *host) budgetFor(past *history) (b *budget, burst int) {
	switch {
	case past.keepsFailing(time.Now()):
		return &h.failing, failingBurst
	case past != nil && past.hasSucceeded:
		return &h.others, knownUserBurst
	}
	return &h.others, newUserBurst
}

func (l *Limiter) enter(name string) *host {
	l.mu.Lock()
	defer l.mu.Unlock()

	h := l.hosts[name]
	if h == nil {
		l.evictIdleHosts(time.Now())
		h = &host{waiting: map[historyKey]int{}}
		l.hosts[name] = h
	}
	h.attempts++
	return h
}

func (l *Limiter) exit(h *host) {
	l.mu.Lock()
	defer l.mu.Unlock()
	h.attempts--
}

// evictIdleHosts deletes the hosts with full budgets, once the number of hosts has doubled.
func (l *Limiter) evictIdleHosts(now time.Time) {
	if len(l.hosts) < max(hostEvictionThresholdMin, l.hostEvictionThreshold) {
		return
	}

	for name, h := range l.hosts { // hosts are independent, so order does not matter
		if h.attempts == 0 && h.failing.fullAt.Before(now) && h.others.fullAt.Before(now) {
			delete(l.hosts, name)
		}
	}
	l.hostEvictionThreshold = 2 * len(l.hosts)
}

func newHistoryKey(user, ip string) historyKey {
	return historyKey{access.ClientText(user), guard.HostOfIP(ip)}
}
