package main

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/multiraftd/multiraftd/actors"
	nodes "github.com/multiraftd/multiraftd/node"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/recovery"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/router/api"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/test/sim/sweep"
	"github.com/multiraftd/multiraftd/transport"
)

// A worst day is a world in which most nodes lose their disks among the faults, for good. The others go on by themselves for a while, as
// far as they can, or the lost ones did: what is left may be old. What multiraftd recover does is done to the disks that are left; the
// nodes start on them in another world, and the old disks come back into that.
//
//	claims     all that clients were told is there, below the offset that the report names, and in full where most disks are left
//	afterlife  each group leads again, in a term that nobody has heard of, and takes appends
//	ghosts     no node that is left ever follows one that comes back

const (
	worstLag     = 3 * electionTimeout // that one side lives on alone, at most
	afterlifeMax = 30 * electionTimeout
	hauntedFor   = 6 * electionTimeout
)

// hasWorstDay draws from a sequence of its own, as drawParting does.
func hasWorstDay(seed uint64) bool { return rand.New(rand.NewPCG(seed, 36)).IntN(4) == 0 }

// runWorst is one worst day from beginning to end.
func runWorst(seed uint64, say func(string)) sweep.Result {
	w := newWorld(seed, say)
	r := sweep.Result{Seed: seed}
	if w.builds.rnd == nil { // else some nodes run a build that can't be recovered
		w.shape.duration /= 2
		sc := &scenario{w: w}
		sc.found()
		sc.foundFew()
		w.access.found(w.topics.requests)
		sc.work()
		ds := &disasterScenario{w}
		ds.worst()
	}
	r.Trace, r.Simulated, r.Fired, r.Acked = w.trace, w.loop.now, w.fired[:], w.clients.acked
	if w.broken != nil {
		r.Violation = "on the worst day: " + w.broken.String()
	}
	return r
}

// disasterScenario destroys most disks of a cluster and plans the recovery from the rest.
type disasterScenario struct{ w *world }

// worst takes the disks away, and recovers from the others.
func (ds *disasterScenario) worst() {
	w := ds.w
	if w.broken != nil {
		return
	}
	left := ds.part()
	for _, n := range w.nodes {
		if n.down = true; n.up {
			n.crash()
		}
	}
	if w.broken != nil {
		return
	}
	var reports []*recovery.Report
	var lost []raftcore.NodeID
	for _, n := range w.nodes {
		if !slices.Contains(left, n) {
			lost = append(lost, raftcore.NodeID(n.id))
			continue
		}
		r, err := recovery.Survey(n.mem, w.passing.limits)
		if err != nil {
			w.violate("a disk can't be surveyed", "node %d: %v", n.id, err)
			return
		}
		reports = append(reports, r)
	}
	plan, err := decide(reports)
	if err != nil {
		w.violate("nothing can be decided", "%v", err)
		return
	}
	if plan == nil {
		return
	}
	w.fire(disksLost, "the disks of nodes %v are gone; %d groups go on from others, %d need nothing", lost, len(plan.Groups), plan.Sound)
	a := &afterlife{w: w, plan: plan, terms: map[raftcore.GroupID]uint64{}}
	for r := range w.raft.leaders { // the highest of each: the order does not matter
		a.terms[r.group] = max(a.terms[r.group], r.term)
	}
	a.begin(left)
	a.haunt(lost)
}

// part cuts those that are left off from the others for a while, so that one side knows less. It returns a minority, or half of an even
// number.
func (ds *disasterScenario) part() (left []*node) {
	w := ds.w
	order := w.rnd.Perm(len(w.nodes))
	for _, i := range order[:1+w.rnd.IntN(len(w.nodes)/2)] {
		left = append(left, w.nodes[i])
	}
	for _, a := range left {
		for _, b := range w.nodes {
			if !slices.Contains(left, b) {
				w.network.cut(a.id, b.id, forever)
				w.network.cut(b.id, a.id, forever)
			}
		}
	}
	w.loop.until(w.loop.now + w.between(0, worstLag))
	return left
}

