package lag

import (
	"slices"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// These constants control the diagnosis of lag. Durations other than lagInterval are counted in
// measurement intervals.
const (
	lagInterval = 10 * time.Second
	// normalLagIntervals is the lag below which a consumer is keeping up. Clients usually commit
	// every 5 s, so a few seconds of lag are normal.
	normalLagIntervals = 1
	// stallIntervals is the minimum observation time before a diagnosis. A member that has neither
	// committed nor fetched for this long is stalled.
	stallIntervals = 6
	historyLength  = 30
	// churnJoins is how many members must take over a partition within historyLength intervals for
	// the group to count as churning. The latest must have stayed for less than stallIntervals.
	churnJoins = 3
)

// history holds the recent lag samples of a consumer group on one partition, for as long as the
// same member is assigned.
type history struct {
	member    string
	joinTimes []time.Duration // when the latest members were assigned, including the current one
	samples   []sample        // oldest first; recorded only while a member is assigned

	// nextOffset is the next uncommitted offset, and storedAt caches its log append time in Unix
	// milliseconds.
	nextOffset, storedAt int64
}

// sample is one measurement of a consumer group's position on a partition.
type sample struct {
	at             time.Duration // time since the Watch was created
	committed, end int64         // committed is -1 if no offset has been committed
	lag            time.Duration
}

// reassign returns an empty history for a new member, keeping the latest join times. member is ""
// if the partition is unassigned. h may be nil.
func (h *history) reassign(member string, at time.Duration) *history {
	n := &history{member: member}
	if h != nil {
		n.joinTimes = h.joinTimes
	}
	if member != "" {
		n.joinTimes = append(slices.Clone(n.joinTimes[max(0, len(n.joinTimes)-churnJoins+1):]), at)
	}
	return n
}

// isChurning reports whether members keep joining and leaving.
func (h *history) isChurning(now, interval time.Duration) bool {
	n := len(h.joinTimes)
	return n == churnJoins && now-h.joinTimes[0] < historyLength*interval && now-h.joinTimes[n-1] < stallIntervals*interval
}

func (h *history) add(p sample) {
	if h.isFirstCommit(p) {
		h.samples = h.samples[:0]
	}
	if len(h.samples) == historyLength {
		h.samples = append(h.samples[:0], h.samples[1:]...)
	}
	h.samples = append(h.samples, p)
}

// isFirstCommit reports whether p is the first sample with a committed offset. Earlier samples
// cannot be used to measure progress.
func (h *history) isFirstCommit(p sample) bool {
	return len(h.samples) > 0 && h.samples[0].committed < 0 && p.committed >= 0
}

// diagnosis is the likely cause of a consumer group's lag.
type diagnosis struct {
	cause       multiraftv1.LagCause
	catchUpTime time.Duration // time until a slow consumer catches up; 0 means never
}

// diagnose returns why the member is lagging. fetched is the time since its last fetch, or negative
// if there was no recent fetch.
func (h *history) diagnose(now sample, fetched, interval time.Duration) diagnosis {
	stallTime := stallIntervals * interval
	if now.lag < normalLagIntervals*interval || len(h.samples) == 0 || h.isFirstCommit(now) || now.at-h.samples[0].at < stallTime {
		return diagnosis{}
	}
	sinceCommit, longestGap := h.commitGaps(now)
	window := max(stallTime, 2*longestGap) // some consumers commit only once a minute
	switch {
	case sinceCommit >= window && fetched >= 0 && fetched < stallTime:
		return diagnosis{cause: multiraftv1.LagCause_LAG_CAUSE_NOT_COMMITTING}
	case sinceCommit >= window:
		return diagnosis{cause: multiraftv1.LagCause_LAG_CAUSE_NOT_FETCHING}
	case h.minLag(now, window) < normalLagIntervals*interval:
		return diagnosis{} // the consumer catches up with each commit
	}
	return diagnosis{multiraftv1.LagCause_LAG_CAUSE_SLOW, h.catchUpTime(now)}
}

// commitGaps returns the time since the committed offset last changed, and the longest time between
// two changes.
func (h *history) commitGaps(now sample) (sinceCommit, longestGap time.Duration) {
	moved, committed := h.samples[0].at, h.samples[0].committed
	step := func(p sample) {
		if p.committed != committed {
			longestGap = max(longestGap, p.at-moved)
			moved, committed = p.at, p.committed
		}
	}
	for _, p := range h.samples {
		step(p)
	}
	step(now)
	return now.at - moved, longestGap
}

// minLag returns the smallest lag within the window that ends now.
func (h *history) minLag(now sample, window time.Duration) time.Duration {
	least := now.lag
	for _, p := range h.samples {
		if now.at-p.at <= window {
			least = min(least, p.lag)
		}
	}
	return least
}

// catchUpTime extrapolates from the history how long the group needs to reach the end of the log.
// It returns 0 if the group is not gaining.
func (h *history) catchUpTime(now sample) time.Duration {
	first := h.samples[0]
	gained := (now.committed - first.committed) - (now.end - first.end)
	if gained <= 0 {
		return 0
	}
	return time.Duration(float64(now.end-now.committed) / float64(gained) * float64(now.at-first.at))
}
