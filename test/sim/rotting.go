package main

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// rotting corrupts committed log entries on the disks of several replicas of a group at once,
// whether their nodes are up, down or behind. Every entry keeps an intact copy, so the group must
// end up complete. A disk reports corruption when it is read, and by a scrub after a while.
type rotting struct {
	w      *world
	rnd    *rand.Rand          // nil = not in this world
	hit    map[replicaKey]bool // replicas that have had corrupt entries
	missed map[replicaKey]bool // replicas that must be replaced and that their groups may still need; see watchReplaced
	marked map[replicaKey]bool // replicas that have shown that they never run again
}

// drawRotting draws from a sequence of its own, as drawParting does.
func drawRotting(w *world, seed uint64) rotting {
	if rnd := rand.New(rand.NewPCG(seed, 23)); rnd.IntN(4) == 0 {
		return rotting{w: w, rnd: rnd, hit: map[replicaKey]bool{}, missed: map[replicaKey]bool{}, marked: map[replicaKey]bool{}}
	}
	return rotting{w: w}
}

// rot corrupts entries of one group, now and then while faults are on.
func (ro *rotting) rot() {
	w := ro.w
	rnd := ro.rnd
	if rnd == nil || !w.faults.faulty {
		return
	}
	w.loop.after(time.Duration(rnd.Int64N(int64(electionTimeout))), ro.rot)
	r := w.topics.requests[rnd.IntN(len(w.topics.requests))]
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
	if !ro.rotten(g) && rnd.IntN(2) == 0 && !ro.needsEveryOutgoingVoter(g) {
		stopping = s.Voters[rnd.IntN(len(s.Voters))]
	}
	shared := s.FirstIndex + raftcore.Index(rnd.Uint64N(uint64(s.Last-s.FirstIndex+2)))
	if stopping != 0 && rnd.IntN(2) == 0 {
		ro.corruptAllButOne(s, shared, stopping)
		return
	}
	for _, id := range s.Voters {
		if n := w.node(id); n != nil && (id == stopping || rnd.IntN(3) > 0) {
			ro.corrupt(n, s, shared, id == stopping)
		}
	}
}

