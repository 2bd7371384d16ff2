package main

import (
	"fmt"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/test/sim/sweep"
)

// A crowd is a world of its own: three nodes with thousands of partitions, on which what a replica does takes time. One node
// loses power while something else keeps the processors and disks of the others busy. When that is over, every
// partition has to have a leader again soon, whatever has piled up: nobody resets an overloaded cluster.

// crowd says how fast the nodes are.
type crowd struct {
	turn   time.Duration // of a replica with what is in its mailbox
	commit time.Duration // of the log, at most
}

// What is seen of real nodes with two processors, free and busy.
var (
	crowdFree = crowd{turn: 20 * time.Microsecond, commit: 10 * time.Millisecond}
	crowdBusy = crowd{turn: 400 * time.Microsecond, commit: 600 * time.Millisecond}
)

const (
	crowdFoundingMax = 2 * time.Minute
	crowdBusyFor     = 30 * electionTimeout
	crowdOverMax     = 15 * electionTimeout // then everything leads again
	crowdStep        = electionTimeout / 4  // between two looks
	crowdProducers   = 3
)

// runCrowd is one crowd from beginning to end.
func runCrowd(seed uint64, partitions int, say func(string)) sweep.Result {
	w := emptyWorld(seed, say)
	w.crowd = &crowd{}
	*w.crowd = crowdFree
	w.shape = shape{nodes: 3, partitions: partitions, replicas: 3, drift: []float64{1, 1.01, 0.99}, skew: make([]time.Duration, 3), disk: make([]time.Duration, 3)}
	w.builds = builds{w: w, first: raftcore.VersionKnown}
	w.keeping, w.wrongClock.rnd = drawKeeping(w), w.rnd
	w.faults.appease()
	w.populate()
	cs := &crowdScenario{w}
	cs.foundCrowd()
	calm := cs.overload()
	r := sweep.Result{Seed: seed, Trace: w.trace, Acked: w.clients.acked, Simulated: w.loop.now, Fired: w.fired[:], Calm: calm, Quiet: w.counters.QuietStarts.Load()}
	if w.broken != nil {
		r.Violation = w.broken.String()
	}
	return r
}

// crowdScenario runs the phases of a crowd.
type crowdScenario struct{ w *world }

func (cs *crowdScenario) foundCrowd() {
	w := cs.w
	if !cs.awaitCrowd(foundingMax, func() bool { return w.leaderOf(raftcore.MetadataGroup) != nil && w.liveness.registered() }) {
		w.violate("liveness", "the cluster does not come up")
	}
	for left := w.shape.partitions; left > 0; left -= metadata.PartitionsMax {
		w.topics.requestNamed(fmt.Sprintf("crowd-%d", len(w.topics.requests)), min(left, metadata.PartitionsMax), w.shape.replicas, nil)
	}
	if !cs.awaitCrowd(crowdFoundingMax, func() bool { return len(w.records.logs) == w.shape.partitions && cs.headless() == 0 }) {
		w.violate("liveness", "%d of %d partitions are there, %d without a leader", len(w.records.logs), w.shape.partitions, cs.headless())
		return
	}
	for i := range crowdProducers {
		p := &producer{w: w, id: i + 1, log: w.topics.requests[0].ledgers[i%len(w.topics.requests[0].ledgers)]}
		w.clients.producers = append(w.clients.producers, p)
		p.work()
	}
}

// overload takes a leader's node away while the others are busy, and wants a leader everywhere soon after.
func (cs *crowdScenario) overload() time.Duration {
	w := cs.w
	n := w.nodes[w.rnd.IntN(len(w.nodes))]
	*w.crowd = crowdBusy
	n.crash()
	w.fire(crash, "node %d loses power, and the others are busy", n.id)
	for _, m := range w.nodes {
		if m != n {
			m.core.Gone(n.id)
		}
	}
	for end := w.loop.now + crowdBusyFor; w.loop.now < end && w.broken == nil; {
		cs.awaitCrowd(5*electionTimeout, func() bool { return false })
		cs.tellCrowd()
	}
	*w.crowd = crowdFree
	w.tell("the others are busy no more")
	began := w.loop.now
	led := cs.awaitCrowd(crowdOverMax, func() bool { return cs.headless() == 0 })
	cs.tellCrowd()
	if !led {
		w.violate("an overload does not pass", "%d of %d partitions have no leader %v after it", cs.headless(), len(w.records.logs), crowdOverMax)
	}
	for _, p := range w.clients.producers {
		p.stopped = true
	}
	if !cs.awaitCrowd(calmMax, w.liveness.idle) {
		w.violate("liveness", "not over %v after all partitions have a leader: %s", calmMax, w.liveness.pending())
	}
	return w.loop.now - began
}

func (cs *crowdScenario) tellCrowd() {
	c := &cs.w.counters
	cs.w.tell("%d partitions have no leader; %d elections, %d terms, %d writes wait", cs.headless(), c.Elections.Load(), c.TermChanges.Load(), c.QueueWrites.Load())
}

// headless counts the partitions without a leader.
func (cs *crowdScenario) headless() (n int) {
	for g := range cs.w.records.logs { // counts: the order does not matter
		if cs.w.leaderOf(g) == nil {
			n++
		}
	}
	return n
}

// awaitCrowd is await, and looks at the replicas only then: there are too many to look at all of them whenever one has run.
func (cs *crowdScenario) awaitCrowd(limit time.Duration, cond func() bool) bool {
	w := cs.w
	for end := w.loop.now + limit; w.broken == nil && w.loop.now < end; {
		w.loop.until(w.loop.now + crowdStep)
		for _, n := range w.nodes {
			w.raft.watch(n)
		}
		if cond() {
			return true
		}
	}
	return false
}

// processors run the replicas of a crowd's partitions, and the log writer among them, one after the other, in the order in which
// they have something to do.
type processors struct {
	n    *node
	life int
	line []func()
	busy bool
}

// newProcessors returns what runs the actors of a node's next life: where they take no time, in any order.
func (n *node) newProcessors() actor.Dispatcher {
	if n.w.crowd == nil {
		return dispatcher{n, n.life}
	}
	return &processors{n: n, life: n.life}
}

// Schedule is part of actor.Dispatcher.
func (p *processors) Schedule(f func()) {
	p.line = append(p.line, f)
	if !p.busy {
		p.busy = true
		p.n.w.loop.after(p.n.w.crowd.turn, p.work)
	}
}

func (p *processors) work() {
	if !p.n.alive(p.life) {
		return
	}
	f := p.line[0]
	p.line[0] = nil
	p.line = p.line[1:]
	f()
	if p.busy = len(p.line) > 0; p.busy {
		p.n.w.loop.after(p.n.w.crowd.turn, p.work)
	}
}

// Throughput is part of actor.Dispatcher.
func (p *processors) Throughput() int { return 1 << 30 }
