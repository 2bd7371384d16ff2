package lag

import (
	"cmp"
	"sync"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// lagOffsetsMax bounds the offsets that a node watches, of all groups that it coordinates.
const lagOffsetsMax = 50_000

// Watch remembers how far the groups are behind that this node coordinates, so that who asks for metrics or health asks nobody else.
//
// Each interval it asks the coordinators here for their groups, and the partitions' leaders for the rest: one question per node. What a
// group lacks it remembers with the time at which the next record was stored, which never changes; of who has everything it remembers
// nothing.
type Watch struct {
	interval time.Duration
	began    time.Time

	mu     sync.Mutex
	groups []*multiraftv1.DescribeConsumerGroupResponse // never changed once they are here
	left   int                                          // groups that there was no room for
	trails map[lagKey]*trail
}

// lagKey names a group in a partition.
type lagKey struct {
	group     string
	topic     uint64
	partition uint32
}

// NewWatch returns a watch that looks each interval; 0 = lagInterval.
func NewWatch(interval time.Duration) *Watch {
	return &Watch{interval: cmp.Or(interval, lagInterval), began: time.Now()}
}

// recall adds to a question what need not be asked again.
func (w *Watch) recall(st *Standing) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if t := w.trails[st.key]; t != nil {
		timed := t.timed
		st.question.Timed, st.storedAt = &timed, t.storedAt
	}
}

// judge says why a group is behind.
func (w *Watch) judge(st *Standing) {
	p, now := st.Position, time.Since(w.began)
	if p.GetLagMs() < (lagUsual * w.interval).Milliseconds() {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	t := w.trails[st.key]
	switch {
	case t != nil && t.unsettled(now, w.interval):
		p.Cause = multiraftv1.LagCause_LAG_CAUSE_UNSETTLED
	case p.GetMemberId() == "" && st.isLeft(w.interval):
		p.Cause = multiraftv1.LagCause_LAG_CAUSE_NO_MEMBER
	case p.GetMemberId() != "" && t != nil && t.member == p.GetMemberId():
		v := t.judge(st.point(now), st.Fetched, w.interval)
		if p.Cause = v.cause; v.catchesUp > 0 {
			millis := v.catchesUp.Milliseconds()
			p.CatchesUpMs = &millis
		}
	}
}

// remember keeps what a look has found, in the place of what the one before has.
func (w *Watch) remember(groups []*multiraftv1.DescribeConsumerGroupResponse, all []*Standing, left int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	trails := map[lagKey]*trail{}
	for _, st := range all {
		t := w.trails[st.key]
		if st.Answer == nil { // the leader is changing
			if t != nil {
				trails[st.key] = t
			}
			continue
		}
		if st.Position.GetLag() == 0 {
			continue
		}
		if member := st.Position.GetMemberId(); t == nil || t.member != member {
			t = t.next(member, time.Since(w.began))
		}
		if t.timed, t.storedAt = st.Answer.GetNext(), st.storedAt; t.member != "" && st.Position.LagMs != nil {
			t.add(st.point(time.Since(w.began)))
		}
		trails[st.key] = t
	}
	w.groups, w.left, w.trails = groups, left, trails
}

// blameTheSlow corrects what looks like a standstill, or could not be judged yet, in partitions whose turn does not come because their
// member is busy with others.
func (w *Watch) blameTheSlow(all []*Standing) {
	type member struct{ group, id string }
	slow := map[member]*multiraftv1.ConsumerPosition{}
	for _, st := range all {
		if st.Position.GetCause() == multiraftv1.LagCause_LAG_CAUSE_SLOW {
			slow[member{st.key.group, st.Position.GetMemberId()}] = st.Position
		}
	}
	for _, st := range all {
		busy := slow[member{st.key.group, st.Position.GetMemberId()}]
		if busy == nil || st.Position.GetLagMs() < (lagUsual*w.interval).Milliseconds() {
			continue
		}
		if c := st.Position.GetCause(); c != multiraftv1.LagCause_LAG_CAUSE_SLOW && c != multiraftv1.LagCause_LAG_CAUSE_UNSETTLED {
			st.Position.Cause, st.Position.CatchesUpMs = busy.GetCause(), busy.CatchesUpMs
		}
	}
}
