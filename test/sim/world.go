package main

import (
	crand "crypto/rand"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"time"

	cmap "github.com/orcaman/concurrent-map"
	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// world is one simulated cluster with its clients, from a seed. It runs in one goroutine.
//
// It holds the nodes and the trace. Each of its parts has one job, keeps its own state and reaches
// the other parts through the world.
type world struct {
	seed    uint64
	rnd     *rand.Rand
	loop    eventLoop
	network network
	nodes   []*node

	shape    shape
	limits   limits
	journals bool   // are the nodes' disks
	crowd    *crowd // nil = nothing that a node does takes time, but for its disk

	fired    [faultKinds]uint64
	trace    uint64
	say      func(string) // nil = quiet
	broken   *violation
	counters actors.Counters // of all nodes

	away  *node // what the calm does without
	still bool  // the calm has begun

	// Clients and operators.
	clients    workload
	topics     topicAdmin
	beginnings beginnings
	passing    passing
	erasures   erasures
	returning  returning
	copies     copies
	keeping    keeping
	builds     builds
	consuming  *consuming // nil = there are no consumer groups
	access     *access    // nil = there are no users

	// Fault injectors.
	faults       faultInjector
	leaderFaults leaderFaults
	space        diskSpace
	parting      parting
	lingering    lingering
	wrongClock   wrongClock
	rotting      rotting

	// Invariant checks.
	raft       raftChecker
	membership membershipChecker
	machines   modelChecker
	records    recordChecker
	liveness   livenessChecker
}

// violation is what a world may never show.
type violation struct {
	At   time.Duration
	Rule string
	Text string
}

func (v *violation) String() string { return fmt.Sprintf("at %v: %s: %s", v.At, v.Rule, v.Text) }

// entropy feeds etcd/raft's election timeouts, and boot ids, from the seed.
type entropy struct{ *rand.Rand }

// Read is part of io.Reader.
func (e entropy) Read(p []byte) (int, error) {
	for i := range p {
		p[i] = byte(e.Uint32())
	}
	return len(p), nil
}

// An actor system registers its actors in 1,024 maps, each split into this many for the sake of processors that meet there.
// Worlds make one for each start of a node and run on one processor: making 32,768 maps took them a third of their time.
func init() { cmap.SHARD_COUNT = 1 }

// newWorld makes the world of a seed.
func newWorld(seed uint64, say func(string)) *world {
	w := emptyWorld(seed, say)
	w.shape = drawShape(w.rnd)
	w.shape.snapshots = drawSnapshots(seed)
	w.keeping, w.clients.lulls = drawKeeping(w), hasLulls(seed)
	w.parting, w.leaderFaults.usurping = drawParting(w, seed), drawUsurping(seed)
	w.limits, w.builds = drawLimits(seed), drawBuilds(w, seed)
	w.passing, w.copies = drawPassing(w, seed), drawCopies(w, seed)
	w.wrongClock = drawWrongClock(w, seed, w.shape.nodes)
	w.consuming = drawConsuming(w, seed)
	w.access = drawAccess(w, seed)
	w.erasures, w.lingering = drawErasures(w, seed), drawLingering(w, seed)
	w.beginnings = drawBeginnings(seed, &w.builds)
	w.journals = drawJournals(seed, &w.builds)
	w.rotting = drawRotting(w, seed)
	w.returning = drawReturning(w, seed)
	w.populate()
	return w
}

// emptyWorld makes a world in which nothing is. It takes over crypto/rand.Reader: one world per process at a time.
func emptyWorld(seed uint64, say func(string)) *world {
	crand.Reader = entropy{rand.New(rand.NewPCG(seed, 2))}
	w := &world{seed: seed, rnd: rand.New(rand.NewPCG(seed, 1)), say: say, trace: fnvOffset}
	w.loop = eventLoop{w: w}
	w.network = newNetwork(w)

	w.clients = workload{w: w, granted: map[int64]bool{}}
	w.topics, w.passing, w.erasures = topicAdmin{w: w}, passing{w: w}, erasures{w: w}
	w.returning, w.copies = returning{w: w}, copies{w: w}
	w.keeping, w.builds = keeping{w: w}, builds{w: w}

	w.faults, w.leaderFaults, w.space = faultInjector{w: w}, leaderFaults{w: w}, diskSpace{w: w}
	w.parting, w.lingering = parting{w: w}, lingering{w: w}
	w.wrongClock, w.rotting = wrongClock{w: w}, rotting{w: w}

	w.raft, w.membership = newRaftChecker(w), newMembershipChecker(w)
	w.machines = modelChecker{w: w, models: map[raftcore.GroupID]*model{}}
	w.records = recordChecker{w: w, logs: map[raftcore.GroupID]*ledger{}}
	w.liveness = livenessChecker{w: w}
	return w
}

// populate starts the nodes.
func (w *world) populate() {
	w.network.net.SetLimits(w.limits.peer, w.limits.snapshots)
	w.tell("%v; limits %+v", w.shape, w.limits)
	for id := 1; id <= w.shape.nodes; id++ {
		w.nodes = append(w.nodes, newNode(w, uint64(id)))
	}
	w.wrongClock.turnClock()
	for _, n := range w.nodes {
		n.start()
	}
}

const (
	fnvOffset = 14695981039346656037
	fnvPrime  = 1099511628211
)

// mix makes values part of the trace.
func (w *world) mix(values ...uint64) {
	for _, v := range values {
		w.trace = (w.trace ^ v) * fnvPrime
		w.trace ^= w.trace >> 29
	}
}

// tell says what happens, in a run with -v.
func (w *world) tell(format string, args ...any) {
	if w.say != nil {
		w.say(fmt.Sprintf("%9.4f  ", w.loop.now.Seconds()) + fmt.Sprintf(format, args...))
	}
}

// violate ends the run. The first violation counts.
func (w *world) violate(rule, format string, args ...any) {
	if w.broken != nil {
		return
	}
	w.broken = &violation{w.loop.now, rule, fmt.Sprintf(format, args...)}
	w.tell("VIOLATION %s: %s", rule, w.broken.Text)
}

// fire counts a fault at the moment it takes effect.
func (w *world) fire(k faultKind, format string, args ...any) {
	w.fired[k]++
	w.mix(uint64(k), uint64(w.loop.now))
	if format != "" {
		w.tell("fault: "+format, args...)
	}
}

func (w *world) node(id raftcore.NodeID) *node {
	if id == 0 || int(id) > len(w.nodes) {
		return nil
	}
	return w.nodes[id-1]
}

func (w *world) between(lo, hi time.Duration) time.Duration {
	return lo + time.Duration(w.rnd.Int64N(int64(hi-lo)))
}

// chance is true in so many of 1000 cases.
func (w *world) chance(perMille int) bool { return w.rnd.IntN(1000) < perMille }

func (w *world) someLeader() *node {
	for _, g := range w.groups() {
		if l := w.leaderOf(g); l != nil && w.chance(500) {
			return l
		}
	}
	return nil
}

func (w *world) other(n *node) *node {
	i := w.rnd.IntN(len(w.nodes) - 1)
	if i >= int(n.id)-1 {
		i++
	}
	return w.nodes[i]
}

// room is what a read in this world may take.
func (w *world) room(bytes int) partition.Room {
	return partition.Room{Bytes: bytes, Rows: w.limits.rows}
}

func (w *world) anyNode() *node {
	n := w.nodes[w.rnd.IntN(len(w.nodes))]
	if !n.up {
		return nil
	}
	return n
}

// unborn says that a node has no replica of a group yet.
func (w *world) unborn(n *node, g raftcore.GroupID) bool {
	_, ok := n.core.Table().Hosted(g)
	return !ok
}

// anyLeader returns one of those that say they lead a group: somebody may not know yet that it leads no more.
func (w *world) anyLeader(g raftcore.GroupID) (found *node) {
	n := 0
	for _, m := range w.nodes {
		if s := m.status(g); s != nil && s.Role == raftcore.Leader {
			if n++; w.rnd.IntN(n) == 0 {
				found = m
			}
		}
	}
	return found
}

// command sends a command to the leader of the metadata group, on behalf of from (nil = a client), as the
// services of a node forward it. then hears of the end, if there is one.
func (w *world) command(from *node, c *metav1.Command, then func(actors.ProposeResult)) {
	to := w.leaderOf(raftcore.MetadataGroup)
	if to == nil || from != nil && !w.network.reaches(from, to) {
		return
	}
	data, err := proto.MarshalOptions{Deterministic: true}.Marshal(c)
	if err != nil {
		panic("mrsim: a command that can't be marshalled: " + err.Error())
	}
	life := to.life
	w.loop.after(w.between(time.Millisecond/10, clientDelayMax), func() {
		if to.alive(life) {
			to.core.Dispatch(dispatch.Routed{Group: raftcore.MetadataGroup, Msg: &actors.Propose{Payload: data, Reply: commandReply{to, life, then}}})
		}
	})
}

// leaderOf returns a node whose replica says that it leads a group; there may be another that has not heard.
func (w *world) leaderOf(g raftcore.GroupID) *node {
	var found *node
	term := uint64(0)
	for _, n := range w.nodes {
		if s := n.status(g); s != nil && s.Role == raftcore.Leader && s.Term > term {
			found, term = n, s.Term
		}
	}
	return found
}

// groups are the metadata group, all partitions but those that are being deleted, and then the coordinators.
func (w *world) groups() []raftcore.GroupID {
	all := []raftcore.GroupID{raftcore.MetadataGroup}
	for _, r := range w.topics.requests {
		for _, l := range r.ledgers {
			if !l.deleting {
				all = append(all, l.group)
			}
		}
	}
	return append(all, w.consuming.coordinators()...)
}

type commandReply struct {
	n    *node
	life int
	then func(actors.ProposeResult)
}

// Proposed is part of actors.ProposeReply.
func (r commandReply) Proposed(res actors.ProposeResult) {
	if r.then != nil && r.n.alive(r.life) {
		r.then(res)
	}
}

// uint64s of a record's value: what clients append and look for.
func valueOf(v uint64) []byte { return binary.BigEndian.AppendUint64(nil, v) }
