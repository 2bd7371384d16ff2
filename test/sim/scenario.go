package main

import (
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/test/sim/sweep"
)

// Bounds of a run's phases, in simulated time.
const (
	foundingMax = 30 * time.Second
	calmMax     = 10 * electionTimeout // a quorum has healed: everything pending ends
	healingMax  = 60 * electionTimeout // all have: all are alike
)

// run is one seed from beginning to end, and in some of them a worst day besides.
func run(seed uint64, say func(string)) sweep.Result {
	r := runLife(seed, say)
	if r.Violation == "" && hasWorstDay(seed) {
		addResult(&r, runWorst(seed, say))
	}
	return r
}

// addResult takes over what another world of the same seed has shown.
func addResult(r *sweep.Result, o sweep.Result) {
	r.Trace = (r.Trace ^ o.Trace) * fnvPrime
	r.Simulated, r.Acked, r.Violation = r.Simulated+o.Simulated, r.Acked+o.Acked, o.Violation
	for k, n := range o.Fired {
		r.Fired[k] += n
	}
}

func runLife(seed uint64, say func(string)) sweep.Result {
	w := newWorld(seed, say)
	sc := &scenario{w: w}
	sc.found()
	sc.foundFew()
	w.access.found(w.topics.requests)
	sc.work()
	calm := sc.calm()
	w.keeping.mourn()
	sc.heal()
	w.access.reached()
	w.consuming.agree()
	if w.broken == nil && w.loop.now < sc.planned { // a parting came before what was to happen among the faults
		w.loop.until(sc.planned)
		sc.heal()
	}
	w.builds.finalize()
	sc.tidy()
	w.keeping.emptied()
	sc.minutes()
	sc.slumber()
	sc.drill()
	if w.broken == nil && !w.loop.await(healingMax, func() bool { return w.liveness.idle() && w.liveness.unlike() == "" }) {
		w.violate("liveness", "not alike in the end: %s%s", w.liveness.pending(), w.liveness.unlike())
	}
	windows := w.records.judge()
	w.network.networkFaults()
	r := sweep.Result{Seed: seed, Trace: w.trace, Simulated: w.loop.now, Acked: w.clients.acked, Fired: w.fired[:], Calm: calm, Windows: windows, Truncated: w.raft.truncated, Quiet: w.counters.QuietStarts.Load()}
	if w.broken != nil {
		r.Violation = w.broken.String()
	}
	return r
}

// scenario runs the phases of an ordinary seed: bootstrap, faults, recovery and final checks.
type scenario struct {
	w       *world
	planned time.Duration // when the faults end, if a parting does not end them before
}

// found brings the cluster up, without faults.
func (sc *scenario) found() {
	w := sc.w
	if !w.loop.await(foundingMax, func() bool { return w.leaderOf(raftcore.MetadataGroup) != nil && w.liveness.registered() }) {
		w.violate("liveness", "the cluster does not come up")
		return
	}
	topic := w.topics.requestTopic(w.shape.partitions, w.shape.replicas)
	if !w.loop.await(foundingMax, func() bool { return len(topic.ledgers) > 0 && w.liveness.led(topic) }) {
		w.violate("liveness", "the topic does not come up")
		return
	}
	for i := range w.shape.producers + w.shape.plain {
		p := &producer{w: w, id: i + 1, log: topic.ledgers[i%len(topic.ledgers)]}
		w.clients.producers = append(w.clients.producers, p)
		if i >= w.shape.producers {
			p.work()
			continue
		}
		w.clients.allocate(func(id int64) {
			p.pid = id
			p.work()
		})
	}
	for _, l := range topic.ledgers {
		w.passing.pass(l)
	}
	w.consuming.begin()
	for i := range w.shape.readers {
		r := &reader{w: w, id: 100 + i, logs: topic.ledgers}
		w.clients.readers = append(w.clients.readers, r)
		r.work()
	}
}

