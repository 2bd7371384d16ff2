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
	// awaitingReplacement holds the corrupt replicas that must be replaced, but that their group
	// may still need for a quorum. noteReplacement removes them.
	awaitingReplacement map[replicaKey]bool
	retiredReplicas     map[replicaKey]bool // corrupt replicas that have stopped permanently
}

// newCorruptor enables corruption for a quarter of the seeds.
func newCorruptor(sim *simulation, seed uint64) corruptor {
	if rnd := rand.New(rand.NewPCG(seed, 23)); rnd.IntN(4) == 0 {
		return corruptor{sim: sim, rnd: rnd, everCorrupt: map[replicaKey]bool{}, awaitingReplacement: map[replicaKey]bool{}, retiredReplicas: map[replicaKey]bool{}}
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
	if r.topicID == 0 || r.deleting || r.softDeleted {
		return
	}
	g := r.partitions[rnd.IntN(len(r.partitions))].group
	l := sim.leaderOf(g)
	// Skip a group whose leader jointExitFault is about to remove.
	if g == sim.jointExit.group && sim.jointExit.exitIndex > 0 {
		return
	}
	if l == nil || !l.core.Table().Meta.Version().Has(raftcore.FeatureReplaceCorrupt) || len(l.status(g).Voters) < 3 {
		return
	}
	s := l.status(g)
	stopping := raftcore.NodeID(0) // the only voter that the corruption may stop; 0 if none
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
			cr.corruptRandomRange(n, s, shared, id == stopping)
		}
	}
}

// needsEveryOutgoingVoter reports whether any replica of g is still in a joint configuration with
// fewer than three outgoing voters. Losing one of these voters would lose the quorum.
func (cr *corruptor) needsEveryOutgoingVoter(g raftcore.GroupID) bool {
	return slices.ContainsFunc(cr.sim.nodes, func(n *node) bool {
		s, err := store.InspectReplica(n.memStore.Synced(), g)
		if err != nil {
			return false
		}
		state, err := store.LoadState(n.memStore.Synced(), g, s.Generation)
		outgoing := len(state.ConfState.GetVotersOutgoing())
		return err == nil && outgoing > 0 && outgoing < 3
	})
}

// corruptionSpec describes a run of entries to corrupt on one node.
type corruptionSpec struct {
	first, last    raftcore.Index
	mayStopReplica bool // includes unapplied entries, without which the replica cannot run
	unrepairable   bool
	scrubAfter     time.Duration
}

// corruptAllButOne corrupts the entry at index shared on every voter except the node replaced. That
// node gets unrepairable corruption in the next entry, so its replica must be replaced. The other
// voters find their corruption late, so the replacement usually starts while the replaced replica
// has the only intact copy.
func (cr *corruptor) corruptAllButOne(leader *actors.Status, shared raftcore.Index, replaced raftcore.NodeID) {
	for _, id := range leader.Voters {
		c := corruptionSpec{first: shared, last: shared, scrubAfter: 10 * electionTimeout}
		if id == replaced {
			c = corruptionSpec{first: shared + 1, last: shared + 1, mayStopReplica: true, unrepairable: true}
		}
		if n := cr.sim.node(id); n != nil {
			cr.applyCorruption(n, leader, c)
		}
	}
}

// corruptRandomRange corrupts a few consecutive entries on node n. On about half of the replicas
// the range starts at index shared, so that the same entries are corrupt on several nodes. leader
// is the status of the group's leader.
func (cr *corruptor) corruptRandomRange(n *node, leader *actors.Status, shared raftcore.Index, mayStop bool) {
	rnd := cr.rnd
	s, err := store.InspectReplica(n.memStore.Synced(), leader.Group)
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
		first: first, last: first + raftcore.Index(rnd.IntN(8)), mayStopReplica: mayStop, unrepairable: mayStop && rnd.IntN(2) == 0,
		scrubAfter: time.Duration(rnd.Int64N(int64(6 * electionTimeout))),
	})
}

