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

// corruptor corrupts committed log entries on the disks of several replicas of a group at the same
// time, whether their nodes are up, down or lagging. Every entry keeps an intact copy, so the group
// must end up complete. A disk reports corruption on a read, and through a delayed scrub.
type corruptor struct {
	sim         *simulation
	rnd         *rand.Rand          // nil if disabled
	everCorrupt map[replicaKey]bool // replicas that have had corrupt entries
	// Replicas that must be replaced but may still be needed; see noteReplacement.
	awaitingReplacement map[replicaKey]bool
	retired             map[replicaKey]bool // replicas that have reported that they never run again
}

// newCorruptor enables corruption for a quarter of the seeds.
func newCorruptor(sim *simulation, seed uint64) corruptor {
	if rnd := rand.New(rand.NewPCG(seed, 23)); rnd.IntN(4) == 0 {
		return corruptor{sim: sim, rnd: rnd, everCorrupt: map[replicaKey]bool{}, awaitingReplacement: map[replicaKey]bool{}, retired: map[replicaKey]bool{}}
	}
	return corruptor{sim: sim}
}

// corruptLoop corrupts entries of a random group at random intervals during the fault phase.
func (cr *corruptor) corruptLoop() {
	sim := cr.sim
	rnd := cr.rnd
	if rnd == nil || !sim.faults.enabled {
		return
	}
	sim.loop.after(time.Duration(rnd.Int64N(int64(electionTimeout))), cr.corruptLoop)
	r := sim.topics.requests[rnd.IntN(len(sim.topics.requests))]
	if r.topic == 0 || r.deleting || r.softDeleted {
		return
	}
	g := r.partitions[rnd.IntN(len(r.partitions))].group
	l := sim.leaderOf(g)
	// Skip a group whose leader jointExitFault is about to remove.
	if g == sim.jointExit.group && sim.jointExit.index > 0 {
		return
	}
	if l == nil || !l.core.Table().Meta.Version().Has(raftcore.FeatureReplaceCorrupt) || len(l.status(g).Voters) < 3 {
		return
	}
	s := l.status(g)
	stopping := raftcore.NodeID(0) // the one voter whose corruption may take it out of the group
	if !cr.groupCorrupt(g) && rnd.IntN(2) == 0 && !cr.needsEveryOutgoingVoter(g) {
		stopping = s.Voters[rnd.IntN(len(s.Voters))]
	}
	shared := s.FirstIndex + raftcore.Index(rnd.Uint64N(uint64(s.Last-s.FirstIndex+2)))
	if stopping != 0 && rnd.IntN(2) == 0 {
		cr.corruptAllButOne(s, shared, stopping)
		return
	}
	for _, id := range s.Voters {
		if n := sim.node(id); n != nil && (id == stopping || rnd.IntN(3) > 0) {
			cr.corrupt(n, s, shared, id == stopping)
		}
	}
}

// needsEveryOutgoingVoter reports whether a replica is still in a joint configuration whose old
// half has fewer than three voters. Losing one of them permanently would lose the quorum.
func (cr *corruptor) needsEveryOutgoingVoter(g raftcore.GroupID) bool {
	return slices.ContainsFunc(cr.sim.nodes, func(n *node) bool {
		s, err := store.Inspect(n.mem.Synced(), g)
		if err != nil {
			return false
		}
		state, err := store.LoadState(n.mem.Synced(), g, s.Generation)
		outgoing := len(state.ConfState.GetVotersOutgoing())
		return err == nil && outgoing > 0 && outgoing < 3
	})
}

// corruptionSpec describes a run of entries to corrupt on one node.
type corruptionSpec struct {
	first, last  raftcore.Index
	mayStop      bool // includes unapplied entries, without which the replica cannot run
	unrepairable bool
	scrubAfter   time.Duration
}

// corruptAllButOne leaves the only intact copy of entry shared on a replica that must be replaced
// because of another entry. The other replicas find their corruption late, so the replacement
// usually starts first and depends on the data of the replaced replica.
func (cr *corruptor) corruptAllButOne(leader *actors.Status, shared raftcore.Index, replaced raftcore.NodeID) {
	for _, id := range leader.Voters {
		c := corruptionSpec{first: shared, last: shared, scrubAfter: 10 * electionTimeout}
		if id == replaced {
			c = corruptionSpec{first: shared + 1, last: shared + 1, mayStop: true, unrepairable: true}
		}
		if n := cr.sim.node(id); n != nil {
			cr.applyCorruption(n, leader, c)
		}
	}
}

