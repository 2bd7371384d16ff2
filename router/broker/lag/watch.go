package lag

import (
	"cmp"
	"sync"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// catchUpEstimateMax keeps a tiny gain from overflowing a time.Duration.
const catchUpEstimateMax = 100 * 365 * 24 * time.Hour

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
		sample := st.toSample(now)
		p.Cause = h.diagnose(sample, st.SinceLastFetch, w.measurementInterval)
		st.gainPerSecond = h.gainPerSecond(sample, w.measurementInterval)
		if st.isThrottled && p.Cause != multiraftv1.LagCause_LAG_CAUSE_UNSPECIFIED {
			p.Cause = multiraftv1.LagCause_LAG_CAUSE_THROTTLED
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
	isSlow := map[memberKey]bool{}
	for _, st := range all {
		if st.Position.GetCause() == multiraftv1.LagCause_LAG_CAUSE_SLOW {
			isSlow[st.member()] = true
		}
	}

	for _, st := range all {
		p := st.Position
		if isSlow[st.member()] && p.GetLagMs() >= (acceptableLagIntervalsMax*w.measurementInterval).Milliseconds() &&
			p.GetCause() != multiraftv1.LagCause_LAG_CAUSE_UNSETTLED && !canCatchUp(p) {
			p.Cause = multiraftv1.LagCause_LAG_CAUSE_SLOW
		}
	}
}

// canCatchUp reports whether the cause of the lag only limits the rate of the consumer.
func canCatchUp(p *multiraftv1.ConsumerPosition) bool {
	return p.GetCause() == multiraftv1.LagCause_LAG_CAUSE_SLOW ||
		p.GetCause() == multiraftv1.LagCause_LAG_CAUSE_THROTTLED
}

// estimateCatchUpTimes gives an estimate to each member whose total lag shrinks. One partition says little,
// because a consumer reads its partitions in turns.
func estimateCatchUpTimes(all []*Measurement) {
	lags, gains := map[memberKey]int64{}, map[memberKey]float64{}
	for _, st := range all {
		lags[st.member()] += st.Position.GetLag()
		gains[st.member()] += st.gainPerSecond
	}

	for _, st := range all {
		if gain := gains[st.member()]; gain > 0 && canCatchUp(st.Position) {
			millis := min(1000*float64(lags[st.member()])/gain, float64(catchUpEstimateMax.Milliseconds()))
			st.Position.CatchesUpMs = new(int64(millis))
		}
	}
}
