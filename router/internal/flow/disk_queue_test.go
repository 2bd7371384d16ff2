package flow

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// slowLog takes appends and ends them when it is told to.
type slowLog struct {
	Core
	t     *testing.T
	pace  int64 // bytes a second
	taken []*actors.Propose
	dead  bool // ends all at once, as the mailbox of an actor that is gone does
}

func (l *slowLog) LogPace() int64 { return l.pace }

func (l *slowLog) Dispatch(items ...dispatch.Routed) {
	for _, it := range items {
		p := it.Msg.(*actors.Propose)
		if l.dead {
			actors.End(p, actors.ErrStopped)
			continue
		}
		l.taken = append(l.taken, p)
	}
}

// write ends the oldest appends.
func (l *slowLog) write(n int) {
	for range n {
		p := l.taken[0]
		l.taken = l.taken[1:]
		p.Reply.Proposed(actors.ProposeResult{})
	}
}

// payloads says which appends are with the log.
func (l *slowLog) payloads() string {
	var all []string
	for _, p := range l.taken {
		all = append(all, string(p.Payload))
	}
	return strings.Join(all, " ")
}

func (l *slowLog) want(payloads string) {
	l.t.Helper()
	if got := l.payloads(); got != payloads {
		l.t.Fatalf("with the log: %q, want %q", got, payloads)
	}
}

// queued is a node's admission with a log behind it.
type queued struct {
	*Admission
	log  *slowLog
	ends map[string]error
	now  time.Time
}

// ending remembers how an append ended.
type ending struct {
	q    *queued
	name string
}

func (e ending) Ended(res actors.ProposeResult) { e.q.ends[e.name] = res.Err }

func newQueued(t *testing.T) *queued {
	log := &slowLog{t: t}
	return &queued{NewAdmission(Config{Core: log, ElectionTimeout: time.Second}), log, map[string]error{}, time.Unix(1_700_000_000, 0)}
}

// send admits appends of some size to a partition, and sends them together.
func (q *queued) send(h *dispatch.Hosted, bytes int64, names ...string) (ps []*Proposal) {
	q.log.t.Helper()
	for _, name := range names {
		p := &Proposal{Hosted: h, Node: q.Admission, Bytes: bytes, To: ending{q, name}, Msg: actors.Propose{Payload: []byte(name)}}
		p.Msg.Reply = p
		must(q.log.t, p.Admit(q.now))
		ps = append(ps, p)
	}
	q.disk.send(ps...)
	return ps
}

func (q *queued) empty() {
	q.log.t.Helper()
	if q.items.Load() != 0 || q.bytes.Load() != 0 || q.disk.underWay.Load() != 0 || q.disk.waiting.Load() != 0 || q.disk.queue != nil {
		q.log.t.Fatalf("left: %d appends, %d bytes, %d under way, %d waiting", q.items.Load(), q.bytes.Load(), q.disk.underWay.Load(), q.disk.waiting.Load())
	}
}

func TestAppendsThatTheLogCouldNotWriteSoonWaitInOrder(t *testing.T) {
	q, h := newQueued(t), &dispatch.Hosted{}
	const third = underWayBytesMin / 3
	q.send(h, third, "a", "b")
	q.send(h, third, "c", "d")
	q.log.want("a b c")
	q.send(h, 1, "e") // there would be room for it
	q.log.want("a b c")
	q.log.write(1)
	q.log.want("b c d e")
	q.log.write(4)
	q.send(h, underWayBytesMin+1, "large")
	q.send(h, 1, "small")
	q.log.want("large")
	q.log.write(1)
	q.log.want("small")
	q.log.write(1)
	q.empty()
}

func TestAFastLogIsGivenWhatItWritesInAQuarterOfAnElectionTimeout(t *testing.T) {
	q, h := newQueued(t), &dispatch.Hosted{}
	q.log.pace = 4 * 3 * underWayBytesMin
	q.send(h, underWayBytesMin, "a", "b")
	q.send(h, underWayBytesMin, "c")
	q.send(h, 1, "d")
	q.log.want("a b c")
	q.log.write(1)
	q.log.want("b c d")
}

func TestAnAppendThatIsGivenUpWhileItWaitsIsNotWritten(t *testing.T) {
	q, h := newQueued(t), &dispatch.Hosted{}
	q.send(h, underWayBytesMin, "a")
	given := q.send(h, 1, "b", "c", "d")
	given[0].answer(actors.ProposeResult{Err: actors.ErrOutcomeUnknown}) // its admission is kept
	given[1].Release()
	q.log.write(1)
	q.log.want("d")
	q.log.write(1)
	q.empty()
}

func TestWhatHasWaitedForTooLongIsRefusedWithAllBehindItOfTheSamePartition(t *testing.T) {
	q, one, other := newQueued(t), &dispatch.Hosted{}, &dispatch.Hosted{}
	q.send(one, underWayBytesMin, "a")
	q.send(one, 1, "b")
	q.now = q.now.Add(time.Second)
	q.send(other, 1, "c")
	q.send(one, 1, "d")
	q.disk.expire(q.now.Add(queueTimeout - time.Second))
	if len(q.ends) != 0 {
		t.Fatalf("refused early: %v", q.ends)
	}
	q.disk.expire(q.now.Add(queueTimeout - time.Second/2))
	wantReason(t, q.ends["b"], reason.Overloaded)
	wantReason(t, q.ends["d"], reason.Overloaded)
	q.log.write(1)
	q.log.want("c")
	q.log.write(1)
	q.empty()
}

func TestTheQueueDrainsIntoALogThatEndsEverythingAtOnce(t *testing.T) {
	q, h := newQueued(t), &dispatch.Hosted{}
	q.send(h, underWayBytesMin, "a")
	var names []string
	for i := range 1000 {
		names = append(names, fmt.Sprint(i))
	}
	q.send(h, underWayBytesMin/2, names[:4]...)
	q.send(h, 1, names[4:]...)
	q.log.dead = true
	q.log.write(1)
	if i := slices.IndexFunc(names, func(n string) bool { return !errors.Is(q.ends[n], actors.ErrStopped) }); i >= 0 {
		t.Fatalf("append %d ended with %v", i, q.ends[names[i]])
	}
	q.empty()
}
