package lag

import (
	"strings"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// Measurement holds the lag query for one consumer group on one partition, and its results.
type Measurement struct {
	key        groupPartitionKey
	RaftGroup  raftcore.GroupID
	groupState multiraftv1.ConsumerGroupState
	Position   *multiraftv1.ConsumerPosition
	query      *multiraftv1.LagQuestion

	LeaderResponse *multiraftv1.LagAnswer // the leader's response, or nil if there is none
	// leaderRespondedAtMillis is when the leader responded, in Unix milliseconds, or 0 if the time
	// is unknown.
	leaderRespondedAtMillis int64
	// SinceLastFetch is the time since the member's last fetch from any replica. It is negative if
	// there was no recent fetch.
	SinceLastFetch  time.Duration
	LastFetchOffset int64 // the offset of that fetch
	isThrottled     bool  // a quota limits the member's fetches of the partition
	// gainPerSecond is how fast the lag in records shrinks. It is negative if the lag grows.
	gainPerSecond float64
	// wasFetchedEarlier remembers a member's fetch for as long as the lag lasts. The replica forgets it.
	wasFetchedEarlier bool
	// cachedAppendTimeMillis is the log append time, in Unix milliseconds, of the first record that
	// the consumer group has not committed. It is reused from the previous measurement if that
	// record is still the same.
	cachedAppendTimeMillis int64
}

// mergeResponse adds one node's response to a lag query to the measurement.
func (st *Measurement) mergeResponse(a *multiraftv1.LagAnswer, nowMillis int64) {
	if a.Fetched != nil {
		ago := time.Duration(a.GetFetchedMsAgo()) * time.Millisecond
		if st.SinceLastFetch < 0 || ago < st.SinceLastFetch {
			st.SinceLastFetch, st.LastFetchOffset = ago, a.GetFetched()
		}
	}

	if st.isThrottled = st.isThrottled || a.GetThrottled(); a.End == nil {
		return
	}

	st.LeaderResponse = a
	st.leaderRespondedAtMillis = nowMillis
	if known := st.query.Timed != nil && st.query.GetTimed() == a.GetNext(); !known {
		st.cachedAppendTimeMillis = a.GetTimeMs()
	}
}

// computeLag sets the lag in st.Position, both in records and in milliseconds, from the partition
// leader's response.
func (st *Measurement) computeLag() {
	if st.LeaderResponse == nil {
		return
	}

	lag := st.LeaderResponse.GetEnd() - st.LeaderResponse.GetNext()
	millis := int64(0)
	st.Position.End = st.LeaderResponse.End
	st.Position.Lag = &lag

	if lag > 0 && (st.cachedAppendTimeMillis == 0 || st.leaderRespondedAtMillis == 0) {
		// Leave LagMs unset. Computing it needs the append time of the next record and the time of
		// the leader's response, and one of them is unknown.
		return
	}

	if lag > 0 {
		millis = max(0, st.leaderRespondedAtMillis-st.cachedAppendTimeMillis)
	}
	st.Position.LagMs = &millis
}

// computeTotalLag adds the records that an open transaction holds back to the result of computeLag.
func (st *Measurement) computeTotalLag() {
	a, p := st.LeaderResponse, st.Position
	if a == nil {
		return
	}

	p.HighWatermark = new(a.GetEnd() + a.GetHeldBack())
	p.TotalLag = new(p.GetLag() + a.GetHeldBack())

	switch {
	case !st.waitsForTransaction():
		p.TotalLagMs = p.LagMs
	case a.GetHeldBackTimeMs() != 0 && st.leaderRespondedAtMillis != 0:
		p.TotalLagMs = new(max(0, st.leaderRespondedAtMillis-a.GetHeldBackTimeMs()))
	}
}

// waitsForTransaction reports whether an open transaction holds back the consumer group's next
// record.
func (st *Measurement) waitsForTransaction() bool {
	return st.Position.GetLag() == 0 && st.LeaderResponse.GetHeldBack() > 0
}

// toSample converts the measurement to a lag history sample. The parameter is the time since the
// Tracker was created.
func (st *Measurement) toSample(at time.Duration) lagSample {
	p := lagSample{
		sinceTrackerStart: at,
		committedOffset:   -1,
		logEndOffset:      st.LeaderResponse.GetEnd(),
		timeLag:           time.Duration(st.Position.GetLagMs()) * time.Millisecond,
	}

	if st.Position.Committed != nil {
		p.committedOffset = st.Position.GetCommitted()
	}
	return p
}

// hasNoConsumer reports whether a partition without an assigned member really has no consumer. It
// returns false during a rebalance. It also returns false after a recent offset commit, because
// some clients commit without joining the consumer group.
func (st *Measurement) hasNoConsumer(interval time.Duration) bool {
	settled := st.groupState == multiraftv1.ConsumerGroupState_CONSUMER_GROUP_STATE_EMPTY ||
		st.groupState == multiraftv1.ConsumerGroupState_CONSUMER_GROUP_STATE_STABLE
	return settled &&
		st.leaderRespondedAtMillis-st.Position.GetCommittedTimeMs() >= (stallThresholdIntervals*interval).Milliseconds()
}

// hostOf returns a member's host in the form that Fetcher uses, without Kafka's leading slash.
func hostOf(m *multiraftv1.ConsumerGroupMember) string { return strings.TrimPrefix(m.GetHost(), "/") }
