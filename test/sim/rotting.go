package main

import (
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// rotting corrupts committed log entries on the disks of several replicas of a group at once,
// whether their nodes are up, down or behind. Every entry keeps an intact copy, so the group must
// end up complete. A disk reports corruption when it is read, and by a scrub after a while.
type rotting struct {
	rnd    *rand.Rand          // nil = not in this world
	hit    map[replicaKey]bool // replicas that have had corrupt entries
	missed map[replicaKey]bool // replicas that must be replaced and that their groups may still need; see watchReplaced
	marked map[replicaKey]bool // replicas that have shown that they never run again
}

// drawRotting draws from a sequence of its own, as drawParting does.
func drawRotting(seed uint64) rotting {
	if rnd := rand.New(rand.NewPCG(seed, 23)); rnd.IntN(4) == 0 {
		return rotting{rnd, map[replicaKey]bool{}, map[replicaKey]bool{}, map[replicaKey]bool{}}
	}
	return rotting{}
}

// rot corrupts entries of one group, now and then while faults are on.
func (w *world) rot() {
	rnd := w.rotting.rnd
	if rnd == nil || !w.faulty {
		return
	}
	w.after(time.Duration(rnd.Int64N(int64(electionTimeout))), w.rot)
	r := w.requests[rnd.IntN(len(w.requests))]
	if r.topic == 0 || r.deleting || r.away {
		return
	}
	g := r.ledgers[rnd.IntN(len(r.ledgers))].group
	l := w.leaderOf(g)
	if g == w.parting.group && w.parting.index > 0 { // its leader is about to go for good
		return
	}
	if l == nil || !l.core.Table().Meta.Version().Has(raftcore.FeatureReplaceCorrupt) || len(l.status(g).Voters) < 3 {
		return
	}
	s := l.status(g)
	stopping := raftcore.NodeID(0) // the one voter whose corruption may take it out of the group
	if !w.rotten(g) && rnd.IntN(2) == 0 && !w.needsEveryOutgoingVoter(g) {
		stopping = s.Voters[rnd.IntN(len(s.Voters))]
	}
	shared := s.FirstIndex + raftcore.Index(rnd.Uint64N(uint64(s.Last-s.FirstIndex+2)))
	if stopping != 0 && rnd.IntN(2) == 0 {
		w.corruptAllButOne(s, shared, stopping)
		return
	}
	for _, id := range s.Voters {
		if n := w.node(id); n != nil && (id == stopping || rnd.IntN(3) > 0) {
			w.corrupt(n, s, shared, id == stopping)
		}
	}
}

// needsEveryOutgoingVoter reports whether a replica is still in a joint configuration whose old half
// has fewer than three voters. Losing one of them permanently would lose the quorum.
func (w *world) needsEveryOutgoingVoter(g raftcore.GroupID) bool {
	return slices.ContainsFunc(w.nodes, func(n *node) bool {
		s, err := store.Inspect(n.mem.Synced(), g)
		if err != nil {
			return false
		}
		state, err := store.LoadState(n.mem.Synced(), g, s.Generation)
		outgoing := len(state.ConfState.GetVotersOutgoing())
		return err == nil && outgoing > 0 && outgoing < 3
	})
}

// corruption describes a run of entries to corrupt on one node.
type corruption struct {
	first, last  raftcore.Index
	mayStop      bool // includes entries that are not applied, without which the replica cannot run
	unrepairable bool
	scrubAfter   time.Duration
}

// corruptAllButOne leaves the only intact copy of entry shared on a replica that must be replaced
// because of another entry. The other replicas find their corruption late, so the replacement
// usually starts first and depends on the data of the replaced replica.
func (w *world) corruptAllButOne(leader *actors.Status, shared raftcore.Index, replaced raftcore.NodeID) {
	for _, id := range leader.Voters {
		c := corruption{first: shared, last: shared, scrubAfter: 10 * electionTimeout}
		if id == replaced {
			c = corruption{first: shared + 1, last: shared + 1, mayStop: true, unrepairable: true}
		}
		if n := w.node(id); n != nil {
			w.applyCorruption(n, leader, c)
		}
	}
}

// corrupt corrupts a run of entries on one node. It starts at shared for about half of the
// replicas, so that the same entries are hit more than once. leader is the leader's status.
func (w *world) corrupt(n *node, leader *actors.Status, shared raftcore.Index, mayStop bool) {
	rnd := w.rotting.rnd
	s, err := store.Inspect(n.mem.Synced(), leader.Group)
	if err != nil || s.Last == s.Truncated {
		return
	}
	first := shared
	if mayStop && rnd.IntN(2) == 0 {
		first = max(s.Truncated+1, s.Applied-1)
	} else if mayStop || rnd.IntN(2) == 0 {
		first = s.Truncated + 1 + raftcore.Index(rnd.Uint64N(uint64(s.Last-s.Truncated)))
	}
	w.applyCorruption(n, leader, corruption{
		first: first, last: first + raftcore.Index(rnd.IntN(8)), mayStop: mayStop, unrepairable: mayStop && rnd.IntN(2) == 0,
		scrubAfter: time.Duration(rnd.Int64N(int64(6 * electionTimeout))),
	})
}

// applyCorruption corrupts those entries of c that keep an intact copy on another voter.
func (w *world) applyCorruption(n *node, leader *actors.Status, c corruption) {
	g := leader.Group
	s, err := store.Inspect(n.mem.Synced(), g)
	if err != nil || !slices.Contains(leader.VoterIDs, s.Replica) {
		return
	}
	live := n.liveView() // an unsynced commit may have deleted the entries
	defer live.Close()
	hit := 0
	for i := c.first; i <= c.last; i++ {
		key := entryKey(g, s.Generation, i)
		if (c.mayStop || i <= s.Applied) && n.hasIntact(n.mem.Synced(), key) && n.hasIntact(live, key) && w.keepsCopy(n, leader, i) {
			n.lost[key] = loss{c.unrepairable}
			hit++
		}
	}
	if hit == 0 {
		return
	}
	key := replicaKey{g, s.Replica}
	if w.rotting.hit[key] = true; c.unrepairable {
		w.rotting.missed[key] = true
	}
	w.fire(rotted, "node %d loses %d entries from %d of group %d, replica %d; unrepairable: %v", n.id, hit, c.first, g, s.Replica, c.unrepairable)
	w.after(c.scrubAfter, func() { n.scrub(g) })
}

// liveView returns a view of the node's disk with its unsynced commits, if it still has them.
func (n *node) liveView() store.View {
	if v, err := n.mem.View(); err == nil {
		return v
	}
	return n.mem.Synced()
}

// hasIntact reports whether a key on the node's disk holds the committed entry, and is readable.
func (n *node) hasIntact(v store.View, key string) bool {
	m := n.w.models[groupOf(key)]
	at, data, err := store.EntryData(v, groupOf(key), generationOf(key), indexOf(key))
	_, lost := n.lost[key]
	return err == nil && !lost && m != nil && at.Index <= m.applied && entryHash(at, data) == m.entries[at.Index]
}

// keepsCopy reports whether entry i has an intact copy on a voter other than n that the group will
// keep. A change of members may drop any replica before the corruption is found, so an entry is
// corrupted twice only while no such change is possible without a new copy.
func (w *world) keepsCopy(n *node, leader *actors.Status, i raftcore.Index) (kept bool) {
	stable := w.copies.rnd == nil && !leader.Joint && len(leader.Learners) == 0
	for _, other := range w.nodes {
		if other == n {
			continue
		}
		if !stable && slices.ContainsFunc(other.lostOf(leader.Group), func(key string) bool { return indexOf(key) == i }) {
			return false
		}
		s, err := store.Inspect(other.mem.Synced(), leader.Group)
		kept = kept || err == nil && slices.Contains(leader.VoterIDs, s.Replica) && other.hasIntact(other.mem.Synced(), entryKey(leader.Group, s.Generation, i))
	}
	return kept
}

// watchLastCopy checks that a commit does not delete the last intact copy of a committed entry
// whose records are retained.
func (n *node) watchLastCopy(b *store.Batch) {
	if len(n.w.rotting.hit) == 0 {
		return
	}
	v := n.mem.Synced()
	for _, op := range b.Ops() {
		if op.Kind != store.DeleteRange {
			continue
		}
		err := v.Scan(op.Key, op.Value, false, func(k, _ []byte) bool {
			if key := string(k); isEntryKey(key) && n.w.isCorruptSomewhere(key) && n.w.retains(key) && n.hasIntact(v, key) && !n.w.hasOtherCopy(n, key) {
				n.w.violate("the last intact copy is deleted", "node %d, group %d, entry %d", n.id, groupOf(key), indexOf(key))
			}
			return true
		})
		if err != nil {
			n.w.violate("the store can't be read", "node %d: %v", n.id, err)
		}
	}
}

func (w *world) isCorruptSomewhere(key string) bool {
	return slices.ContainsFunc(w.nodes, func(n *node) bool {
		return len(n.lost) > 0 && slices.ContainsFunc(n.lostOf(groupOf(key)), func(lost string) bool { return indexOf(lost) == indexOf(key) })
	})
}

// retains reports whether an entry's topic exists and retention has not reached the entry.
func (w *world) retains(key string) bool {
	l := w.logs[groupOf(key)]
	records, ok := w.models[groupOf(key)].machine.(actors.Records)
	return ok && l != nil && !l.deleting && indexOf(key) > records.Discarded()
}

// hasOtherCopy reports whether any disk has an intact copy of an entry, apart from key on n.
func (w *world) hasOtherCopy(n *node, key string) (found bool) {
	g := groupOf(key)
	for _, other := range w.nodes {
		v := other.liveView()
		err := v.Scan([]byte(entryKey(g, 0, 0)), []byte(entryKey(g+1, 0, 0)), false, func(k, _ []byte) bool {
			at := string(k)
			found = found || isEntryKey(at) && indexOf(at) == indexOf(key) && (other != n || at != key) && other.hasIntact(v, at)
			return !found
		})
		if err := errors.Join(err, v.Close()); err != nil {
			w.violate("the store can't be read", "node %d: %v", other.id, err)
		}
	}
	return found
}

// rotten reports whether a group has a replica that is corrupt, or is gone and may still be needed.
func (w *world) rotten(g raftcore.GroupID) bool {
	if w.rotting.rnd == nil {
		return false
	}
	for key := range w.rotting.missed { // whether, not which: the order does not matter
		if key.group == g {
			return true
		}
	}
	return slices.ContainsFunc(w.nodes, func(n *node) bool {
		s := n.status(g)
		return len(n.lostOf(g)) > 0 || s != nil && s.Damage != ""
	})
}

// watchReplaced: a group needs a damaged replica until a majority knows, on its disks, that it is no member any more. Nobody syncs
// a commit index by itself: when all lose power before that, they go by the membership that has it.
func (w *world) watchReplaced(s *actors.Status) {
	if !s.Told || w.members[s.Group] != s {
		return
	}
	maps.DeleteFunc(w.rotting.missed, func(key replicaKey, _ bool) bool { // each by itself: the order does not matter
		return key.group == s.Group && !slices.Contains(slices.Concat(s.VoterIDs, s.OutgoingIDs, s.LearnerIDs), key.replica)
	})
}

// rottenAt says that a replica of a group on a node has ever lost something.
func (w *world) rottenAt(n *node, g raftcore.GroupID) bool {
	for key := range w.rotting.hit { // whether, not which: the order does not matter
		if key.group == g && w.lives[key] == n.id {
			return true
		}
	}
	return false
}

// watchMarked: who has shown that it is damaged and has ended, after its mark was durable, never runs again.
func (w *world) watchMarked(n *node, s *actors.Status) {
	key := replicaKey{s.Group, s.Replica}
	if s.Repair == actors.RepairStalled { // the Controller may replace it at any time now
		w.rotting.missed[key] = true
	}
	switch {
	case s.Retired() && !w.rotting.marked[key]:
		w.rotting.marked[key] = true
		w.wantTombstones(n)
		w.strikeMarked(n)
	case s.Failure == "" && w.rotting.marked[key]:
		w.violate("a damaged replica runs again", "node %d, group %d, replica %d, %v in term %d", n.id, s.Group, s.Replica, s.Role, s.Term)
	}
}

// wantTombstones: builds that know no marks go by the tombstone beside each.
func (w *world) wantTombstones(n *node) {
	v := n.mem.Synced()
	defer v.Close()
	marks, err := store.Marks(v)
	if err != nil {
		w.violate("marks can't be read", "node %d: %v", n.id, err)
	}
	for _, m := range marks {
		if _, err := store.CurrentGeneration(v, m.Group); !errors.Is(err, store.ErrTombstone) {
			w.violate("a damaged replica could run again", "node %d, group %d, replica %d has no tombstone: %v", n.id, m.Group, m.Replica, err)
		}
	}
}

// strikeMarked has some nodes lose power before another replica takes the place of a damaged one.
func (w *world) strikeMarked(n *node) {
	if !w.faulty || w.rotting.rnd.IntN(2) == 0 {
		return
	}
	life := n.life
	w.after(time.Duration(w.rotting.rnd.Int64N(int64(100*time.Millisecond))), func() {
		if n.alive(life) {
			kept, unsynced := n.crash()
			w.fire(crash, "node %d loses power with a damaged replica, %d of %d unsynced commits stay", n.id, kept, unsynced)
			n.restartLater(electionTimeout)
		}
	})
}
