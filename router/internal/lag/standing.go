package lag

import (
	"strings"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// Standing is how a group stands in a partition: what is asked, and what has been answered.
type Standing struct {
	key      lagKey
	Group    raftcore.GroupID
	state    multiraftv1.ConsumerGroupState
	Position *multiraftv1.ConsumerPosition
	question *multiraftv1.LagQuestion

	Answer  *multiraftv1.LagAnswer // the leader's; nil = none
	now     int64                  // when that was, in milliseconds since 1970; 0 = nobody knows
	Fetched time.Duration          // how long ago the member has last fetched, from whatever replica; negative = not lately
	// storedAt is when the next record was stored, in milliseconds since 1970: of question.Timed, until the leader says otherwise.
	storedAt int64
}

// take takes in what a node knows.
func (st *Standing) take(a *multiraftv1.LagAnswer, now int64) {
	if a.Fetched != nil {
		if ago := time.Duration(a.GetFetchedMsAgo()) * time.Millisecond; st.Fetched < 0 || ago < st.Fetched {
			st.Fetched = ago
		}
	}
	if a.End == nil {
		return
	}
	st.Answer, st.now = a, now
	if known := st.question.Timed != nil && st.question.GetTimed() == a.GetNext(); !known {
		st.storedAt = a.GetTimeMs()
	}
}

// measure fills in how far the group is behind.
func (st *Standing) measure() {
	if st.Answer == nil {
		return
	}
	lag, millis := st.Answer.GetEnd()-st.Answer.GetNext(), int64(0)
	st.Position.End, st.Position.Lag = st.Answer.End, &lag
	if lag > 0 && (st.storedAt == 0 || st.now == 0) {
		return // nobody knows how late it is just now
	}
	if lag > 0 {
		millis = max(0, st.now-st.storedAt)
	}
	st.Position.LagMs = &millis
}

// point is for the trail.
func (st *Standing) point(at time.Duration) point {
	p := point{at: at, committed: -1, end: st.Answer.GetEnd(), lag: time.Duration(st.Position.GetLagMs()) * time.Millisecond}
	if st.Position.Committed != nil {
		p.committed = st.Position.GetCommitted()
	}
	return p
}

// isLeft says that nobody reads the partition. Some programs commit without being members: they have done so a moment ago.
func (st *Standing) isLeft(interval time.Duration) bool {
	settled := st.state == multiraftv1.ConsumerGroupState_CONSUMER_GROUP_STATE_EMPTY || st.state == multiraftv1.ConsumerGroupState_CONSUMER_GROUP_STATE_STABLE
	return settled && st.now-st.Position.GetCommittedTimeMs() >= (lagPatience*interval).Milliseconds()
}

// hostOf is where a member comes from, as a Fetch of its does. Kafka puts a slash before it.
func hostOf(m *multiraftv1.ConsumerGroupMember) string { return strings.TrimPrefix(m.GetHost(), "/") }