// foundFew brings up a topic with one or two replicas in some worlds, and clients that use it: an only voter decides
// alone, and nobody else has what a crash takes from it. It draws from a sequence of its own, as drawParting does.
func (sc *scenario) foundFew() {
	w := sc.w
	rnd := rand.New(rand.NewPCG(w.seed, 6))
	if w.broken != nil || rnd.IntN(3) > 0 {
		return
	}
	topic := w.topics.requestNamed("few", 1, 1+rnd.IntN(2), nil)
	if !w.loop.await(foundingMax, func() bool { return len(topic.ledgers) > 0 && w.liveness.led(topic) }) {
		w.violate("liveness", "the topic with few replicas does not come up")
		return
	}
	w.clients.fillDoomed(topic.ledgers[0])
	r := &reader{w: w, id: 100 + len(w.clients.readers), logs: topic.ledgers}
	w.clients.readers = append(w.clients.readers, r)
	r.work()
}

// work is the time of the faults. Somewhere in it another topic is wanted. A parting ends it.
func (sc *scenario) work() {
	w := sc.w
	if w.broken != nil {
		return
	}
	w.faults.unleash()
	w.keeping.changeNodes()
	w.topics.alterTopics()
	w.loop.after(electionTimeout, w.wrongClock.desert)
	w.topics.deleteTopics()
	w.copies.changeMinds()
	w.builds.upgradeLater()
	w.erasures.erase()
	w.access.change()
	w.rotting.rot()
	w.returning.regret()
	w.loop.after(w.between(0, w.shape.duration), func() { w.topics.requestTopic(1+w.rnd.IntN(3), 3) })
	length := w.shape.duration
	if w.clients.lulls {
		w.loop.after(w.between(0, electionTimeout), w.clients.lull)
		length += 2 * lullMax
	}
	sc.planned = w.loop.now + length
	w.loop.await(length, func() bool { return w.parting.over })
	w.clients.lullUntil = 0
}

// calm heals a quorum and waits for the end of everything that is pending. Up to a minority of the nodes, so
// few that every group keeps a majority, stays down.
func (sc *scenario) calm() time.Duration {
	w := sc.w
	if w.broken != nil {
		return 0
	}
	w.faults.appease()
	w.still = true
	for _, n := range w.nodes {
		n.quiet = w.loop.now
	}
	w.away = sc.sendAway()
	for _, n := range w.nodes {
		if n != w.away || n.up {
			n.start()
		}
	}
	for _, p := range w.clients.producers {
		p.stopped = true
	}
	for _, r := range w.clients.readers {
		r.stopped = true
	}
	began := w.loop.now
	if !w.liveness.settles() {
		w.violate("liveness", "not over %v after a quorum has healed: %s", calmMax, w.liveness.pending())
	}
	return w.loop.now - began
}

// sendAway takes one node out of the calm, in half of the worlds: the others are a quorum without it.
func (sc *scenario) sendAway() *node {
	w := sc.w
	if w.chance(500) && !w.parting.over {
		return nil
	}
	n := w.nodes[w.rnd.IntN(len(w.nodes))]
	if l := w.someLeader(); l != nil && w.chance(700) {
		n = l
	}
	if w.parting.over {
		n = w.parting.leader
	}
	if !w.membership.canSpare(n) {
		return nil
	}
	switch {
	case !n.up:
		n.down = true
		w.tell("node %d stays down", n.id)
	case w.chance(250):
		n.crash()
		n.down = true
		w.tell("node %d goes down for good", n.id)
	case w.chance(333):
		w.network.isolate(n)
		w.tell("node %d is cut off for good", n.id)
	case w.chance(500):
		n.disk.stall(forever)
		w.tell("node %d's disk stalls for good", n.id)
	default:
		n.pause()
		w.tell("node %d is paused for good", n.id)
	}
	return n
}

