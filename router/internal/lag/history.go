package lag

import (
	"slices"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// These constants control the diagnosis of consumer lag. Only lagInterval is a duration; the other
// time limits are multiples of the measurement interval.
const (
	lagInterval = 10 * time.Second
	// normalLagIntervals is the lag, in measurement intervals, below which a consumer is keeping
	// up. Clients usually commit every 5 s, so a few seconds of lag are normal.
	normalLagIntervals = 1
	// stallIntervals is how many measurement intervals a member is observed before its lag is
	// diagnosed. A member that has neither committed nor fetched for this long is stalled.
	stallIntervals = 6
	historyLength  = 30
	// churnJoins is how many different members must be assigned a partition within historyLength
	// intervals before the consumer group counts as churning.
	churnJoins = 3
)

// lagHistory holds the recent lag samples of a consumer group on one partition, for as long as the
// same member is assigned.
type lagHistory struct {
	member    string
	joinTimes []time.Duration // when the latest members were assigned, including the current one
	samples   []lagSample     // oldest first; recorded only while a member is assigned

	// nextOffset is the next uncommitted offset, and storedAtMillis caches that record's log append
	// time in Unix milliseconds.
	nextOffset, storedAtMillis int64
}

// lagSample is one measurement of a consumer group's position on a partition.
type lagSample struct {
	takenAt                    time.Duration // time since the Tracker was created
	committedOffset, endOffset int64         // committed is -1 if no offset has been committed
	lag                        time.Duration
}

// resetForMember returns an empty history for a new member, keeping the latest join times. member
// is "" if the partition is unassigned. h may be nil.
func (h *lagHistory) resetForMember(member string, at time.Duration) *lagHistory {
	n := &lagHistory{member: member}
	if h != nil {
		n.joinTimes = h.joinTimes
	}
	if member != "" {
		n.joinTimes = append(slices.Clone(n.joinTimes[max(0, len(n.joinTimes)-churnJoins+1):]), at)
	}
	return n
}

// isChurning reports whether members keep joining and leaving.
func (h *lagHistory) isChurning(now, interval time.Duration) bool {
	n := len(h.joinTimes)
	return n == churnJoins && now-h.joinTimes[0] < historyLength*interval && now-h.joinTimes[n-1] < stallIntervals*interval
}

func (h *lagHistory) add(p lagSample) {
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
func (h *lagHistory) isFirstCommit(p lagSample) bool {
	return len(h.samples) > 0 && h.samples[0].committedOffset < 0 && p.committedOffset >= 0
}

// diagnosis is the likely cause of a consumer group's lag.
type diagnosis struct {
	cause       multiraftv1.LagCause
	catchUpTime time.Duration // time until a slow consumer catches up; 0 means never
}

// diagnose returns why the member is lagging. fetched is the time since its last fetch, or negative
// if there was no recent fetch.
func (h *lagHistory) diagnose(now lagSample, fetched, interval time.Duration) diagnosis {
	stallTime := stallIntervals * interval
	if now.lag < normalLagIntervals*interval || len(h.samples) == 0 || h.isFirstCommit(now) || now.takenAt-h.samples[0].takenAt < stallTime {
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
	return diagnosis{multiraftv1.LagCause_LAG_CAUSE_SLOW, h.estimateCatchUpTime(now)}
}

// commitGaps returns the time since the committed offset last changed, and the longest time between
// two changes.
func (h *lagHistory) commitGaps(now lagSample) (sinceCommit, longestGap time.Duration) {
	moved, committed := h.samples[0].takenAt, h.samples[0].committedOffset
	step := func(p lagSample) {
		if p.committedOffset != committed {
			longestGap = max(longestGap, p.takenAt-moved)
			moved, committed = p.takenAt, p.committedOffset
		}
	}
	for _, p := range h.samples {
		step(p)
	}
	step(now)
	return now.takenAt - moved, longestGap
}

// minLag returns the smallest lag within the window that ends now.
func (h *lagHistory) minLag(now lagSample, window time.Duration) time.Duration {
	least := now.lag
	for _, p := range h.samples {
		if now.takenAt-p.takenAt <= window {
			least = min(least, p.lag)
		}
	}
	return least
}

// estimateCatchUpTime extrapolates from the history how long the consumer group needs to reach the
// end of the log. It returns 0 if the lag is not shrinking.
func (h *lagHistory) estimateCatchUpTime(now lagSample) time.Duration {
	first := h.samples[0]
	gained := (now.committedOffset - first.committedOffset) - (now.endOffset - first.endOffset)
	if gained <= 0 {
		return 0
	}
	return time.Duration(float64(now.endOffset-now.committedOffset) / float64(gained) * float64(now.takenAt-first.takenAt))
}
