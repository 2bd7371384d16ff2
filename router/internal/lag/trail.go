package lag

import (
	"slices"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// How members are judged who are behind, in looks at them, which are lagInterval apart.
const (
	lagInterval = 10 * time.Second
	// lagUsual: clients commit every 5 s by custom, and who has all but the last seconds keeps up.
	lagUsual = 1
	// lagPatience: nobody is judged sooner, and who has neither committed nor fetched for so long is at a standstill.
	lagPatience = 6
	trailLength = 30
	// arrivalsMax: where so many members have come one after the other, none of them for lagPatience, along a trail, something drives
	// them away.
	arrivalsMax = 3
)

// trail is how a group has got on in a partition with the same member, as far back as is needed to judge that.
type trail struct {
	member   string
	arrivals []time.Duration // of the latest members, this one included
	points   []point         // the oldest first, while there is a member

	// timed is a record that is not committed, and storedAt when it was stored, in milliseconds since 1970.
	timed, storedAt int64
}

// point is how a group stood in a partition when it was looked at.
type point struct {
	at             time.Duration // since the watch began
	committed, end int64         // committed -1 = nothing
	lag            time.Duration
}

// next begins the trail of another member, or of nobody.
func (t *trail) next(member string, at time.Duration) *trail {
	n := &trail{member: member}
	if t != nil {
		n.arrivals = t.arrivals
	}
	if member != "" {
		n.arrivals = append(slices.Clone(n.arrivals[max(0, len(n.arrivals)-arrivalsMax+1):]), at)
	}
	return n
}

// unsettled says that members come and go.
func (t *trail) unsettled(now, interval time.Duration) bool {
	n := len(t.arrivals)
	return n == arrivalsMax && now-t.arrivals[0] < trailLength*interval && now-t.arrivals[n-1] < lagPatience*interval
}

func (t *trail) add(p point) {
	if t.begins(p) {
		t.points = t.points[:0]
	}
	if len(t.points) == trailLength {
		t.points = append(t.points[:0], t.points[1:]...)
	}
	t.points = append(t.points, p)
}

// begins says that p is the first point with something committed: how far that is from nothing says nothing.
func (t *trail) begins(p point) bool {
	return len(t.points) > 0 && t.points[0].committed < 0 && p.committed >= 0
}

// verdict is why a group stays behind.
type verdict struct {
	cause     multiraftv1.LagCause
	catchesUp time.Duration // of one that is slow; 0 = never
}

// judge says why the member stays behind. fetched is how long ago it has last fetched; negative = not lately.
func (t *trail) judge(now point, fetched, interval time.Duration) verdict {
	patience := lagPatience * interval
	if now.lag < lagUsual*interval || len(t.points) == 0 || t.begins(now) || now.at-t.points[0].at < patience {
		return verdict{}
	}
	rest, pause := t.rhythm(now)
	window := max(patience, 2*pause) // some commit every minute only
	switch {
	case rest >= window && fetched >= 0 && fetched < patience:
		return verdict{cause: multiraftv1.LagCause_LAG_CAUSE_NOT_COMMITTING}
	case rest >= window:
		return verdict{cause: multiraftv1.LagCause_LAG_CAUSE_NOT_FETCHING}
	case t.least(now, window) < lagUsual*interval:
		return verdict{} // each commit brings it to the end
	}
	return verdict{multiraftv1.LagCause_LAG_CAUSE_SLOW, t.catchesUp(now)}
}

// rhythm says for how long the group has not moved, and what the longest pause was between two moves.
func (t *trail) rhythm(now point) (rest, pause time.Duration) {
	moved, committed := t.points[0].at, t.points[0].committed
	step := func(p point) {
		if p.committed != committed {
			pause = max(pause, p.at-moved)
			moved, committed = p.at, p.committed
		}
	}
	for _, p := range t.points {
		step(p)
	}
	step(now)
	return now.at - moved, pause
}

// least is the smallest lag within a time.
func (t *trail) least(now point, window time.Duration) time.Duration {
	least := now.lag
	for _, p := range t.points {
		if now.at-p.at <= window {
			least = min(least, p.lag)
		}
	}
	return least
}

// catchesUp says when the group will have everything, if it goes on as along the trail; 0 = never.
func (t *trail) catchesUp(now point) time.Duration {
	first := t.points[0]
	gained := (now.committed - first.committed) - (now.end - first.end)
	if gained <= 0 {
		return 0
	}
	return time.Duration(float64(now.end-now.committed) / float64(gained) * float64(now.at-first.at))
}
