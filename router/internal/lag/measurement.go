package lag

import (
	"strings"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// Measurement holds the lag query for one consumer group on one partition, and its results.
type Standing struct {
	key        lagKey
	Group      raftcore.GroupID
	groupState multiraftv1.ConsumerGroupState
	Position   *multiraftv1.ConsumerPosition
	query      *multiraftv1.LagQuestion

	Answer *multiraftv1.LagAnswer // the leader's response, or nil if there is none
	// nowMillis is the cluster time of the leader's response in Unix milliseconds, or 0 if unknown.
	nowMillis int64
	// SinceLastFetch is the time since the member's last fetch from any replica. It is negative if
	// there was no recent fetch.
	Fetched time.Duration
	// storedAtMillis is the log append time of the next uncommitted record, in Unix milliseconds.
	// The value cached from the previous measurement is reused until the next uncommitted offset
	// changes.
	storedAtMillis int64
}

// mergeResponse merges one node's response into the measurement.
func (st *Standing) mergeResponse(a *multiraftv1.LagAnswer, now int64) {
	if a.Fetched != nil {
		if ago := time.Duration(a.GetFetchedMsAgo()) * time.Millisecond; st.Fetched < 0 || ago < st.Fetched {
			st.Fetched = ago
		}
	}
	if a.End == nil {
		return
	}
	st.Answer, st.nowMillis = a, now
	if known := st.query.Timed != nil && st.query.GetTimed() == a.GetNext(); !known {
		st.storedAtMillis = a.GetTimeMs()
	}
}

// computeLag sets the position's lag, in records and in milliseconds, from the leader's response.
func (st *Standing) computeLag() {
	if st.Answer == nil {
		return
	}
	lag, millis := st.Answer.GetEnd()-st.Answer.GetNext(), int64(0)
	st.Position.End, st.Position.Lag = st.Answer.End, &lag
	if lag > 0 && (st.storedAtMillis == 0 || st.nowMillis == 0) {
		return // the lag time needs both the append time and the current time
	}
	if lag > 0 {
		millis = max(0, st.nowMillis-st.storedAtMillis)
	}
	st.Position.LagMs = &millis
}

// toSample returns the measurement as an entry for the lag history.
func (st *Standing) toSample(at time.Duration) lagSample {
	p := lagSample{takenAt: at, committedOffset: -1, endOffset: st.Answer.GetEnd(), lag: time.Duration(st.Position.GetLagMs()) * time.Millisecond}
	if st.Position.Committed != nil {
		p.committedOffset = st.Position.GetCommitted()
	}
	return p
}

// isUnconsumed reports whether a partition without an assigned member really has no consumer. It
// returns false during a rebalance. It also returns false after a recent offset commit, because
// some clients commit without joining the group.
func (st *Standing) isUnconsumed(interval time.Duration) bool {
	settled := st.groupState == multiraftv1.ConsumerGroupState_CONSUMER_GROUP_STATE_EMPTY || st.groupState == multiraftv1.ConsumerGroupState_CONSUMER_GROUP_STATE_STABLE
	return settled && st.nowMillis-st.Position.GetCommittedTimeMs() >= (stallIntervals*interval).Milliseconds()
}

// hostOf returns a member's host in the form that Fetcher uses, without Kafka's leading slash.
func hostOf(m *multiraftv1.ConsumerGroupMember) string { return strings.TrimPrefix(m.GetHost(), "/") }