// heal starts everybody and waits until all replicas of each group are alike.
func (sc *scenario) heal() {
	w := sc.w
	if w.broken != nil {
		return
	}
	w.faults.appease()
	w.away = nil
	for _, n := range w.nodes {
		n.down = false
		if n.up && (n.doomed || n.failed()) {
			n.crash() // an operator restarts a node with a failed replica
		}
		n.start()
	}
	if !w.loop.await(healingMax, func() bool { return w.liveness.idle() && w.liveness.unlike() == "" }) && w.broken == nil {
		w.violate("liveness", "not alike %v after everybody has healed: %s%s", healingMax, w.liveness.pending(), w.liveness.unlike())
	}
	if !w.loop.await(settleMax, func() bool { return w.liveness.unsettled() == "" && w.liveness.idle() && w.liveness.unlike() == "" }) && w.broken == nil {
		w.violate("liveness", "not settled %v after everybody has healed: %s %s%s", settleMax, w.liveness.unsettled(), w.liveness.pending(), w.liveness.unlike())
	}
	for _, g := range w.groups() {
		w.machines.watchMembers(g)
	}
}

// drill pauses a leader for about an election timeout, in some worlds, when all else is well. If nobody else has
// been elected meanwhile it goes on leading (watchDeposed): the ticks that it missed are no silence of others.
func (sc *scenario) drill() {
	w := sc.w
	if w.broken != nil || !w.chance(drillMille) {
		return
	}
	w.loop.until(w.loop.now + steady + 2*electionTimeout)
	groups := w.groups()
	n := w.leaderOf(groups[w.rnd.IntN(len(groups))])
	if n == nil || w.broken != nil {
		return
	}
	n.pause()
	w.loop.until(w.loop.now + w.between(electionTimeout, 3*electionTimeout/2))
	n.resume()
	if !w.loop.await(calmMax, w.liveness.idle) || !w.loop.await(healingMax, func() bool { return w.liveness.unlike() == "" }) {
		w.violate("liveness", "not over %v after a drill: %s%s", calmMax, w.liveness.pending(), w.liveness.unlike())
	}
}

const drillMille = 200

// slumberMille is in how many worlds groups are watched that go quiet when all is well, and lose a node then.
const slumberMille = 400

// quietMax is after which time without clients every group is quiet when all is well: what leaders wait for, the
// slowest clock, and a controller that still moves leaders.
const quietMax = 12 * electionTimeout

// slumber lets all partitions go quiet, then takes a node away or frightens one, and wants every group to have a leader
// within the time that the calm is given; and records to be stored.
func (sc *scenario) slumber() {
	w := sc.w
	if w.broken != nil || !w.chance(slumberMille) {
		return
	}
	if w.chance(500) { // going quiet, what they tell each other is lost
		w.network.unsettle()
		w.loop.until(w.loop.now + w.between(lullMin, lullMax))
		w.faults.appease()
	}
	if !w.loop.await(quietMax, func() bool { return w.liveness.awake() == "" }) {
		w.violate("liveness", "not quiet %v after clients have stopped: %s", quietMax, w.liveness.awake())
		return
	}
	sc.startle()
	for _, p := range w.clients.producers {
		if slices.Contains(w.groups(), p.log.group) { // its topic is there
			p.stopped = false
			p.work()
		}
	}
	w.loop.until(w.loop.now + electionTimeout)
	for _, p := range w.clients.producers {
		p.stopped = true
	}
	if w.away == nil {
		w.faults.appease()
	}
	if !w.loop.await(calmMax, w.liveness.idle) {
		w.violate("liveness", "not over %v after quiet groups were startled: %s", calmMax, w.liveness.pending())
	}
	if w.away != nil && w.seed%2 == 0 { // who comes back to groups that are quiet without it has to be told what it lacks
		w.loop.await(quietMax, w.liveness.quietWithout)
	}
	sc.heal()
}

