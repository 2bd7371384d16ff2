package main

import (
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// retentionTicks is how often leaders of a world look at what is to go: often enough for what is appended in it.
const retentionTicks = 5

// drawRetention is how long records are kept: for good in a third of the worlds, else so short that it matters.
func drawRetention(rnd *rand.Rand) (c *metav1.TopicConfig) {
	if rnd.IntN(3) == 0 {
		return nil
	}
	c = &metav1.TopicConfig{}
	if rnd.IntN(2) == 0 {
		c.RetentionMs = 200 + rnd.Int64N(5000)
	}
	if rnd.IntN(2) == 0 {
		c.RetentionBytes = 100 + rnd.Int64N(5000)
	}
	return c
}

// retention draws how long a topic's records are kept. In a crowd that is for good: it looks at replicas too rarely to see
// an entry before it goes.
func (ta *topicAdmin) retention() *metav1.TopicConfig {
	if ta.w.crowd != nil {
		return nil
	}
	return ta.lengthen(drawRetention(ta.w.rnd))
}

// lengthen makes half of the times long ones, so that no record should go by its age in this world.
func (ta *topicAdmin) lengthen(c *metav1.TopicConfig) *metav1.TopicConfig {
	if c.GetRetentionMs() > 0 && ta.w.wrongClock.rnd.IntN(2) == 0 {
		c.RetentionMs += time.Hour.Milliseconds()
	}
	return c
}

// alterTopics changes how long records are kept, now and then while faults are on.
func (ta *topicAdmin) alterTopics() {
	w := ta.w
	if !w.faults.faulty {
		return
	}
	r := ta.requests[w.rnd.IntN(len(ta.requests))]
	if r.topic != 0 && !r.deleting && !r.away {
		r.alter(ta.retention())
	}
	w.loop.after(w.between(500*time.Millisecond, 5*time.Second), ta.alterTopics)
}

// watchTruncated holds a replica's disk against itself: what its machine still serves is in its log, and the log
// is not cut beyond what it has applied.
func (rc *recordChecker) watchTruncated(n *node, g raftcore.GroupID) {
	v, err := n.mem.View()
	if err != nil {
		return
	}
	defer v.Close()
	s, err := store.Inspect(v, g)
	if err != nil {
		return // gone, or not there yet
	}
	if s.Truncated > s.Applied {
		rc.w.violate("a truncation past what is applied", "node %d, group %d: truncated to %d, applied %d", n.id, g, s.Truncated, s.Applied)
	}
	generation, err := store.CurrentGeneration(v, g)
	if err != nil || g == raftcore.MetadataGroup {
		return
	}
	start, high, err := partition.ReadBounds(v, store.MachinePrefix(g, generation))
	if err != nil || start == high {
		return
	}
	if p, err := readPiece(v, g, start, rc.w.room(1)); err != nil || len(p.values) == 0 {
		rc.w.violate("a record is gone that is not truncated", "node %d, group %d: offset %d, which the log starts with: %d records, %v", n.id, g, start, len(p.values), err)
	}
}

// What a topic promises is a rule: a record goes only when its retention allows it, by true time, which no node's clock
// tells. What was altered holds from its acknowledgement on; until then, either may.

// earlyMax is by how much a record may go too early: clocks that are so far apart count as alike.
const earlyMax = 10 * time.Second

// promise is how long a topic's records may have to be kept.
type promise struct {
	partition.Retention
	at raftcore.Index // the metadata entry that says so; 0 = there may be one
}

func retentionOf(c *metav1.TopicConfig) partition.Retention {
	return partition.Retention{Millis: c.GetRetentionMs(), Bytes: c.GetRetentionBytes()}
}

// allows says whether records may go, the youngest of which has this age, when so many bytes stay.
func (p *promise) allows(age time.Duration, bytes int64) bool {
	return p.Millis > 0 && age+earlyMax >= time.Duration(p.Millis)*time.Millisecond || p.Bytes > 0 && bytes >= p.Bytes
}

// alter asks for another retention; nil = for good.
func (r *topicRequest) alter(c *metav1.TopicConfig) {
	w, p := r.w, &promise{Retention: retentionOf(c)}
	if w.leaderOf(raftcore.MetadataGroup) == nil {
		return
	}
	r.promises = append(r.promises, p)
	r.keepInTheDark()
	w.tell("topic %d is to be kept for %d ms, %d bytes", r.topic, p.Millis, p.Bytes)
	w.command(nil, &metav1.Command{Command: &metav1.Command_AlterTopic{AlterTopic: &metav1.AlterTopic{
		TopicId: r.topic, RetentionMs: proto.Int64(p.Millis), RetentionBytes: proto.Int64(p.Bytes)}}}, func(res actors.ProposeResult) {
		switch {
		case errors.Is(res.Err, actors.ErrOutcomeUnknown):
		case res.Err != nil || res.Outcome.Verdict != raftcore.Accepted:
			r.promises = slices.DeleteFunc(r.promises, func(q *promise) bool { return q == p })
		default:
			p.at = res.At.Index
			r.renew(p)
		}
	})
}

// keepInTheDark lets the leader of a partition hear nothing of the metadata group's for a while, in some cases. It leads on,
// with the others.
func (r *topicRequest) keepInTheDark() {
	w, rnd := r.w, r.w.wrongClock.rnd
	from, to := w.leaderOf(raftcore.MetadataGroup), w.leaderOf(r.ledgers[rnd.IntN(len(r.ledgers))].group)
	if to != nil && to != from && rnd.IntN(3) == 0 {
		w.network.cut(from.id, to.id, time.Duration(rnd.Int64N(int64(3*electionTimeout))))
	}
}

// renew does what AlterTopic does before it answers: has the leaders of all partitions ask for the settings anew.
func (r *topicRequest) renew(p *promise) {
	left := len(r.ledgers)
	for _, l := range r.ledgers {
		call := &renewCall{r: r, l: l, then: func() {
			if left--; left == 0 {
				r.altered(p)
			}
		}}
		call.ask()
	}
}

// renewCall asks the leader of a partition, until one has answered.
type renewCall struct {
	r    *topicRequest
	l    *ledger
	then func()
	node *node
	life int
	done bool
}

func (c *renewCall) ask() {
	w := c.r.w
	if c.done || w.still || c.l.deleting {
		return
	}
	if n := w.anyLeader(c.l.group); n != nil {
		try := *c
		try.node, try.life = n, n.life
		w.loop.after(w.between(time.Millisecond/10, clientDelayMax), func() {
			if n.alive(try.life) {
				n.open[&try] = true
				n.core.Dispatch(dispatch.Routed{Group: c.l.group, Msg: &actors.RenewSettings{Reply: renewal{c, &try}}})
			}
		})
	}
	w.loop.after(electionTimeout/2, c.ask)
}

// renewal is the end of one attempt of a renewCall.
type renewal struct{ call, try *renewCall }

// ReadEnd is part of actors.ReadEndReply.
func (r renewal) ReadEnd(_, _ raftcore.Offset, _ uint64, err error) {
	if !r.try.node.alive(r.try.life) {
		return
	}
	delete(r.try.node.open, r.try)
	if err == nil && !r.call.done {
		r.call.done = true
		r.call.then()
	}
}

// altered is the acknowledgement: nothing from before holds any more.
func (r *topicRequest) altered(p *promise) {
	r.w.fire(settingsAltered, "topic %d is kept for %d ms, %d bytes, as its client was told", r.topic, p.Millis, p.Bytes)
	r.promises = slices.DeleteFunc(r.promises, func(q *promise) bool { return q.at > 0 && q.at < p.at })
}

// ages are how long the records of a partition have been there.
type ages struct {
	start raftcore.Offset // the furthest that anybody has shown
	// erased: clients wanted the records before it deleted.
	erased raftcore.Offset
	// began is when acknowledged records were handed to who led, by the last offset of each batch.
	began map[raftcore.Offset]time.Duration
	// alone: an only voter had the clock that is wrong, which is all that there is to go by.
	alone bool
	// ahead: the log's clock was years ahead. With two voters, or two that a leader has heard since it started, there is no
	// telling which clock is right, and the later one counts. Sessions of producers end by it.
	ahead bool
}

func (l *ages) begin(last raftcore.Offset, at time.Duration) {
	if l.began == nil {
		l.began = map[raftcore.Offset]time.Duration{}
	}
	l.began[last] = at
}

// end moves the log start, and returns when the youngest of the records that are gone by it began.
func (l *ages) end(start raftcore.Offset) (youngest time.Duration, any bool) {
	for ; l.start < start; l.start++ {
		if at, ok := l.began[l.start]; ok {
			youngest, any = max(youngest, at), true
			delete(l.began, l.start)
		}
	}
	return youngest, any
}

// watchAges looks at records that nobody has shown as gone before.
func (rc *recordChecker) watchAges(s *actors.Status) {
	w := rc.w
	l := rc.logs[s.Group]
	if l == nil {
		return
	}
	if len(s.Voters) == 1 && uint64(s.Voters[0]) == w.wrongClock.node {
		l.ages.alone, l.ages.ahead = true, true
	}
	youngest, gone := l.ages.end(s.LogStart)
	if !gone || l.ages.alone || s.LogStart <= l.ages.erased {
		return
	}
	i := slices.IndexFunc(w.topics.requests, func(r *topicRequest) bool { return r.topic == l.topic })
	age := w.loop.now - youngest
	if !slices.ContainsFunc(w.topics.requests[i].promises, func(p *promise) bool { return p.allows(age, s.Bytes) }) {
		w.violate("a record goes before its time", "node %d, group %d: log start %d, the last record before it was there for %v, %d bytes stay; promised: %v",
			s.Node, s.Group, s.LogStart, age, s.Bytes, w.topics.requests[i].promised())
	}
}

func (r *topicRequest) promised() (all []partition.Retention) {
	for _, p := range r.promises {
		all = append(all, p.Retention)
	}
	return all
}

// erasures are clients that have the records before some offset deleted, whichever that is, and clients that ask for records by their
// times, for which the leader's node has old ones summed up. Both as router/api does it: from an image of the leader's store.
type erasures struct {
	w   *world
	rnd *rand.Rand // nil = not in this world
}

// erasedMost is how many records go at once, at the most: few, so that most go from within an entry.
const erasedMost = 6

// drawErasures draws from a sequence of its own, as drawParting does.
func drawErasures(w *world, seed uint64) erasures {
	if rnd := rand.New(rand.NewPCG(seed, 12)); rnd.IntN(3) > 0 {
		return erasures{w: w, rnd: rnd}
	}
	return erasures{w: w}
}

// erase asks for one of both, and later again, until the calm begins.
func (e *erasures) erase() {
	w := e.w
	rnd := e.rnd
	if rnd == nil || w.still || w.broken != nil {
		return
	}
	r := w.topics.requests[rnd.IntN(len(w.topics.requests))]
	if r.topic != 0 && !r.deleting {
		l := r.ledgers[rnd.IntN(len(r.ledgers))]
		if n := w.leaderOf(l.group); n != nil && !n.paused && n.core.Version().Has(raftcore.FeatureDeleteRecords) {
			e.eraseAt(n, l)
		}
	}
	w.loop.after(time.Duration(rnd.Int64N(int64(electionTimeout))), e.erase)
}

func (e *erasures) eraseAt(n *node, l *ledger) {
	w := e.w
	order := &orderCall{w: w, l: l, node: n, life: n.life}
	payload, err := order.make()
	if err != nil || payload == nil {
		return // an injected fault, or down, or there is nothing to do
	}
	w.loop.after(w.between(time.Millisecond/10, clientDelayMax), func() {
		if n.alive(order.life) {
			l.ages.erased = max(l.ages.erased, order.to)
			n.open[order] = true
			n.core.Dispatch(dispatch.Routed{Group: l.group, Msg: &actors.Propose{Payload: payload, Reply: order}})
		}
	})
}

// orderCall is a request to a leader's node that becomes an order.
type orderCall struct {
	w    *world
	l    *ledger
	node *node
	life int
	to   raftcore.Offset // before which records go; 0 = none do
}

// make returns the order, nil if there is none to give.
func (c *orderCall) make() (payload []byte, err error) {
	v, err := c.node.core.View()
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, v.Close()) }()
	g, rnd := c.l.group, c.w.erasures.rnd
	generation, err := store.CurrentGeneration(v, g)
	if err != nil {
		return nil, err
	}
	prefix := store.MachinePrefix(g, generation)
	if rnd.IntN(3) == 0 {
		source := func(i raftcore.Index) (raftcore.Position, []byte, error) { return store.EntryData(v, g, generation, i) }
		rows := rnd.IntN(5)
		sum, ok, err := partition.SumUp(v, prefix, source, func() bool { rows--; return rows < 0 })
		if err != nil || !ok {
			return nil, err
		}
		return sum.AppendTo(nil), nil
	}
	start, high, err := partition.ReadBounds(v, prefix)
	if err != nil || start == high {
		return nil, err
	}
	c.to = start + 1 + raftcore.Offset(rnd.Int64N(min(int64(high-start), erasedMost)))
	t, _, err := partition.TruncationTo(v, prefix, c.to)
	return t.AppendTo(nil), err
}

// Proposed is part of actors.ProposeReply.
func (c *orderCall) Proposed(res actors.ProposeResult) {
	w := c.w
	if !c.node.alive(c.life) {
		return
	}
	delete(c.node.open, c)
	switch v := res.Outcome.Verdict; {
	case res.Err != nil:
	case v != raftcore.Accepted && v != raftcore.Duplicate:
		w.violate("an order of the leader's node is refused", "group %d, records before %d: %v", c.l.group, c.to, v)
	case res.Outcome.Offset < c.to:
		w.violate("deleted records are there", "group %d: those before %d were to go, the log starts at %d", c.l.group, c.to, res.Outcome.Offset)
	case v == raftcore.Accepted && c.to > 0:
		w.fire(erased, "records before offset %d of group %d are deleted", c.to, c.l.group)
	}
}
