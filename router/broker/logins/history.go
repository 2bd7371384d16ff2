package logins

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/router/access"
)

const (
	// typosMax is how many logins of a user may fail before the user counts as failing.
	typosMax = 3
	// failureMemory is how long failures count after the last one.
	failureMemory = 10 * time.Minute
	// recoveryTime is how long after the last failure a successful login clears the failures. Before
	// that, some of the user's clients probably still have the old password.
	recoveryTime = 10 * time.Second

	// Health and the log report a user with this many failures, until reportTime after the last one.
	reportedFailuresMin = 10
	reportTime          = time.Minute
	reportedUsersMax    = 10
	warningInterval     = time.Second

	historiesMax       = 8192
	evictionCandidates = 8
)

type historyKey struct{ user, host string }

// history describes the logins of one user from one host.
type history struct {
	hasSucceeded       bool
	failures           uint64
	failedAt, warnedAt time.Time
	ip, cause          string // of the latest failure
}

func (h *history) keepsFailing(now time.Time) bool {
	return h != nil && h.failures > typosMax && now.Sub(h.failedAt) < failureMemory
}

// historyOf returns the history for a key, creating it if needed. The caller must hold l.mu.
func (l *Limiter) historyOf(key historyKey) *history {
	if h := l.histories[key]; h != nil {
		return h
	}

	if len(l.histories) >= historiesMax {
		l.evictHistory()
	}
	h := new(history)
	l.histories[historyKey{strings.Clone(key.user), key.host}] = h
	return h
}

// evictHistory prefers a name that was tried only a few times, so that guessing many names does not
// evict the real users. An eviction never adds to a host's budget.
func (l *Limiter) evictHistory() {
	seen := 0
	for key, h := range l.histories { // the random order picks the candidates
		if seen++; seen == evictionCandidates || !h.hasSucceeded && h.failures <= typosMax {
			delete(l.histories, key)
			return
		}
	}
}

func (l *Limiter) recordSuccess(key historyKey) {
	l.mu.Lock()
	defer l.mu.Unlock()

	h := l.historyOf(key)
	h.hasSucceeded = true
	if time.Since(h.failedAt) >= recoveryTime {
		h.failures = 0
	}
}

// RecordFailure records a failed login that did not go through Attempt.
func (l *Limiter) RecordFailure(user, ip string, err error) {
	key, cause, now := newHistoryKey(user, ip), l.explain(user, err), time.Now()

	l.mu.Lock()
	h := l.historyOf(key)
	if now.Sub(h.failedAt) >= failureMemory {
		h.failures = 0
	}
	h.failures++
	h.failedAt, h.ip, h.cause = now, ip, cause

	failures := h.failures
	warns := failures >= reportedFailuresMin && now.Sub(h.warnedAt) >= reportTime &&
		now.Sub(l.warnedAt) >= warningInterval
	if warns {
		h.warnedAt, l.warnedAt = now, now
	}
	l.mu.Unlock()

	if warns {
		l.log.Warn("logins keep failing", "user", key.user, "host", ip, "failures", failures, "why", cause)
	}
}

// explain returns the cause for operators. Clients must not learn whether a user exists.
func (l *Limiter) explain(name string, err error) string {
	if !errors.Is(err, access.ErrInvalidCredentials) {
		return access.ClientText(err.Error())
	}

	switch u, exists := l.meta().Access().User(name); {
	case !exists:
		return "no such user exists"
	case len(u.GetCredentials()) == 0:
		return "the user has no password"
	case len(u.GetCredentials()) == 1:
		return "the password is wrong, or the client does not use " + u.GetCredentials()[0].GetMechanism()
	}
	return "the password is wrong"
}

// Failures returns the users whose logins have recently failed most often.
func (l *Limiter) Failures() (all []*multiraftv1.FailedLogins) {
	l.mu.Lock()
	for key, h := range l.histories { // sorted below, so map order does not matter
		if h.failures >= reportedFailuresMin && time.Since(h.failedAt) < reportTime {
			all = append(all, &multiraftv1.FailedLogins{User: key.user, Host: h.ip, Count: h.failures, Cause: h.cause})
		}
	}
	l.mu.Unlock()

	slices.SortFunc(all, func(a, b *multiraftv1.FailedLogins) int {
		return cmp.Or(cmp.Compare(b.GetCount(), a.GetCount()), strings.Compare(a.GetUser(), b.GetUser()),
			strings.Compare(a.GetHost(), b.GetHost()))
	})
	return all[:min(len(all), reportedUsersMax)]
}
