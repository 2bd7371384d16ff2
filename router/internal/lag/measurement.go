package lag

import (
	"strings"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// Standing is the lag measurement of one consumer group on one partition: the query and its
// results.
type Standing struct {
	key      lagKey
	Group    raftcore.GroupID
	state    multiraftv1.ConsumerGroupState
	Position *multiraftv1.ConsumerPosition
	query    *multiraftv1.LagQuestion

	Answer *multiraftv1.LagAnswer // the leader's response, or nil if there is none
	// Cluster time of that response in Unix milliseconds; 0 if unknown.
	now int64
	// Time since the member's last fetch from any replica; negative if there was no recent fetch.
	Fetched time.Duration
	// storedAt is the log append time of the next uncommitted record, in Unix milliseconds. It
	// starts as the cached time for the offset query.Timed, and is replaced if the leader reports a
	// different offset.
	storedAt int64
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
	st.Answer, st.now = a, now
	if known := st.query.Timed != nil && st.query.GetTimed() == a.GetNext(); !known {
		st.storedAt = a.GetTimeMs()
	}
}

// computeLag sets the position's lag, in records and in milliseconds, from the leader's response.
func (st *Standing) computeLag() {
	if st.Answer == nil {
		return
	}
	lag, millis := st.Answer.GetEnd()-st.Answer.GetNext(), int64(0)
	st.Position.End, st.Position.Lag = st.Answer.End, &lag
	if lag > 0 && (st.storedAt == 0 || st.now == 0) {
		return // the age is unknown without both times
	}
	if lag > 0 {
		millis = max(0, st.now-st.storedAt)
	}
	st.Position.LagMs = &millis
}

// sample returns the measurement as an entry for the lag history.
func (st *Standing) sample(at time.Duration) sample {
	p := sample{at: at, committed: -1, end: st.Answer.GetEnd(), lag: time.Duration(st.Position.GetLagMs()) * time.Millisecond}
	if st.Position.Committed != nil {
		p.committed = st.Position.GetCommitted()
	}
	return p
}

// isUnconsumed reports whether a partition without an assigned member really has no consumer. A
// rebalance must not be in progress, and the last commit must not be recent, because some clients
// commit without joining the group.
func (st *Standing) isUnconsumed(interval time.Duration) bool {
	settled := st.state == multiraftv1.ConsumerGroupState_CONSUMER_GROUP_STATE_EMPTY || st.state == multiraftv1.ConsumerGroupState_CONSUMER_GROUP_STATE_STABLE
	return settled && st.now-st.Position.GetCommittedTimeMs() >= (stallIntervals*interval).Milliseconds()
}

// hostOf returns a member's host in the form that Fetcher uses, without Kafka's leading slash.
func hostOf(m *multiraftv1.ConsumerGroupMember) string { return strings.TrimPrefix(m.GetHost(), "/") }