// applyCorruption corrupts those entries of c that keep an intact copy on another voter.
func (cr *corruptor) applyCorruption(n *node, leader *actors.Status, c corruptionSpec) {
	g := leader.Group
	s, err := store.InspectReplica(n.memStore.Synced(), g)
	if err != nil || !slices.Contains(leader.VoterIDs, s.Replica) {
		return
	}
	live := n.corruptValues.liveView() // an unsynced commit may have deleted the entries
	defer live.Close()
	hit := 0
	for i := c.first; i <= c.last; i++ {
		key := entryKey(g, s.Generation, i)
		if (c.mayStopReplica || i <= s.Applied) && n.corruptValues.hasIntact(n.memStore.Synced(), key) && n.corruptValues.hasIntact(live, key) && cr.keepsCopy(n, leader, i) {
			n.corruptValues.byKey[key] = corruptValue{c.unrepairable}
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
	cr.sim.loop.after(c.scrubAfter, func() { n.corruptValues.scrub(g) })
}

// keepsCopy reports whether entry i has an intact copy on a voter other than n.
//
// A membership change can remove any replica before the corruption is found. If such a change is
// possible, keepsCopy therefore returns false for an entry that is already corrupt on another node.
func (cr *corruptor) keepsCopy(n *node, leader *actors.Status, i raftcore.Index) (kept bool) {
	stable := cr.sim.reassigner.rnd == nil && !leader.Joint && len(leader.Learners) == 0
	for _, other := range cr.sim.nodes {
		if other == n {
			continue
		}
		if !stable && slices.ContainsFunc(other.corruptValues.keysOfGroup(leader.Group), func(key string) bool { return indexOfKey(key) == i }) {
			return false
		}
		s, err := store.InspectReplica(other.memStore.Synced(), leader.Group)
		kept = kept || err == nil && slices.Contains(leader.VoterIDs, s.Replica) && other.corruptValues.hasIntact(other.memStore.Synced(), entryKey(leader.Group, s.Generation, i))
	}
	return kept
}

func (cr *corruptor) isCorruptSomewhere(key string) bool {
	return slices.ContainsFunc(cr.sim.nodes, func(n *node) bool {
		return len(n.corruptValues.byKey) > 0 && slices.ContainsFunc(n.corruptValues.keysOfGroup(groupOfKey(key)), func(lost string) bool { return indexOfKey(lost) == indexOfKey(key) })
	})
}

// isRetained reports whether the log entry under key must still be kept: its topic exists and
// retention has not removed its records.
func (cr *corruptor) isRetained(key string) bool {
	l := cr.sim.recordChecker.logs[groupOfKey(key)]
	records, ok := cr.sim.modelChecker.models[groupOfKey(key)].machine.(actors.RecordStateMachine)
	return ok && l != nil && !l.deleting && indexOfKey(key) > records.Discarded()
}

// hasOtherCopy reports whether any disk has an intact copy of an entry, apart from key on n.
func (cr *corruptor) hasOtherCopy(n *node, key string) (found bool) {
	g := groupOfKey(key)
	for _, other := range cr.sim.nodes {
		v := other.corruptValues.liveView()
		err := v.Scan([]byte(entryKey(g, 0, 0)), []byte(entryKey(g+1, 0, 0)), false, func(k, _ []byte) bool {
			at := string(k)
			found = found || isEntryKey(at) && indexOfKey(at) == indexOfKey(key) && (other != n || at != key) && other.corruptValues.hasIntact(v, at)
			return !found
		})
		if err := errors.Join(err, v.Close()); err != nil {
			cr.sim.failf("the store can't be read", "node %d: %v", other.id, err)
		}
	}
	return found
}

// groupCorrupt reports whether Raft group g has a corrupt replica, including one that has stopped
// and is still awaiting replacement.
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
		return len(n.corruptValues.keysOfGroup(g)) > 0 || s != nil && s.Damage != ""
	})
}

// noteReplacement stops tracking a corrupt replica once a majority has durably stored a membership
// without it. Until then the group may still need the replica: the commit index is not fsynced by
// itself, so the old membership can apply again after all nodes lose power.
func (cr *corruptor) noteReplacement(s *actors.Status) {
	if !s.Told || cr.sim.membership.latestStatus[s.Group] != s {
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
	case s.Retired() && !cr.retiredReplicas[key]:
		cr.retiredReplicas[key] = true
		cr.checkTombstones(n)
		cr.maybeCrashAfterRetire(n)
	case s.Failure == "" && cr.retiredReplicas[key]:
		cr.sim.failf("a damaged replica runs again", "node %d, group %d, replica %d, %v in term %d", n.id, s.Group, s.Replica, s.Role, s.Term)
	}
}

// checkTombstones checks that every corruption mark comes with a tombstone, because older builds
// ignore marks.
func (cr *corruptor) checkTombstones(n *node) {
	v := n.memStore.Synced()
	defer v.Close()
	marks, err := store.LoadCorruptMarks(v)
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
			cr.sim.recordFault(nodeCrashed, "node %d loses power with a damaged replica, %d of %d unsynced commits stay", n.id, kept, unsynced)
			n.restartLater(electionTimeout)
		}
	})
}

// handleReadError reports corruption to the replica, as the services do after a failed read. It
// returns true if injected corruption explains err.
func (cr *corruptor) handleReadError(n *node, g raftcore.GroupID, err error) bool {
	if errors.Is(err, store.ErrDamaged) && cr.everCorruptOn(n, g) {
		n.core.Dispatch(dispatch.Routed{Group: g, Msg: &actors.CorruptionDetected{Err: err}})
		return true
	}
	return errors.Is(err, store.ErrTombstone) && cr.everCorruptOn(n, g)
}

// remainingCorruption describes a replica that has not been repaired or replaced; "" if there is
// none.
func (cr *corruptor) remainingCorruption() string {
	for _, g := range cr.sim.groups() {
		for _, n := range cr.sim.nodes {
			if s := n.status(g); len(n.corruptValues.keysOfGroup(g)) > 0 || s != nil && s.Damage != "" {
				return fmt.Sprintf("node %d has %d corrupt entries of group %d: %+v", n.id, len(n.corruptValues.keysOfGroup(g)), g, s)
			}
		}
	}
	return ""
}