// needsEveryOutgoingVoter reports whether a replica is still in a joint configuration whose old half
// has fewer than three voters. Losing one of them permanently would lose the quorum.
func (ro *rotting) needsEveryOutgoingVoter(g raftcore.GroupID) bool {
	return slices.ContainsFunc(ro.w.nodes, func(n *node) bool {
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
func (ro *rotting) corruptAllButOne(leader *actors.Status, shared raftcore.Index, replaced raftcore.NodeID) {
	for _, id := range leader.Voters {
		c := corruption{first: shared, last: shared, scrubAfter: 10 * electionTimeout}
		if id == replaced {
			c = corruption{first: shared + 1, last: shared + 1, mayStop: true, unrepairable: true}
		}
		if n := ro.w.node(id); n != nil {
			ro.applyCorruption(n, leader, c)
		}
	}
}

// corrupt corrupts a run of entries on one node. It starts at shared for about half of the
// replicas, so that the same entries are hit more than once. leader is the leader's status.
func (ro *rotting) corrupt(n *node, leader *actors.Status, shared raftcore.Index, mayStop bool) {
	rnd := ro.rnd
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
	ro.applyCorruption(n, leader, corruption{
		first: first, last: first + raftcore.Index(rnd.IntN(8)), mayStop: mayStop, unrepairable: mayStop && rnd.IntN(2) == 0,
		scrubAfter: time.Duration(rnd.Int64N(int64(6 * electionTimeout))),
	})
}

// applyCorruption corrupts those entries of c that keep an intact copy on another voter.
func (ro *rotting) applyCorruption(n *node, leader *actors.Status, c corruption) {
	g := leader.Group
	s, err := store.Inspect(n.mem.Synced(), g)
	if err != nil || !slices.Contains(leader.VoterIDs, s.Replica) {
		return
	}
	live := n.corrupt.liveView() // an unsynced commit may have deleted the entries
	defer live.Close()
	hit := 0
	for i := c.first; i <= c.last; i++ {
		key := entryKey(g, s.Generation, i)
		if (c.mayStop || i <= s.Applied) && n.corrupt.hasIntact(n.mem.Synced(), key) && n.corrupt.hasIntact(live, key) && ro.keepsCopy(n, leader, i) {
			n.corrupt.lost[key] = loss{c.unrepairable}
			hit++
		}
	}
	if hit == 0 {
		return
	}
	key := replicaKey{g, s.Replica}
	if ro.hit[key] = true; c.unrepairable {
		ro.missed[key] = true
	}
	ro.w.fire(rotted, "node %d loses %d entries from %d of group %d, replica %d; unrepairable: %v", n.id, hit, c.first, g, s.Replica, c.unrepairable)
	ro.w.loop.after(c.scrubAfter, func() { n.corrupt.scrub(g) })
}

// keepsCopy reports whether entry i has an intact copy on a voter other than n that the group will
// keep. A change of members may drop any replica before the corruption is found, so an entry is
// corrupted twice only while no such change is possible without a new copy.
func (ro *rotting) keepsCopy(n *node, leader *actors.Status, i raftcore.Index) (kept bool) {
	stable := ro.w.copies.rnd == nil && !leader.Joint && len(leader.Learners) == 0
	for _, other := range ro.w.nodes {
		if other == n {
			continue
		}
		if !stable && slices.ContainsFunc(other.corrupt.lostOf(leader.Group), func(key string) bool { return indexOf(key) == i }) {
			return false
		}
		s, err := store.Inspect(other.mem.Synced(), leader.Group)
		kept = kept || err == nil && slices.Contains(leader.VoterIDs, s.Replica) && other.corrupt.hasIntact(other.mem.Synced(), entryKey(leader.Group, s.Generation, i))
	}
	return kept
}

func (ro *rotting) isCorruptSomewhere(key string) bool {
	return slices.ContainsFunc(ro.w.nodes, func(n *node) bool {
		return len(n.corrupt.lost) > 0 && slices.ContainsFunc(n.corrupt.lostOf(groupOf(key)), func(lost string) bool { return indexOf(lost) == indexOf(key) })
	})
}

// retains reports whether an entry's topic exists and retention has not reached the entry.
func (ro *rotting) retains(key string) bool {
	l := ro.w.records.logs[groupOf(key)]
	records, ok := ro.w.machines.models[groupOf(key)].machine.(actors.Records)
	return ok && l != nil && !l.deleting && indexOf(key) > records.Discarded()
}

// hasOtherCopy reports whether any disk has an intact copy of an entry, apart from key on n.
func (ro *rotting) hasOtherCopy(n *node, key string) (found bool) {
	g := groupOf(key)
	for _, other := range ro.w.nodes {
		v := other.corrupt.liveView()
		err := v.Scan([]byte(entryKey(g, 0, 0)), []byte(entryKey(g+1, 0, 0)), false, func(k, _ []byte) bool {
			at := string(k)
			found = found || isEntryKey(at) && indexOf(at) == indexOf(key) && (other != n || at != key) && other.corrupt.hasIntact(v, at)
			return !found
		})
		if err := errors.Join(err, v.Close()); err != nil {
			ro.w.violate("the store can't be read", "node %d: %v", other.id, err)
		}
	}
	return found
}

// rotten reports whether a group has a replica that is corrupt, or is gone and may still be needed.
func (ro *rotting) rotten(g raftcore.GroupID) bool {
	if ro.rnd == nil {
		return false
	}
	for key := range ro.missed { // whether, not which: the order does not matter
		if key.group == g {
			return true
		}
	}
	return slices.ContainsFunc(ro.w.nodes, func(n *node) bool {
		s := n.status(g)
		return len(n.corrupt.lostOf(g)) > 0 || s != nil && s.Damage != ""
	})
}

// watchReplaced: a group needs a damaged replica until a majority knows, on its disks, that it is no member any more. Nobody syncs
// a commit index by itself: when all lose power before that, they go by the membership that has it.
func (ro *rotting) watchReplaced(s *actors.Status) {
	if !s.Told || ro.w.membership.members[s.Group] != s {
		return
	}
	maps.DeleteFunc(ro.missed, func(key replicaKey, _ bool) bool { // each by itself: the order does not matter
		return key.group == s.Group && !slices.Contains(slices.Concat(s.VoterIDs, s.OutgoingIDs, s.LearnerIDs), key.replica)
	})
}

// rottenAt says that a replica of a group on a node has ever lost something.
func (ro *rotting) rottenAt(n *node, g raftcore.GroupID) bool {
	for key := range ro.hit { // whether, not which: the order does not matter
		if key.group == g && ro.w.membership.lives[key] == n.id {
			return true
		}
	}
	return false
}

// watchMarked: who has shown that it is damaged and has ended, after its mark was durable, never runs again.
func (ro *rotting) watchMarked(n *node, s *actors.Status) {
	key := replicaKey{s.Group, s.Replica}
	if s.Repair == actors.RepairStalled { // the Controller may replace it at any time now
		ro.missed[key] = true
	}
	switch {
	case s.Retired() && !ro.marked[key]:
		ro.marked[key] = true
		ro.wantTombstones(n)
		ro.strikeMarked(n)
	case s.Failure == "" && ro.marked[key]:
		ro.w.violate("a damaged replica runs again", "node %d, group %d, replica %d, %v in term %d", n.id, s.Group, s.Replica, s.Role, s.Term)
	}
}

// wantTombstones: builds that know no marks go by the tombstone beside each.
func (ro *rotting) wantTombstones(n *node) {
	v := n.mem.Synced()
	defer v.Close()
	marks, err := store.Marks(v)
	if err != nil {
		ro.w.violate("marks can't be read", "node %d: %v", n.id, err)
	}
	for _, m := range marks {
		if _, err := store.CurrentGeneration(v, m.Group); !errors.Is(err, store.ErrTombstone) {
			ro.w.violate("a damaged replica could run again", "node %d, group %d, replica %d has no tombstone: %v", n.id, m.Group, m.Replica, err)
		}
	}
}

// strikeMarked has some nodes lose power before another replica takes the place of a damaged one.
func (ro *rotting) strikeMarked(n *node) {
	if !ro.w.faults.faulty || ro.rnd.IntN(2) == 0 {
		return
	}
	life := n.life
	ro.w.loop.after(time.Duration(ro.rnd.Int64N(int64(100*time.Millisecond))), func() {
		if n.alive(life) {
			kept, unsynced := n.crash()
			ro.w.fire(crash, "node %d loses power with a damaged replica, %d of %d unsynced commits stay", n.id, kept, unsynced)
			n.restartLater(electionTimeout)
		}
	})
}

// heedDamage does what the services do when a read has found corruption.
func (ro *rotting) heedDamage(n *node, g raftcore.GroupID, err error) bool {
	if errors.Is(err, store.ErrDamaged) && ro.rottenAt(n, g) {
		n.core.Dispatch(dispatch.Routed{Group: g, Msg: &actors.Damaged{Err: err}})
		return true
	}
	return errors.Is(err, store.ErrTombstone) && ro.rottenAt(n, g)
}

// corruptionLeft describes a replica that has not been repaired or replaced; "" if there is none.
func (ro *rotting) corruptionLeft() string {
	for _, g := range ro.w.groups() {
		for _, n := range ro.w.nodes {
			if s := n.status(g); len(n.corrupt.lostOf(g)) > 0 || s != nil && s.Damage != "" {
				return fmt.Sprintf("node %d has %d corrupt entries of group %d: %+v", n.id, len(n.corrupt.lostOf(g)), g, s)
			}
		}
	}
	return ""
}