// corrupt corrupts a run of entries on one node. It starts at shared for about half of the
// replicas, so that the same entries are hit more than once. leader is the leader's status.
func (cr *corruptor) corrupt(n *node, leader *actors.Status, shared raftcore.Index, mayStop bool) {
	rnd := cr.rnd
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
	cr.applyCorruption(n, leader, corruptionSpec{
		first: first, last: first + raftcore.Index(rnd.IntN(8)), mayStop: mayStop, unrepairable: mayStop && rnd.IntN(2) == 0,
		scrubAfter: time.Duration(rnd.Int64N(int64(6 * electionTimeout))),
	})
}

// applyCorruption corrupts those entries of c that keep an intact copy on another voter.
func (cr *corruptor) applyCorruption(n *node, leader *actors.Status, c corruptionSpec) {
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
		if (c.mayStop || i <= s.Applied) && n.corrupt.hasIntact(n.mem.Synced(), key) && n.corrupt.hasIntact(live, key) && cr.keepsCopy(n, leader, i) {
			n.corrupt.byKey[key] = corruptValue{c.unrepairable}
			hit++
		}
	}
	if hit == 0 {
		return
	}
	key := replicaKey{g, s.Replica}
	if cr.everCorrupt[key] = true; c.unrepairable {
		cr.awaitingReplacement[key] = true
	}
	cr.sim.recordFault(entriesCorrupted, "node %d loses %d entries from %d of group %d, replica %d; unrepairable: %v", n.id, hit, c.first, g, s.Replica, c.unrepairable)
	cr.sim.loop.after(c.scrubAfter, func() { n.corrupt.scrub(g) })
}

// keepsCopy reports whether entry i has an intact copy on a voter other than n that the group will
// keep. A membership change may drop any replica before the corruption is found, so an entry is
// corrupted twice only while no such change is possible without a new replica.
func (cr *corruptor) keepsCopy(n *node, leader *actors.Status, i raftcore.Index) (kept bool) {
	stable := cr.sim.reassigner.rnd == nil && !leader.Joint && len(leader.Learners) == 0
	for _, other := range cr.sim.nodes {
		if other == n {
			continue
		}
		if !stable && slices.ContainsFunc(other.corrupt.keysOfGroup(leader.Group), func(key string) bool { return indexOf(key) == i }) {
			return false
		}
		s, err := store.Inspect(other.mem.Synced(), leader.Group)
		kept = kept || err == nil && slices.Contains(leader.VoterIDs, s.Replica) && other.corrupt.hasIntact(other.mem.Synced(), entryKey(leader.Group, s.Generation, i))
	}
	return kept
}

func (cr *corruptor) isCorruptSomewhere(key string) bool {
	return slices.ContainsFunc(cr.sim.nodes, func(n *node) bool {
		return len(n.corrupt.byKey) > 0 && slices.ContainsFunc(n.corrupt.keysOfGroup(groupOf(key)), func(lost string) bool { return indexOf(lost) == indexOf(key) })
	})
}

// retains reports whether an entry's topic exists and retention has not reached the entry.
func (cr *corruptor) retains(key string) bool {
	l := cr.sim.records.logs[groupOf(key)]
	records, ok := cr.sim.machines.models[groupOf(key)].machine.(actors.Records)
	return ok && l != nil && !l.deleting && indexOf(key) > records.Discarded()
}

// hasOtherCopy reports whether any disk has an intact copy of an entry, apart from key on n.
func (cr *corruptor) hasOtherCopy(n *node, key string) (found bool) {
	g := groupOf(key)
	for _, other := range cr.sim.nodes {
		v := other.corrupt.liveView()
		err := v.Scan([]byte(entryKey(g, 0, 0)), []byte(entryKey(g+1, 0, 0)), false, func(k, _ []byte) bool {
			at := string(k)
			found = found || isEntryKey(at) && indexOf(at) == indexOf(key) && (other != n || at != key) && other.corrupt.hasIntact(v, at)
			return !found
		})
		if err := errors.Join(err, v.Close()); err != nil {
			cr.sim.failf("the store can't be read", "node %d: %v", other.id, err)
		}
	}
	return found
}

// groupCorrupt reports whether a group has a replica that is corrupt, or is gone and may still be
// needed.
func (cr *corruptor) groupCorrupt(g raftcore.GroupID) bool {
	if cr.rnd == nil {
		return false
	}
	for key := range cr.awaitingReplacement { // any match will do: the order does not matter
		if key.group == g {
			return true
		}
	}
	return slices.ContainsFunc(cr.sim.nodes, func(n *node) bool {
		s := n.status(g)
		return len(n.corrupt.keysOfGroup(g)) > 0 || s != nil && s.Damage != ""
	})
}