// startle does something to one node, mostly to a leader.
func (sc *scenario) startle() {
	w := sc.w
	n := w.nodes[w.rnd.IntN(len(w.nodes))]
	if l := w.someLeader(); l != nil && w.chance(700) {
		n = l
	}
	if !w.membership.canSpare(n) {
		return
	}
	for _, m := range w.nodes {
		m.quiet = w.loop.now
	}
	switch w.rnd.IntN(6) {
	case 0:
		n.crash()
		w.fire(crash, "node %d loses power while groups are quiet, and stays down", n.id)
		n.down, w.away = true, n
		if w.chance(500) {
			w.faults.spreadNews(n)
		}
	case 1:
		w.network.isolate(n)
		w.fire(cutOff, "node %d is cut off while groups are quiet", n.id)
		w.away = n
	case 2:
		n.pause()
		w.away = n
		w.fire(pause, "node %d is paused while groups are quiet", n.id)
	case 3: // back before anybody has missed it
		n.crash()
		w.fire(crash, "node %d loses power while groups are quiet", n.id)
		n.restartLater(electionTimeout / 4)
	case 4:
		m := w.other(n)
		w.fire(goneFalse, "node %d hears, wrongly, that node %d has ended", m.id, n.id)
		m.core.Gone(n.id)
	default: // the first that wakes them is lost
		w.network.unsettle()
	}
	w.loop.until(w.loop.now + w.between(0, 3*electionTimeout))
}

// minutesMille is in how many worlds some minutes, as the Controller counts them, are watched in which nothing happens.
const minutesMille = 200

// minutes watches who leads when all is well: only the Controller moves leaders then, and no group's twice in a
// minute. It may have done so once just before. Where the queue to a peer holds few controls, it drops some when several groups
// go quiet at once: a follower that does not hear of it elects another leader.
func (sc *scenario) minutes() {
	w := sc.w
	if w.broken != nil || !w.chance(minutesMille) || w.limits.peer.ControlsMax > 0 {
		return
	}
	minute := time.Duration(w.keeping.minute) * tickInterval
	slowest := time.Duration(float64(minute) * 100 / (100 + driftMax)) // by the clock that runs fastest
	led, moved := map[raftcore.GroupID]leader{}, map[raftcore.GroupID]time.Duration{}
	for end := w.loop.now + 3*minute + 2*electionTimeout; w.loop.now < end && w.broken == nil; {
		for _, g := range w.groups() {
			n := w.leaderOf(g)
			if n == nil {
				continue
			}
			now, before := (leader{node: n.id, life: n.life}), led[g]
			led[g] = now
			if before == now || before == (leader{}) {
				continue
			}
			if last, again := moved[g]; again && w.loop.now-last < slowest-minuteSlack {
				w.violate("a leader moves twice in a minute", "group %d: after %v, a minute is %v", g, w.loop.now-last, minute)
			}
			moved[g] = w.loop.now
			w.fire(balanced, "")
		}
		w.loop.until(w.loop.now + awaitStep)
	}
}

// minuteSlack is what lies between the order to move and what is seen of it.
const minuteSlack = electionTimeout / 2

// tidy looks at what replacing logs has left: nothing but the generation in force, and machines in memory that are
// those in the store.
func (sc *scenario) tidy() {
	w := sc.w
	if w.broken != nil {
		return
	}
	var where *node
	clean := func() bool {
		i := slices.IndexFunc(w.nodes, func(n *node) bool { return n.up && n.hasStrays() })
		if i >= 0 {
			where = w.nodes[i]
		}
		return i < 0
	}
	if !w.loop.await(tidyMax, clean) && w.broken == nil {
		w.violate("keys of other generations stay", "on node %d", where.id)
	}
	for _, n := range w.nodes {
		n.watchMemory()
	}
}

// tidyMax is after which time a replica drops a snapshot that does not go on, and some more.
const tidyMax = 40 * electionTimeout

func (n *node) hasStrays() bool {
	for _, g := range n.core.Table().Groups() {
		v, err := n.mem.View()
		if err != nil {
			return false
		}
		s, err := store.Inspect(v, g)
		if err != nil && !errors.Is(err, store.ErrTombstone) {
			n.w.violate("the store can't be read", "node %d, group %d: %v", n.id, g, err)
		}
		if err == nil && s.Strays {
			return true
		}
	}
	return false
}
