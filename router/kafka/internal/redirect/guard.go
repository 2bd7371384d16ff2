package redirect

import (
	"maps"
	"sync/atomic"
	"time"
)

const (
	// A redirect to a follower counts as failed if the consumer returns to the leader at the same
	// offset within failedRedirectWindow. The window is longer than a client's connection timeout,
	// so it covers an unreachable follower. It is shorter than the 5 minutes after which even a
	// healthy client returns to the leader.
	failedRedirectWindow = 2 * time.Minute
	// After a failed redirect to a follower, the leader pauses redirects and serves the consumer
	// itself. The first pause lasts redirectPauseMin, and each further failure multiplies it by
	// redirectPauseFactor. The first pause is short, because a seek or a consumer group rebalance
	// looks like a failed redirect.
	redirectPauseMin    = 15 * time.Second
	redirectPauseFactor = 4
	redirectPauseMax    = 5 * time.Minute
	// leaderRedirectIntervalMin is the minimum time between two redirects to the leader. It slows
	// down redirect loops: two nodes can each consider the other to be the leader, and clients
	// follow a redirect without a backoff.
	leaderRedirectIntervalMin = time.Second
	// trackedRedirectsMax limits the total number of redirects that the Guards of a node remember,
	// at about 100 bytes each. At the limit, a leader serves further consumers itself instead of
	// redirecting them to followers.
	trackedRedirectsMax = 250_000
)

// Budget limits the memory that a node uses to remember fetch redirects (KIP-392). It counts the
// entries in the Guards of all connections. The zero value is ready to use.
type Budget struct{ entries atomic.Int64 }

// Guard prevents a consumer from being redirected back and forth between a leader and a follower.
// It remembers one connection's latest redirect for each partition, keyed by Raft group ID. It is
// not safe for concurrent use.
type Guard struct {
	Budget *Budget

	entries       map[uint64]redirectEntry
	lastCleanupAt time.Time
}

type redirectEntry struct {
	offset int64 // the fetch offset of the latest redirect to a follower
	// lastPauseDuration is how long redirects were last suspended after a failed redirect. It is 0
	// if the consumer has made progress since then.
	lastPauseDuration time.Duration
	// redirectOrResumeTime is the time of the latest redirect. While redirects are suspended, it is
	// the time at which they may resume.
	redirectOrResumeTime time.Time
	destination          destination
}

type destination uint8

const (
	redirectsPaused destination = iota // redirects are paused until the time in redirectEntry.redirectOrResumeTime
	toFollower
	toLeader
)

// AllowRedirectToFollower reports whether the leader may redirect a fetch at the given offset to a
// follower. If it returns true, it has already recorded the redirect, so the caller must send it.
func (g *Guard) AllowRedirectToFollower(group uint64, offset int64, now time.Time) bool {
	e, ok := g.lookUp(group, now)
	switch {
	case !ok && !g.reserveEntry(), ok && e.destination == redirectsPaused && now.Before(e.redirectOrResumeTime):
		return false
	case e.destination == toFollower && e.offset == offset && now.Sub(e.redirectOrResumeTime) < failedRedirectWindow:
		pause := min(max(redirectPauseMin, redirectPauseFactor*e.lastPauseDuration), redirectPauseMax)
		g.entries[group] = redirectEntry{lastPauseDuration: pause, redirectOrResumeTime: now.Add(pause)}
		return false
	case e.destination != redirectsPaused:
		e.lastPauseDuration = 0
	}

	g.entries[group] = redirectEntry{
		offset:               offset,
		lastPauseDuration:    e.lastPauseDuration,
		redirectOrResumeTime: now,
		destination:          toFollower,
	}
	return true
}

// AllowRedirectToLeader reports whether a node that does not serve a partition may redirect a fetch
// to the leader. If it returns true, the caller must send the redirect.
func (g *Guard) AllowRedirectToLeader(group uint64, now time.Time) bool {
	e, ok := g.lookUp(group, now)
	if e.destination == toLeader && now.Sub(e.redirectOrResumeTime) < leaderRedirectIntervalMin {
		return false
	}

	// Allow the redirect even if the Budget has no space to remember it. Otherwise the consumer
	// would be stuck on a node that does not serve the partition.
	if ok || g.reserveEntry() {
		g.entries[group] = redirectEntry{redirectOrResumeTime: now, destination: toLeader}
	}
	return true
}

// Close removes the guard's remembered redirects, and subtracts them from the node's Budget.
func (g *Guard) Close() {
	g.Budget.entries.Add(-int64(len(g.entries)))
	g.entries = nil
}

// lookUp returns the latest redirect that g remembers for a partition's Raft group. At most once
// per failedRedirectWindow, it first deletes all expired entries.
func (g *Guard) lookUp(group uint64, now time.Time) (redirectEntry, bool) {
	if now.Sub(g.lastCleanupAt) >= failedRedirectWindow {
		// Copy the entries, because Go's maps do not shrink.
		kept := map[uint64]redirectEntry{}
		maps.DeleteFunc(g.entries, func(_ uint64, e redirectEntry) bool {
			expired := now.Sub(e.redirectOrResumeTime) >= failedRedirectWindow
			if expired {
				g.Budget.entries.Add(-1)
			}
			return expired
		})

		maps.Copy(kept, g.entries)
		g.entries = kept
		g.lastCleanupAt = now
	}

	e, ok := g.entries[group]
	return e, ok
}

func (g *Guard) reserveEntry() bool {
	if g.Budget.entries.Add(1) > trackedRedirectsMax {
		g.Budget.entries.Add(-1)
		return false
	}
	return true
}
