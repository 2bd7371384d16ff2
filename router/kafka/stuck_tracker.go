package kafka

import (
	"strings"
	"sync"
	"time"
)

// Limits for detecting stuck clients, which cannot reach the advertised broker addresses. Such a
// client repeats a discovery request (Metadata or FindCoordinator) every few seconds, whereas
// monitoring tools poll less often.
const (
	discoveryGapMax = 10 * time.Second // longest gap between a stuck client's Metadata requests
	// stuckTimeMin is how long a client must send only Metadata or FindCoordinator requests before
	// it is assumed to be unable to reach its broker.
	stuckTimeMin         = 10 * time.Second
	stuckWarningInterval = time.Hour // minimum time between two warnings about one host
	trackedClientsMax    = 1024      // limits both the tracked clients and the hosts in warnedAt
	clientIDBytesMax     = 100       // longer client IDs are truncated
)

// clientKey identifies a client program across its connections, by host and client ID.
type clientKey struct{ host, clientID string }

func newClientKey(host, clientID string) clientKey {
	return clientKey{host, strings.Clone(clientID[:min(len(clientID), clientIDBytesMax)])}
}

// stuckClientTracker detects clients that repeat discovery requests (Metadata or FindCoordinator)
// but never send other requests, because they cannot reach the advertised addresses. Only the node
// can diagnose this: the client just sees failed connections, and the node otherwise looks idle.
type stuckClientTracker struct {
	mu               sync.Mutex
	activeConns      map[clientKey]int // number of connections that got past metadata discovery
	discoveryStreaks map[clientKey]discoveryStreak
	warnedAt         map[string]time.Time // time of the last warning, by host
}

// discoveryStreak is a series of Metadata or FindCoordinator requests from one client, with no gap
// above discoveryGapMax.
type discoveryStreak struct{ first, last time.Time }

func newStuckClientTracker() *stuckClientTracker {
	return &stuckClientTracker{activeConns: map[clientKey]int{}, discoveryStreaks: map[clientKey]discoveryStreak{}, warnedAt: map[string]time.Time{}}
}

// addActive counts a connection that has sent a request other than Metadata or FindCoordinator. The
// caller must call removeActive when the connection closes.
func (a *stuckClientTracker) addActive(client clientKey) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.activeConns[client]++
	delete(a.discoveryStreaks, client)
}

func (a *stuckClientTracker) removeActive(client clientKey) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.activeConns[client]--; a.activeConns[client] == 0 {
		delete(a.activeConns, client)
	}
}

func (a *stuckClientTracker) isActive(client clientKey) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.activeConns[client] > 0
}

// recordDiscovery records a Metadata or FindCoordinator request. It reports whether the client has
// sent only such requests for at least stuckTimeMin.
func (a *stuckClientTracker) recordDiscovery(client clientKey, now time.Time) (stuck bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.activeConns[client] > 0 {
		return false
	}
	q, known := a.discoveryStreaks[client]
	if !known && len(a.discoveryStreaks) >= trackedClientsMax {
		for other, q := range a.discoveryStreaks {
			if now.Sub(q.last) > discoveryGapMax {
				delete(a.discoveryStreaks, other)
			}
		}
		if len(a.discoveryStreaks) >= trackedClientsMax {
			// The table is full; the warning targets new setups, which have few clients.
			return false
		}
	}
	if now.Sub(q.last) > discoveryGapMax {
		q.first = now
	}
	q.last = now
	a.discoveryStreaks[client] = q
	return now.Sub(q.first) >= stuckTimeMin
}

// shouldWarn reports whether to log a warning about host now. It returns true at most once per
// stuckWarningInterval for each host.
func (a *stuckClientTracker) shouldWarn(host string, now time.Time) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	for other, at := range a.warnedAt {
		if now.Sub(at) >= stuckWarningInterval {
			delete(a.warnedAt, other)
		}
	}
	if _, recent := a.warnedAt[host]; recent || len(a.warnedAt) >= trackedClientsMax {
		return false
	}
	a.warnedAt[host] = now
	return true
}
