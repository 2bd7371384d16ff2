package lag

import (
	"slices"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// These constants control the diagnosis of consumer lag. Time limits are given in measurement
// intervals, whose default length is defaultMeasurementInterval.
const (
	defaultMeasurementInterval = 10 * time.Second
	// acceptableLagIntervalsMax is the largest lag that counts as normal, in measurement intervals.
	// Clients usually commit every 5 s, so a few seconds of lag are expected.
	acceptableLagIntervalsMax = 1
	// stallThresholdIntervals is the number of measurement intervals without a commit or a fetch
	// after which a member counts as stalled. A member's lag is not diagnosed until it has been
	// observed this long.
	stallThresholdIntervals = 6
	historySamplesMax       = 30
	// memberChurnThreshold is the number of times that a partition must pass to a new member
	// before its consumer group counts as unstable. Only the last historySamplesMax measurement
	// intervals count.
	memberChurnThreshold = 3
)

// lagHistory holds a consumer group's recent lag samples for one partition. The samples are
// discarded when the partition is assigned to another member.
type lagHistory struct {
	memberID   string
	wasFetched bool // by that member
	// memberAssignmentTimes holds when the partition was assigned to each of its last few members,
	// as the time since the Tracker was created.
	memberAssignmentTimes []time.Duration
	samples               []lagSample // oldest first; recorded only while a member is assigned

	// These fields cache the offset and the log append time (in Unix milliseconds) of the first
	// record that the consumer group has not committed.
	nextRecordOffset, nextRecordAppendedAtMillis int64
}

// lagSample is one measurement of a consumer group's position on a partition.
type lagSample struct {
	sinceTrackerStart             time.Duration // time since the Tracker was created
	committedOffset, logEndOffset int64         // committedOffset is -1 if nothing has been committed
	timeLag                       time.Duration
}

// resetForMember returns a new lag history for a partition that has been assigned to another
// member. It drops the samples, but keeps the times of the recent assignments. member is "" if the
// partition is now unassigned. h may be nil.
func (h *lagHistory) resetForMember(member string, at time.Duration) *lagHistory {
	n := &lagHistory{memberID: member}
	if h != nil {
		n.memberAssignmentTimes = h.memberAssignmentTimes
	}
	if member != "" {
		n.memberAssignmentTimes = append(slices.Clone(
			n.memberAssignmentTimes[max(0, len(n.memberAssignmentTimes)-memberChurnThreshold+1):]), at)
	}
	return n
}

// hasMemberChurn reports whether the partition has been reassigned to new members repeatedly and
// recently, which suggests that members keep joining and leaving the consumer group.
func (h *lagHistory) hasMemberChurn(now, interval time.Duration) bool {
	n := len(h.memberAssignmentTimes)
	return n == memberChurnThreshold && now-h.memberAssignmentTimes[0] < historySamplesMax*interval &&
		now-h.memberAssignmentTimes[n-1] < stallThresholdIntervals*interval
}

func (h *lagHistory) add(p lagSample) {
	if h.isFirstCommit(p) {
		h.samples = h.samples[:0]
	}
	if len(h.samples) == historySamplesMax {
		h.samples = append(h.samples[:0], h.samples[1:]...)
	}
	h.samples = append(h.samples, p)
}

// isFirstCommit reports whether p is the first sample that has a committed offset. Samples from
// before the consumer group's first commit cannot be used to measure its progress.
func (h *lagHistory) isFirstCommit(p lagSample) bool {
	return len(h.samples) > 0 && h.samples[0].committedOffset < 0 && p.committedOffset >= 0
}

// diagnose returns the likely cause of the lag of the member that is assigned the partition.
// sinceLastFetch is negative if that member has not fetched recently.
func (h *lagHistory) diagnose(now lagSample, sinceLastFetch, interval time.Duration) multiraftv1.LagCause {
	stallTime := stallThresholdIntervals * interval
	if now.timeLag < acceptableLagIntervalsMax*interval || len(h.samples) == 0 || h.isFirstCommit(now) ||
		now.sinceTrackerStart-h.samples[0].sinceTrackerStart < stallTime {
		return multiraftv1.LagCause_LAG_CAUSE_UNSPECIFIED
	}

	sinceCommit, window := h.commitWindow(now, interval)
	switch {
	case sinceCommit >= window && sinceLastFetch >= 0 && sinceLastFetch < stallTime:
		return multiraftv1.LagCause_LAG_CAUSE_NOT_COMMITTING
	case sinceCommit >= window:
		return multiraftv1.LagCause_LAG_CAUSE_NOT_FETCHING
	case h.minLag(now, window) < acceptableLagIntervalsMax*interval:
		// The lag has recently been normal, so the consumer catches up whenever it commits.
		return multiraftv1.LagCause_LAG_CAUSE_UNSPECIFIED
	}

	return multiraftv1.LagCause_LAG_CAUSE_SLOW
}

// commitWindow returns the time since the committed offset last changed, and how long a consumer may go
// without a commit before it counts as stalled. That is longer for one that commits rarely.
func (h *lagHistory) commitWindow(now lagSample, interval time.Duration) (sinceCommit, window time.Duration) {
	var longestGap time.Duration
	moved := h.samples[0].sinceTrackerStart
	committed := h.samples[0].committedOffset
	step := func(p lagSample) {
		if p.committedOffset != committed {
			longestGap = max(longestGap, p.sinceTrackerStart-moved)
			moved = p.sinceTrackerStart
			committed = p.committedOffset
		}
	}

	for _, p := range h.samples {
		step(p)
	}

	step(now)
	return now.sinceTrackerStart - moved, max(stallThresholdIntervals*interval, 2*longestGap)
}

// minLag returns the smallest lag, measured in time, of the current sample and the samples in the
// window before it.
func (h *lagHistory) minLag(now lagSample, window time.Duration) time.Duration {
	least := now.timeLag
	for _, p := range h.samples {
		if now.sinceTrackerStart-p.sinceTrackerStart <= window {
			least = min(least, p.timeLag)
		}
	}
	return least
}

// gainPerSecond returns how fast the lag in records shrinks: the lower of the rates over the whole history
// and over the latest window. It is negative if the lag grows.
func (h *lagHistory) gainPerSecond(now lagSample, interval time.Duration) float64 {
	if len(h.samples) == 0 || h.isFirstCommit(now) {
		return 0
	}

	rateSince := func(p lagSample) float64 {
		gained := (now.committedOffset - p.committedOffset) - (now.logEndOffset - p.logEndOffset)
		return float64(gained) / max(interval, now.sinceTrackerStart-p.sinceTrackerStart).Seconds()
	}

	_, window := h.commitWindow(now, interval)
	recent := h.samples[0]
	for _, p := range h.samples {
		if now.sinceTrackerStart-p.sinceTrackerStart >= window {
			recent = p
		}
	}
	return min(rateSince(h.samples[0]), rateSince(recent))
}
