package main

import (
	"errors"
	"math/rand/v2"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// erasures are clients that have the records before some offset deleted, whichever that is, and clients that ask for records by their
// times, for which the leader's node has old ones summed up. Both as router/api does it: from an image of the leader's store.
type erasures struct {
	rnd *rand.Rand // nil = not in this world
}

// erasedMost is how many records go at once, at the most: few, so that most go from within an entry.
const erasedMost = 6

// drawErasures draws from a sequence of its own, as drawParting does.
func drawErasures(seed uint64) erasures {
	if rnd := rand.New(rand.NewPCG(seed, 12)); rnd.IntN(3) > 0 {
		return erasures{rnd}
	}
	return erasures{}
}

// erase asks for one of both, and later again, until the calm begins.
func (w *world) erase() {
	rnd := w.erasures.rnd
	if rnd == nil || w.still || w.broken != nil {
		return
	}
	r := w.requests[rnd.IntN(len(w.requests))]
	if r.topic != 0 && !r.deleting {
		l := r.ledgers[rnd.IntN(len(r.ledgers))]
		if n := w.leaderOf(l.group); n != nil && !n.paused && n.core.Version().Has(raftcore.FeatureDeleteRecords) {
			w.eraseAt(n, l)
		}
	}
	w.after(time.Duration(rnd.Int64N(int64(electionTimeout))), w.erase)
}

func (w *world) eraseAt(n *node, l *ledger) {
	order := &orderCall{w: w, l: l, node: n, life: n.life}
	payload, err := order.make()
	if err != nil || payload == nil {
		return // an injected fault, or down, or there is nothing to do
	}
	w.after(w.between(time.Millisecond/10, clientDelayMax), func() {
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
