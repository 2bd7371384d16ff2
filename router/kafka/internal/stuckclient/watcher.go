package stuckclient

import (
	"log/slog"
	"maps"
	"sync"
	"time"
)

const (
	// A client counts as stuck once it has kept repeating a Metadata or FindCoordinator request for
	// retryTimeBeforeWarning, with no pause longer than retryGapMax.
	retryTimeBeforeWarning = 10 * time.Second
	retryGapMax            = 10 * time.Second
	// warningMuteDuration is how long warnings about a host are suppressed. The period starts when
	// the host reaches the advertised address, or when a warning about the host is logged.
	warningMuteDuration = time.Hour
	trackedHostsMax     = 1024
	clientIDBytesMax    = 100 // longer client IDs are truncated in the warning
)

// Watcher tracks, for one listener, which client hosts have reached the advertised address and
// which seem stuck. It is safe for concurrent use.
type Watcher struct {
	nodeID          int32
	advertisedAddrs func() []string
	logger          *slog.Logger
	now             func() time.Time // replaced in tests

	mu    sync.Mutex
	hosts map[string]*hostState
	// allWarningsMutedUntil is the time until which all warnings are suppressed. It is set when a
	// host does not fit in the hosts map. That host may have reached the advertised address, so a
	// warning about it could be false. Muting costs little, because the warning is meant for new
	// installations, which have few clients.
	allWarningsMutedUntil time.Time
}

type hostState struct {
	warningsMutedUntil time.Time
	// coordinatorLookups tracks repeated FindCoordinator requests. They are tracked per host,
	// because some clients open a new connection for each retry.
	coordinatorLookups retrySeries
}

// retrySeries holds the first and last time of a series of Metadata or FindCoordinator requests. A
// pause longer than retryGapMax starts a new series.
type retrySeries struct{ first, last time.Time }

// add records one more request in the series, and reports whether the series has lasted at least
// retryTimeBeforeWarning.
func (s *retrySeries) add(now time.Time) bool {
	if now.Sub(s.last) > retryGapMax {
		s.first = now
	}
	s.last = now
	return now.Sub(s.first) >= retryTimeBeforeWarning
}

// NewWatcher returns a Watcher for a listener of the given node. advertisedAddrs returns the
// host:port addresses that the listener advertises for all nodes.
func NewWatcher(nodeID int32, advertisedAddrs func() []string, logger *slog.Logger) *Watcher {
	return &Watcher{
		nodeID:          nodeID,
		advertisedAddrs: advertisedAddrs,
		logger:          logger,
		now:             time.Now,
		hosts:           map[string]*hostState{},
	}
}

// getOrCreateHostState returns the state of a host, or nil if too many hosts are tracked. The
// caller must hold w.mu.
func (w *Watcher) getOrCreateHostState(host string, now time.Time) *hostState {
	if s := w.hosts[host]; s != nil {
		return s
	}

	if len(w.hosts) >= trackedHostsMax {
		maps.DeleteFunc(w.hosts, func(_ string, s *hostState) bool {
			return !now.Before(s.warningsMutedUntil) && now.Sub(s.coordinatorLookups.last) > retryGapMax
		})
	}

	if len(w.hosts) >= trackedHostsMax {
		w.allWarningsMutedUntil = now.Add(warningMuteDuration)
		return nil
	}

	w.hosts[host] = new(hostState)
	return w.hosts[host]
}

// recordAdvertisedAddrReached records that a client on host has connected to this node's advertised
// address. It suppresses warnings about the host for warningMuteDuration.
func (w *Watcher) recordAdvertisedAddrReached(host string, now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if s := w.getOrCreateHostState(host, now); s != nil {
		s.warningsMutedUntil = now.Add(warningMuteDuration)
	}
}

// recordCoordinatorLookup records that a FindCoordinator response directed a client on host to this
// node. It reports whether the host has kept repeating FindCoordinator for at least
// retryTimeBeforeWarning.
func (w *Watcher) recordCoordinatorLookup(host string, now time.Time) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	s := w.getOrCreateHostState(host, now)
	return s != nil && s.coordinatorLookups.add(now)
}

// allowWarning reports whether a warning about host may be logged now. If so, it suppresses further
// warnings about the host for warningMuteDuration.
func (w *Watcher) allowWarning(host string, now time.Time) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	s := w.getOrCreateHostState(host, now)
	if s == nil || now.Before(s.warningsMutedUntil) || now.Before(w.allWarningsMutedUntil) {
		return false
	}
	s.warningsMutedUntil = now.Add(warningMuteDuration)
	return true
}
