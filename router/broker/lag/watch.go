package lag

import (
	"cmp"
	"sync"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// Tracker holds the latest lag of the consumer groups that this node coordinates, so that metrics
// and health checks need not query other nodes. A [Monitor] updates it once per measurement
// interval.
//
// For each lagging partition, and only for those, it also keeps a history of lag samples. The
// history caches the append time of the first record that the consumer group has not committed.
type Tracker struct {
	measurementInterval time.Duration
	createdAt           time.Time

	mu sync.Mutex
	// latestGroupDescriptions holds the consumer groups with their most recently measured lag. The
	// descriptions must not be modified.
	latestGroupDescriptions []*multiraftv1.DescribeConsumerGroupResponse
	latestSelection         Selection
	histories               map[groupPartitionKey]*lagHistory
}

// groupPartitionKey identifies a consumer group's position on one partition.
type groupPartitionKey struct {
	group     string
	topic     uint64
	partition uint32
}

// NewTracker returns a Tracker with the given measurement interval. Zero selects
// defaultMeasurementInterval.
func NewTracker(interval time.Duration) *Tracker {
	return &Tracker{measurementInterval: cmp.Or(interval, defaultMeasurementInterval), createdAt: time.Now()}
}

func (w *Tracker) stallTime() time.Duration { return stallThresholdIntervals * w.measurementInterval }

// useCachedAppendTime copies an append time from the previous measurement into st. It is the append
// time of the first record that the consumer group has not committed. If that record is still the
// same, the partition leader need not read it from disk again.
func (w *Tracker) useCachedAppendTime(st *Measurement) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if h := w.histories[st.key]; h != nil {
		timed := h.nextRecordOffset
		st.query.Timed = &timed
		st.cachedAppendTimeMillis = h.nextRecordAppendedAtMillis
		st.wasFetchedEarlier = h.wasFetched && h.memberID == st.Position.GetMemberId()
	}
}

// diagnoseLagCause sets the likely cause of the lag in st.Position.
func (w *Tracker) diagnoseLagCause(st *Measurement) {
	p := st.Position
	now := time.Since(w.createdAt)
	if totalLagAge(p) < acceptableLagIntervalsMax*w.measurementInterval {
		return
	}

	w.mu.Lock()
	defer w.mu.Unlock()

	h := w.histories[st.key]
	switch {
	case st.waitsForTransaction():
		p.Cause = multiraftv1.LagCause_LAG_CAUSE_OPEN_TRANSACTION
	case h != nil && h.hasMemberChurn(now, w.measurementInterval):
		p.Cause = multiraftv1.LagCause_LAG_CAUSE_UNSETTLED
	case p.GetMemberId() == "" && st.hasNoConsumer(w.measurementInterval):
		p.Cause = multiraftv1.LagCause_LAG_CAUSE_NO_MEMBER
	case p.GetMemberId() != "" && h != nil && h.memberID == p.GetMemberId():
		v := h.diagnose(st.toSample(now), st.SinceLastFetch, w.measurementInterval)
		p.Cause = v.cause
		if v.catchUpTime > 0 {
			millis := v.catchUpTime.Milliseconds()
			p.CatchesUpMs = &millis
		}
	}
}

// storeMeasurements saves the latest lag measurements in place of the previous ones. It also adds a
// sample to the lag history of each lagging partition.
func (w *Tracker) storeMeasurements(
	groups []*multiraftv1.DescribeConsumerGroupResponse, all []*Measurement, selection Selection,
) {
	w.mu.Lock()
	defer w.mu.Unlock()

	histories := map[groupPartitionKey]*lagHistory{}
	for _, st := range all {
		h := w.histories[st.key]
		if st.LeaderResponse == nil { // no leader responded, so keep the history unchanged
			if h != nil {
				histories[st.key] = h
			}
			continue
		}

		if st.Position.GetLag() == 0 {
			continue
		}
		if member := st.Position.GetMemberId(); h == nil || h.memberID != member {
			h = h.resetForMember(member, time.Since(w.createdAt))
		}

		h.wasFetched = st.wasFetched()
		h.nextRecordOffset = st.LeaderResponse.GetNext()
		h.nextRecordAppendedAtMillis = st.cachedAppendTimeMillis
		if h.memberID != "" && st.Position.LagMs != nil {
			h.add(st.toSample(time.Since(w.createdAt)))
		}
		histories[st.key] = h
	}

	w.latestGroupDescriptions = groups
	w.latestSelection = selection
	w.histories = histories
}

// propagateSlowConsumerCause marks all lagging partitions of a member as "slow consumer" if any of
// them has that cause. Otherwise a partition could look stalled only because its member is busy
// with other partitions.
func (w *Tracker) propagateSlowConsumerCause(all []*Measurement) {
	slow := map[memberKey]*multiraftv1.ConsumerPosition{}
	for _, st := range all {
		if st.Position.GetCause() == multiraftv1.LagCause_LAG_CAUSE_SLOW {
			slow[st.member()] = st.Position
		}
	}

	for _, st := range all {
		busy := slow[st.member()]
		if busy == nil || st.Position.GetLagMs() < (acceptableLagIntervalsMax*w.measurementInterval).Milliseconds() {
			continue
		}

		c := st.Position.GetCause()
		if c != multiraftv1.LagCause_LAG_CAUSE_SLOW && c != multiraftv1.LagCause_LAG_CAUSE_UNSETTLED {
			st.Position.Cause = busy.GetCause()
			st.Position.CatchesUpMs = busy.CatchesUpMs
		}
	}
}