// noteReplacement stops tracking a corrupt replica once a majority durably knows that it is no
// longer a member. Until then the group may need it: a commit index is not synced on its own, so
// after a total power loss the old membership applies again.
func (cr *corruptor) noteReplacement(s *actors.Status) {
	if !s.Told || cr.sim.membership.latest[s.Group] != s {
		return
	}
	// Keys are independent, so the order does not matter.
	maps.DeleteFunc(cr.awaitingReplacement, func(key replicaKey, _ bool) bool {
		return key.group == s.Group && !slices.Contains(slices.Concat(s.VoterIDs, s.OutgoingIDs, s.LearnerIDs), key.replica)
	})
}

// everCorruptOn reports whether a replica of g on n has ever had corrupt entries.
func (cr *corruptor) everCorruptOn(n *node, g raftcore.GroupID) bool {
	for key := range cr.everCorrupt { // any match will do: the order does not matter
		if key.group == g && cr.sim.membership.nodeOf[key] == n.id {
			return true
		}
	}
	return false
}

// checkRetired checks that a replica never runs again after it has been durably marked as corrupt.
func (cr *corruptor) checkRetired(n *node, s *actors.Status) {
	key := replicaKey{s.Group, s.Replica}
	if s.Repair == actors.RepairStalled { // the controller may now replace it at any time
		cr.awaitingReplacement[key] = true
	}
	switch {
	case s.Retired() && !cr.retired[key]:
		cr.retired[key] = true
		cr.checkTombstones(n)
		cr.maybeCrashAfterRetire(n)
	case s.Failure == "" && cr.retired[key]:
		cr.sim.failf("a damaged replica runs again", "node %d, group %d, replica %d, %v in term %d", n.id, s.Group, s.Replica, s.Role, s.Term)
	}
}

// checkTombstones checks that every corruption mark comes with a tombstone, because older builds
// ignore marks.
func (cr *corruptor) checkTombstones(n *node) {
	v := n.mem.Synced()
	defer v.Close()
	marks, err := store.Marks(v)
	if err != nil {
		cr.sim.failf("marks can't be read", "node %d: %v", n.id, err)
	}
	for _, m := range marks {
		if _, err := store.CurrentGeneration(v, m.Group); !errors.Is(err, store.ErrTombstone) {
			cr.sim.failf("a damaged replica could run again", "node %d, group %d, replica %d has no tombstone: %v", n.id, m.Group, m.Replica, err)
		}
	}
}

// maybeCrashAfterRetire sometimes cuts a node's power before its corrupt replica is replaced.
func (cr *corruptor) maybeCrashAfterRetire(n *node) {
	if !cr.sim.faults.enabled || cr.rnd.IntN(2) == 0 {
		return
	}
	incarnation := n.incarnation
	cr.sim.loop.after(time.Duration(cr.rnd.Int64N(int64(100*time.Millisecond))), func() {
		if n.alive(incarnation) {
			kept, unsynced := n.crash()
			cr.sim.recordFault(crash, "node %d loses power with a damaged replica, %d of %d unsynced commits stay", n.id, kept, unsynced)
			n.restartLater(electionTimeout)
		}
	})
}

// handleReadError reports corruption to the replica, as the services do after a failed read. It
// returns true if injected corruption explains err.
func (cr *corruptor) handleReadError(n *node, g raftcore.GroupID, err error) bool {
	if errors.Is(err, store.ErrDamaged) && cr.everCorruptOn(n, g) {
		n.core.Dispatch(dispatch.Routed{Group: g, Msg: &actors.Damaged{Err: err}})
		return true
	}
	return errors.Is(err, store.ErrTombstone) && cr.everCorruptOn(n, g)
}

// corruptionLeft describes a replica that has not been repaired or replaced; "" if there is none.
func (cr *corruptor) corruptionLeft() string {
	for _, g := range cr.sim.groups() {
		for _, n := range cr.sim.nodes {
			if s := n.status(g); len(n.corrupt.keysOfGroup(g)) > 0 || s != nil && s.Damage != "" {
				return fmt.Sprintf("node %d has %d corrupt entries of group %d: %+v", n.id, len(n.corrupt.keysOfGroup(g)), g, s)
			}
		}
	}
	return ""
}