// decide returns nil where there is nothing to decide: the metadata of all disks that are left may be older than some nodes, and a node may
// have been removed or not have joined yet.
func decide(reports []*recovery.Report) (*recovery.Plan, error) {
	plan, err := recovery.Decide(reports, nil)
	if errors.Is(err, recovery.ErrNoMetadata) { // they have only joined
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var lost []raftcore.NodeID
	for _, n := range plan.Missing { // some of them may not have heard yet that they are members
		lost = append(lost, n.ID)
	}
	plan, err = recovery.Decide(reports, lost)
	if err != nil || len(plan.Groups) == 0 {
		return nil, err
	}
	return plan, nil
}

// afterlife is what comes after a recovery.
type afterlife struct {
	w     *world
	plan  *recovery.Plan
	nodes []*revived
	terms map[raftcore.GroupID]uint64 // in which anybody has led before
}

// begin recovers the disks that are left, and wants all groups to go on.
func (a *afterlife) begin(left []*node) {
	w := a.w
	w.faults.appease()
	for _, n := range left {
		if slices.Contains(a.plan.Strangers, raftcore.NodeID(n.id)) {
			continue
		}
		if err := a.recover(n); err != nil {
			w.violate("a disk can't be recovered", "node %d: %v", n.id, err)
			return
		}
	}
	for _, n := range left {
		if !slices.Contains(a.plan.Strangers, raftcore.NodeID(n.id)) {
			a.nodes = append(a.nodes, a.revive(n))
		}
	}
	if w.broken != nil {
		return
	}
	if !w.loop.await(afterlifeMax, func() bool { return a.leaderless() == "" }) && w.broken == nil {
		w.violate("no afterlife", "%s, %v after a recovery", a.leaderless(), afterlifeMax)
	}
	a.claims()
	a.appends()
}

func (a *afterlife) recover(n *node) error {
	v, err := n.mem.View()
	if err != nil {
		return err
	}
	self, _, err := store.LoadNode(v)
	if err := errors.Join(err, v.Close()); err != nil {
		return err
	}
	b := new(store.Batch)
	if err := a.plan.Put(n.mem, self, "", n.clock.NowMillis(), b); err != nil {
		return err
	}
	return n.mem.Commit(b, true)
}

// leaderless names a group that nobody leads, or somebody in a term that had been given out.
func (a *afterlife) leaderless() string {
	for _, d := range a.plan.Groups {
		l := a.leader(d.Group)
		if l == nil {
			return fmt.Sprintf("nobody leads group %d, %v", d.Group, &d.Partition)
		}
		if s := l.status(d.Group); s.Term <= a.terms[d.Group] {
			a.w.violate("a term comes twice", "group %d: node %d leads it in term %d after a recovery, and there was a leader in term %d", d.Group, l.id, s.Term, a.terms[d.Group])
		}
	}
	for g, l := range a.w.records.logs { // all have to be led: the order does not matter
		if !l.deleting && a.placed(g) && a.leader(g) == nil {
			return fmt.Sprintf("nobody leads group %d, which was left alone", g)
		}
	}
	return ""
}

// placed says whether the metadata that count know of a group.
func (a *afterlife) placed(g raftcore.GroupID) bool {
	l := a.leader(raftcore.MetadataGroup)
	if l == nil {
		return false
	}
	_, _, ok := l.core.Table().Meta.Partition(g)
	return ok
}

func (a *afterlife) leader(g raftcore.GroupID) *revived {
	for _, n := range a.nodes {
		if s := n.status(g); s != nil && s.Role == raftcore.Leader {
			return n
		}
	}
	return nil
}

// claims holds what is there against what clients were told.
func (a *afterlife) claims() {
	sure := map[raftcore.GroupID]raftcore.Offset{}
	for _, d := range a.plan.Groups {
		if sure[d.Group] = d.Sure; d.Whole {
			sure[d.Group] = 1 << 60
		}
	}
	for g, l := range a.w.records.logs { // each by itself: the order does not matter
		n := a.leader(g)
		if n == nil || l.deleting || a.w.broken != nil {
			continue
		}
		below, cut := sure[g]
		if !cut {
			below = 1 << 60
		}
		start, values, err := (&node{w: a.w, mem: n.kv}).readAll(g)
		if err != nil {
			a.w.violate("the log can't be read", "group %d after a recovery: %v", g, err)
			return
		}
		for at, v := range l.values { // each by itself: the order does not matter
			i := int(at - start)
			if i < 0 || at >= below {
				continue
			}
			if i >= len(values) || values[i] != v {
				a.w.violate("less is there than was said", "group %d: all is to be there below offset %d, and %d is not; the log is from %d, %d records", g, below, at, start, len(values))
				return
			}
		}
	}
}

// appends wants an append to each partition to be stored.
func (a *afterlife) appends() {
	stored, asked := 0, 0
	for _, d := range a.plan.Groups {
		n := a.leader(d.Group)
		if d.Topic == 0 || n == nil {
			continue
		}
		payload, err := recordbatch.Encode(nil, recordbatch.None, []recordbatch.Record{{Value: valueOf(1), TimestampMillis: 1}})
		if err != nil {
			panic("mrsim: a batch that can't be encoded: " + err.Error())
		}
		asked++
		n.core.Dispatch(dispatch.Routed{Group: d.Group, Msg: &actors.Propose{Payload: payload, Reply: answered(func(res actors.ProposeResult) {
			if res.Err == nil && res.Outcome.Verdict == raftcore.Accepted && res.Outcome.Offset >= d.Sure {
				stored++
			}
		})}})
	}
	if !a.w.loop.await(calmMax, func() bool { return stored == asked }) && a.w.broken == nil {
		a.w.violate("no afterlife", "of %d appends after a recovery %d are stored", asked, stored)
	}
}

type answered func(actors.ProposeResult)

// Proposed is part of actors.ProposeReply.
func (f answered) Proposed(res actors.ProposeResult) { f(res) }

// haunt brings the old disks back.
func (a *afterlife) haunt(lost []raftcore.NodeID) {
	w := a.w
	if w.broken != nil {
		return
	}
	for _, id := range lost {
		a.revive(w.node(id))
	}
	for end := w.loop.now + hauntedFor; w.loop.now < end && w.broken == nil; w.loop.until(w.loop.now + awaitStep) {
		for _, n := range a.nodes {
			for _, g := range n.core.Table().Groups() {
				if s := n.status(g); s != nil && slices.Contains(lost, s.Leader) && s.Leader != 0 {
					w.violate("an old disk is believed", "node %d follows node %d in group %d, term %d", n.id, s.Leader, g, s.Term)
				}
			}
		}
	}
	w.fire(oldDisks, "")
	a.appends()
}

// revived is a node after the worst day. The accounts of the world before do not hold for it: what counts is what it shows.
type revived struct {
	w     *world
	id    uint64
	kv    *store.MemKV
	core  *dispatch.Core
	link  *transport.InprocLink
	space actors.Space
}

// revive starts a node on what was left on its disk.
func (a *afterlife) revive(was *node) *revived {
	n := &revived{w: a.w, id: was.id, kv: was.mem}
	self, err := n.nextStart()
	if err != nil {
		a.w.violate("a node does not start again", "node %d: %v", n.id, err)
		return n
	}
	n.core = nodes.Assemble(self, nodes.Parts{
		KV: n.kv, Sender: n, Snapshots: n, Clock: n, Space: &n.space, Logger: silent, Dispatcher: n,
		OnFailure:     func(err error) { a.w.violate("a node fails after a recovery", "node %d: %v", n.id, err) },
		Controller:    actors.ControllerConfig{MinuteTicks: a.w.keeping.minute, Coordinators: -1},
		Adjust:        func(c *dispatch.Config) { c.Partitions = a.w.passing.limits },
		ActorCounters: &a.w.counters, CoreCounters: &raftcore.Counters{}, RouterCounters: &dispatch.Counters{},
	})
	n.link = a.w.network.net.Attach(transport.Identity{Cluster: self.Cluster, StoreID: self.StoreID, Node: n.id, Start: self.LatestStart(), Recovery: self.Recovery}, n)
	n.link.ServeSnapshots(n)
	n.beat()
	return n
}

func (n *revived) nextStart() (store.Node, error) {
	v, err := n.kv.View()
	if err != nil {
		return store.Node{}, err
	}
	defer v.Close()
	self, ok, err := store.LoadNode(v)
	if err != nil || !ok {
		return self, fmt.Errorf("it has an identity: %v, %w", ok, err)
	}
	return nodes.NextStart(n.kv, self)
}

func (n *revived) beat() {
	n.w.loop.after(tickInterval, func() {
		n.core.Tick()
		n.beat()
	})
}

func (n *revived) status(g raftcore.GroupID) *actors.Status {
	h, ok := n.core.Table().Hosted(g)
	if !ok {
		return nil
	}
	return h.Board.Load()
}

// Schedule is part of actor.Dispatcher.
func (n *revived) Schedule(f func()) { n.w.loop.after(0, f) }

// Throughput is part of actor.Dispatcher.
func (n *revived) Throughput() int { return 1 << 30 }

// NowMillis is part of actors.Clock.
func (n *revived) NowMillis() int64 { return epochMillis + n.w.loop.now.Milliseconds() }

// SteadyMillis is part of actors.SteadyClock.
func (n *revived) SteadyMillis() int64 { return n.w.loop.now.Milliseconds() }

// Send is part of actors.Sender.
func (n *revived) Send(to raftcore.NodeID, e *raftv1.Envelope) { n.link.Send(uint64(to), e) }

// SendControl is part of dispatch.Sender.
func (n *revived) SendControl(to raftcore.NodeID, c *raftv1.Control) {
	n.link.SendControl(uint64(to), c)
}

// SendReport is part of dispatch.Sender.
func (n *revived) SendReport(to raftcore.NodeID, r *raftv1.NodeReport) {
	n.link.SendReport(uint64(to), r)
}

// SendSnapshot is part of actors.SnapshotSender.
func (n *revived) SendSnapshot(to raftcore.NodeID, source *actors.SnapshotSource) {
	n.link.SendSnapshot(uint64(to), source)
}

// Frame is part of transport.Receiver.
func (n *revived) Frame(from uint64, f *raftv1.Frame) { n.core.Frame(from, f) }

// Lost is part of transport.Receiver.
func (n *revived) Lost(to uint64, groups []uint64) { n.core.Lost(to, groups) }

// Gone is part of transport.Receiver.
func (n *revived) Gone(peer uint64) { n.core.Gone(peer) }

// SnapshotChunk is part of transport.ChunkReceiver.
func (n *revived) SnapshotChunk(from uint64, req *raftv1.InstallSnapshotRequest, reply func(*raftv1.InstallSnapshotResponse, error)) {
	api.Chunks{Core: n.core}.SnapshotChunk(from, req, reply)
}
