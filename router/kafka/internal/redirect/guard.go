package redirect

import (
	"maps"
	"sync/atomic"
	"time"
)

const (
	// A consumer that returns at the same offset within returnWindow could not use the follower. The
	// window exceeds the clients' connection timeouts, and is shorter than the 5 minutes after which
	// they return to the leader routinely.
	returnWindow = 2 * time.Minute
	// The leader then serves the consumer for pauseMin, and pauseFactor times longer after each
	// further failure. The first pause is short, because a seek or a consumer group rebalance looks
	// like a failure.
	pauseMin    = 15 * time.Second
	pauseFactor = 4
	pauseMax    = 5 * time.Minute
	// toLeaderInterval is the minimum time between two redirects to the leader. Clients follow a
	// redirect without a backoff, and two nodes can each consider the other the leader.
	toLeaderInterval = time.Second
	// entriesMax limits the redirects that all connections of a node remember, at about 100 bytes
	// each. Beyond it, leaders serve consumers themselves.
	entriesMax = 250_000
)

// Budget counts the entries of all Guards of a node. The zero value is ready to use.
type Budget struct{ entries atomic.Int64 }

// Guard holds the recent redirects of one connection, by Raft group ID. It is not safe for
// concurrent use.
type Guard struct {
	Budget *Budget

	entries map[uint64]entry
	sweptAt time.Time
}

type entry struct {
	offset      int64         // the fetch offset of the latest redirect to a follower
	pause       time.Duration // the latest pause, or 0 if the consumer has made progress since
	at          time.Time     // the time of the latest redirect, or the end of the pause
	destination destination
}

type destination uint8

const (
	none destination = iota // redirects are paused until entry.at
	follower
	leader
)

// AllowToFollower reports whether the leader may redirect a fetch at the given offset. If so, the
// caller must redirect it.
func (g *Guard) AllowToFollower(group uint64, offset int64, now time.Time) bool {
	e, ok := g.lookUp(group, now)
	switch {
	case !ok && !g.reserve(), ok && e.destination == none && now.Before(e.at):
		return false
	case e.destination == follower && e.offset == offset && now.Sub(e.at) < returnWindow:
		pause := min(max(pauseMin, pauseFactor*e.pause), pauseMax)
		g.entries[group] = entry{pause: pause, at: now.Add(pause)}
		return false
	case e.destination != none:
		e.pause = 0
	}
	g.entries[group] = entry{offset: offset, pause: e.pause, at: now, destination: follower}
	return true
}

// AllowToLeader reports whether a node that does not serve a partition may redirect a fetch to the
// leader. If so, the caller must redirect it.
func (g *Guard) AllowToLeader(group uint64, now time.Time) bool {
	e, ok := g.lookUp(group, now)
	if e.destination == leader && now.Sub(e.at) < toLeaderInterval {
		return false
	}
	// A full budget must not keep the consumer on a node that refuses it.
	if ok || g.reserve() {
		g.entries[group] = entry{at: now, destination: leader}
	}
	return true
}

// Close returns the guard's entries to the budget.
func (g *Guard) Close() {
	g.Budget.entries.Add(-int64(len(g.entries)))
	g.entries = nil
}

// lookUp returns a Raft group's entry. Once per returnWindow, it first drops the expired entries.
func (g *Guard) lookUp(group uint64, now time.Time) (entry, bool) {
	if now.Sub(g.sweptAt) >= returnWindow {
		// Copy the entries, because Go's maps do not shrink.
		kept := map[uint64]entry{}
		maps.DeleteFunc(g.entries, func(_ uint64, e entry) bool {
			expired := now.Sub(e.at) >= returnWindow
			if expired {
				g.Budget.entries.Add(-1)
			}
			return expired
		})
		maps.Copy(kept, g.entries)
		g.entries, g.sweptAt = kept, now
	}
	e, ok := g.entries[group]
	return e, ok
}

func (g *Guard) reserve() bool {
	if g.Budget.entries.Add(1) > entriesMax {
		g.Budget.entries.Add(-1)
		return false
	}
	return true
}
