package dispatch

import (
	"maps"
	"slices"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// Every node says at each tick to every other one that it is there, on the connection that they have. Whatever
// comes from a node says so too. It is what health, the Controller, a node's drain and quiet groups go by; groups that
// are awake have Raft's own means and do not look at it.

// A node that is about to stop says that in its place, and no leadership is handed to it. Nor to one that may be down: whoever
// hands it over answers no appends until somebody has taken it, or an election timeout has passed.

// silenceMax is how long, in halves of an election timeout, a node may be silent and still count as alive: what
// shows it must do so within two election timeouts.
const silenceMaxHalves = 3

// silentTicksMax is for how many ticks a node may be silent and still be given leadership. The one that has just been heard counts
// as silent for one: so two may be missing.
const silentTicksMax = 3

// Liveness says how long ago the nodes of the cluster were heard. It never changes once published.
type Liveness struct {
	tick    int
	silence map[raftcore.NodeID]int
	max     int
	leaving []raftcore.NodeID // ascending; this one too
	// silent are the nodes that are not to lead, returned those that have been back for less than an election timeout.
	silent, returned []raftcore.NodeID // ascending
	clocks           clocks
}

// Tick counts those of the Router's clock; 0 before the first.
func (l *Liveness) Tick() int {
	if l == nil {
		return 0
	}
	return l.tick
}

// Silence returns for how many ticks nothing was heard of a node; since this one started, if nothing ever was.
// known is false for a node that is not in the metadata, or is this one.
func (l *Liveness) Silence(n raftcore.NodeID) (ticks int, known bool) {
	if l == nil {
		return 0, false
	}
	ticks, known = l.silence[n]
	return ticks, known
}

// Alive says whether a node was heard of lately, or nothing is known against it.
func (l *Liveness) Alive(n raftcore.NodeID) bool {
	ticks, known := l.Silence(n)
	return !known || ticks < l.max
}

// Hears says whether a node was heard of just now: within half an election timeout.
func (l *Liveness) Hears(n raftcore.NodeID) bool {
	ticks, known := l.Silence(n)
	return known && ticks <= l.max/silenceMaxHalves
}

// Leaving says that a node is about to stop, and hands over what it leads.
func (l *Liveness) Leaving(n raftcore.NodeID) bool { return l != nil && slices.Contains(l.leaving, n) }

// silentNow says that a node may be down: nothing came for some ticks, or its port refuses.
func (l *Liveness) silentNow(n raftcore.NodeID) bool { return l != nil && slices.Contains(l.silent, n) }

// MayBeDown says that a node may be down, or is about to stop: what it leads is soon led by others.
func (l *Liveness) MayBeDown(n raftcore.NodeID) bool { return l.Leaving(n) || l.silentNow(n) }

// returnedNow says that a node was silent, or started, less than an election timeout ago.
func (l *Liveness) returnedNow(n raftcore.NodeID) bool {
	return l != nil && slices.Contains(l.returned, n)
}

// hearing is the Router's own account of it, in ticks of its clock.
type hearing struct {
	*roster
	pace *pace

	now     int
	heard   map[raftcore.NodeID]int
	starts  map[raftcore.NodeID]uint64 // start numbers in the latest frames
	leaving map[raftcore.NodeID]int    // when they said so last
	back    map[raftcore.NodeID]int    // when they were heard again, having been silent or having started anew
	mute    map[raftcore.NodeID]bool   // builds from before KIND_ASK_METADATA

	clocks map[raftcore.NodeID]heardClock
	own    int64 // what this node's clock showed at the last tick, from the steady one on
	jumped int   // when it last did
	apart  int   // for so many ticks this node's clock has been far from that of most
}

func newHearing(r *roster, p *pace) hearing {
	return hearing{roster: r, pace: p, heard: map[raftcore.NodeID]int{}, starts: map[raftcore.NodeID]uint64{}, leaving: map[raftcore.NodeID]int{}, back: map[raftcore.NodeID]int{}, mute: map[raftcore.NodeID]bool{}, clocks: map[raftcore.NodeID]heardClock{}}
}

// from takes note of a frame, and reports whether its sender has started anew since the one before, and for how many
// ticks nothing had been heard of it.
func (h *hearing) from(n raftcore.NodeID, start uint64) (anew bool, silence int) {
	before, known := h.starts[n]
	if last, ok := h.heard[n]; ok {
		silence = h.now - last
	}
	h.heard[n], h.starts[n] = h.now, start
	if anew = known && start != before; anew {
		delete(h.leaving, n)
	}
	if anew || silence >= silentTicksMax {
		h.back[n] = h.now
	}
	return anew, silence
}

// markGone lets a node be silent for so many ticks at the next one.
func (h *hearing) markGone(n raftcore.NodeID, ticks int) {
	if last, ok := h.heard[n]; ok {
		h.heard[n] = min(last, h.now+1-ticks)
	}
}

// silent returns the nodes that are not to lead.
func (h *hearing) silent() (nodes []raftcore.NodeID) {
	for n, last := range h.heard { // sorted below: the order of the map must not show
		if h.now-last >= silentTicksMax {
			nodes = append(nodes, n)
		}
	}
	slices.Sort(nodes)
	return nodes
}

// returned forgets who has been back for some ticks, and returns the others.
func (h *hearing) returned(ticks int) []raftcore.NodeID {
	maps.DeleteFunc(h.back, func(_ raftcore.NodeID, since int) bool { return h.now-since >= ticks })
	return slices.Sorted(maps.Keys(h.back))
}

func (r *Router) tick(ctx actor.Context, m *actors.ClockTick) {
	r.hearing.now++
	live := &Liveness{tick: r.hearing.now, silence: make(map[raftcore.NodeID]int, len(r.meta.Nodes())), max: r.electionTicks() * silenceMaxHalves / 2}
	for _, n := range r.meta.Nodes() {
		id := raftcore.NodeID(n.GetNodeId())
		if id == r.cfg.Replica.Node {
			continue
		}
		last, ok := r.hearing.heard[id]
		if !ok { // its time begins now
			last = r.hearing.now
			r.hearing.heard[id] = last
		}
		if live.silence[id] = r.hearing.now - last; live.silence[id] == r.electionTicks() {
			r.hearing.suspect(ctx, id)
		}
		r.hearing.sayAlive(id)
	}
	live.leaving, live.clocks = r.hearing.stillLeaving(), r.hearing.distances()
	live.silent, live.returned = r.hearing.silent(), r.hearing.returned(r.electionTicks())
	r.cfg.Tables.live.Store(live)
	ctx.Send(r.clock, m)
	if r.repairer != nil {
		ctx.Send(r.repairer, m)
	}
	r.hearing.watchClock()
	r.inquiry.inquire(ctx)
	r.pace.startSome(ctx)
	r.pace.tellSome(ctx)
	r.tellSpace()
	r.hearing.tellFailed()
	r.reports.report(ctx)
	r.leading.tell()
	r.reports.watch(ctx, live)
}

// sayAlive says to a node that this one is there, or that it is about to stop.
func (h *hearing) sayAlive(n raftcore.NodeID) {
	kind := raftv1.Control_KIND_ALIVE
	if _, leaving := h.leaving[h.cfg.Replica.Node]; leaving {
		kind = raftv1.Control_KIND_STOPPING
	}
	h.cfg.Sender.SendControl(n, &raftv1.Control{Kind: kind, TimeMs: h.cfg.Replica.Clock.NowMillis(), Answers: true})
}

// speaks takes note of what a node says with KIND_ALIVE.
func (h *hearing) speaks(n raftcore.NodeID, c *raftv1.Control) {
	h.mute[n] = !c.GetAnswers()
	h.hearClock(n, c.GetTimeMs())
}

// leaves takes note that a node, or this one, is about to stop. The leaderships that it hands over at once should go to nobody
// who does the same, so this does not wait for the next tick.
func (h *hearing) leaves(n raftcore.NodeID) {
	_, known := h.leaving[n]
	h.leaving[n] = h.now
	if known {
		return
	}
	if n == h.cfg.Replica.Node {
		for _, peer := range h.meta.Nodes() {
			if id := raftcore.NodeID(peer.GetNodeId()); id != n {
				h.sayAlive(id)
			}
		}
	}
	h.showMissing()
}

// showMissing publishes at once who is not to be given leadership.
func (h *hearing) showMissing() {
	if before := h.cfg.Tables.live.Load(); before != nil {
		live := *before
		live.leaving, live.silent = h.stillLeaving(), h.silent()
		h.cfg.Tables.live.Store(&live)
	}
}

// stillLeaving forgets nodes that have not said it for an election timeout, and returns the others.
func (h *hearing) stillLeaving() []raftcore.NodeID {
	maps.DeleteFunc(h.leaving, func(n raftcore.NodeID, said int) bool {
		return n != h.cfg.Replica.Node && h.now-said >= h.electionTicks()
	})
	return slices.Sorted(maps.Keys(h.leaving))
}

func (r *roster) electionTicks() int {
	if n := r.cfg.Replica.ElectionTicks; n > 0 {
		return n
	}
	return electionTicksDefault
}

// electionTicksDefault is the replicas' own.
const electionTicksDefault = 10
