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

// corruptionInjector corrupts committed log entries on the disks of several replicas of a Raft
// group at the same time. It always leaves one intact copy of each entry, so the group must be able
// to recover all of them. A node detects the corruption when it reads the entry, or later in a
// background scrub.
type corruptionInjector struct {
	sim                 *simulation
	rnd                 *rand.Rand          // nil if disabled
	everCorruptReplicas map[replicaKey]bool // replicas that have had corrupt entries
	// replicasAwaitingReplacement holds the corrupt replicas that must be replaced. Until they are
	// replaced, their Raft group may still need them for a quorum.
	replicasAwaitingReplacement map[replicaKey]bool
	// unrepairableLogs holds the Raft logs that have ever had an unrepairable entry.
	unrepairableLogs       map[nodeLog]bool
	stoppedCorruptReplicas map[replicaKey]bool // corrupt replicas that have stopped permanently
}

// newCorruptionInjector enables corruption for a quarter of the seeds.
func newCorruptionInjector(sim *simulation, seed uint64) corruptionInjector {
	if rnd := rand.New(rand.NewPCG(seed, 23)); rnd.IntN(4) == 0 {
		return corruptionInjector{
			sim:                         sim,
			rnd:                         rnd,
			everCorruptReplicas:         map[replicaKey]bool{},
			replicasAwaitingReplacement: map[replicaKey]bool{},
			unrepairableLogs:            map[nodeLog]bool{},
			stoppedCorruptReplicas:      map[replicaKey]bool{},
		}
	}
	return corruptionInjector{sim: sim}
}

// corruptEntriesLoop corrupts log entries of a random Raft group at random intervals during the
// fault phase.
func (cr *corruptionInjector) corruptEntriesLoop() {
	sim := cr.sim
	rnd := cr.rnd
	if rnd == nil || !sim.faultInjector.enabled {
		return
	}

	sim.eventLoop.scheduleAfter(time.Duration(rnd.Int64N(int64(electionTimeout))), cr.corruptEntriesLoop)
	r := sim.topicAdmin.trackedTopics[rnd.IntN(len(sim.topicAdmin.trackedTopics))]
	if r.topicID == 0 || r.deletionRequested || r.softDeleted {
		return
	}

	g := r.partitions[rnd.IntN(len(r.partitions))].group
	l := sim.leaderOf(g)

	// Skip a Raft group that partialLeaveJointFault is targeting, because that fault will make the
	// leader unavailable.
	if g == sim.partialLeaveJointFault.group && sim.partialLeaveJointFault.jointConfigExitIndex > 0 {
		return
	}
	if l == nil || len(l.status(g).Voters) < 3 {
		return
	}

	// Skip a Raft group with fewer than three replicas before or after its current move. Otherwise
	// completing or canceling the move could leave only the corrupt replica.
	if placed, _ := l.routerCore.Table().Meta.Group(g); len(placed.Current) < 3 || len(placed.DesiredNodes()) < 3 {
		return
	}

	s := l.status(g)
	// unavailableVoter is the only voter that gets corruption severe enough to stop its replica. It
	// is 0 if no voter gets such corruption.
	unavailableVoter := raftcore.NodeID(0)
	if !cr.hasCorruptReplica(g) && rnd.IntN(2) == 0 && !cr.jointConfigCannotLoseVoter(g) {
		unavailableVoter = s.Voters[rnd.IntN(len(s.Voters))]
	}

	sharedIndex := s.FirstStoredIndex + raftcore.Index(rnd.Uint64N(uint64(s.Last-s.FirstStoredIndex+2)))
	if packs := sim.compaction.compactedEntryIndexes(g); len(packs) > 0 && rnd.IntN(2) == 0 {
		// Corrupt a Raft entry that holds compacted records (a pack). Such entries are kept when
		// the Raft log is truncated, so they are usually below the range that sharedIndex was
		// chosen from.
		sharedIndex = packs[rnd.IntN(len(packs))]
	}

	if unavailableVoter != 0 && rnd.IntN(2) == 0 {
		cr.corruptAllButOneVoter(s, sharedIndex, unavailableVoter)
		return
	}

	for _, id := range s.Voters {
		if n := sim.node(id); n != nil && (id == unavailableVoter || rnd.IntN(3) > 0) {
			cr.corruptRandomRange(n, s, sharedIndex, id == unavailableVoter)
		}
	}
}

// jointConfigCannotLoseVoter reports whether any replica of g is in a joint configuration whose old
// half has only one or two voters. That half has no quorum if it loses a single voter.
func (cr *corruptionInjector) jointConfigCannotLoseVoter(g raftcore.GroupID) bool {
	return slices.ContainsFunc(cr.sim.nodes, func(n *node) bool {
		s, err := store.InspectReplica(n.memStore.SyncedView(), g)
		if err != nil {
			return false
		}
		state, err := store.LoadAppliedState(n.memStore.SyncedView(), g, s.KeyGeneration)
		outgoing := len(state.ConfState.GetVotersOutgoing())
		return err == nil && outgoing > 0 && outgoing < 3
	})
}

// corruptionSpec describes a range of log entries to corrupt on one node.
type corruptionSpec struct {
	firstIndex, lastIndex raftcore.Index
	mayStopReplica        bool // also corrupt unapplied entries, which stops the replica
	unrepairable          bool
	scrubDelay            time.Duration
}

// corruptAllButOneVoter tests that a replica is not deleted while it holds the last intact copy of
// an entry. It corrupts two entries:
//   - The entry at sharedIndex, on every voter except replacedNode. These voters detect the
//     corruption late, usually after the replacement below has started.
//   - The next entry, on replacedNode only. This corruption cannot be repaired, so the cluster must
//     replace the replica on replacedNode.
func (cr *corruptionInjector) corruptAllButOneVoter(
	leader *actors.Status, sharedIndex raftcore.Index, replacedNode raftcore.NodeID,
) {
	for _, id := range leader.Voters {
		c := corruptionSpec{firstIndex: sharedIndex, lastIndex: sharedIndex, scrubDelay: 10 * electionTimeout}
		if id == replacedNode {
			c = corruptionSpec{
				firstIndex:     sharedIndex + 1,
				lastIndex:      sharedIndex + 1,
				mayStopReplica: true,
				unrepairable:   true,
			}
		}

		if n := cr.sim.node(id); n != nil {
			cr.applyCorruption(n, leader, c)
		}
	}
}

// corruptRandomRange corrupts a few consecutive log entries on node n. Unless mayStop is set, the
// range starts at sharedIndex half of the time, so that the same entries are corrupt on several
// nodes. mayStop allows corruption that stops the replica. leader is the status of the Raft group's
// leader.
func (cr *corruptionInjector) corruptRandomRange(
	n *node, leader *actors.Status, sharedIndex raftcore.Index, mayStop bool,
) {
	rnd := cr.rnd
	s, err := store.InspectReplica(n.memStore.SyncedView(), leader.Group)
	if err != nil || s.LastIndex == s.TruncatedIndex {
		return
	}

	first := sharedIndex
	if mayStop && rnd.IntN(2) == 0 {
		first = max(s.TruncatedIndex+1, s.AppliedIndex-1)
	} else if mayStop || rnd.IntN(2) == 0 {
		first = s.TruncatedIndex + 1 + raftcore.Index(rnd.Uint64N(uint64(s.LastIndex-s.TruncatedIndex)))
	}

	cr.applyCorruption(n, leader, corruptionSpec{
		firstIndex:     first,
		lastIndex:      first + raftcore.Index(rnd.IntN(8)),
		mayStopReplica: mayStop,
		unrepairable:   mayStop && rnd.IntN(2) == 0,
		scrubDelay:     time.Duration(rnd.Int64N(int64(6 * electionTimeout))),
	})
}

// nodeLog identifies one stored Raft log on a node.
type nodeLog struct {
	node          uint64
	group         raftcore.GroupID
	keyGeneration uint64
}

// applyCorruption corrupts the log entries that c selects on node n. It skips any entry that has no
// intact copy on another voter.
func (cr *corruptionInjector) applyCorruption(n *node, leader *actors.Status, c corruptionSpec) {
	g := leader.Group
	s, err := store.InspectReplica(n.memStore.SyncedView(), g)
	if err != nil || !slices.Contains(leader.VoterIDs, s.Replica) {
		return
	}

	// Corrupt only entries that exist both in the fsynced data and in this view, which includes
	// unsynced writes. An unsynced write may already have deleted an entry.
	live := n.corruptValues.viewIncludingUnsyncedWrites()
	defer live.Close()

	hit := 0
	for i := c.firstIndex; i <= c.lastIndex; i++ {
		key := entryKey(g, s.KeyGeneration, i)
		if (c.mayStopReplica || i <= s.AppliedIndex) && n.corruptValues.hasIntactEntry(n.memStore.SyncedView(), key) &&
			n.corruptValues.hasIntactEntry(live, key) && cr.isIntactOnOtherVoter(n, leader, i) {
			isOnDisk := !c.unrepairable && n.up && n.journaledDisk != nil && n.journaledDisk.corruptIfSealed(key)
			n.corruptValues.byKey[key] = corruptValue{c.unrepairable, isOnDisk}
			hit++
		}
	}

	if hit == 0 {
		return
	}

	key := replicaKey{g, s.Replica}
	cr.everCorruptReplicas[key] = true
	if c.unrepairable {
		cr.replicasAwaitingReplacement[key] = true
		cr.unrepairableLogs[nodeLog{n.id, g, s.KeyGeneration}] = true
	}

	cr.sim.recordFault(entriesCorrupted, "node %d loses %d entries from %d of group %d, replica %d; unrepairable: %v",
		n.id, hit, c.firstIndex, g, s.Replica, c.unrepairable)
	cr.sim.eventLoop.scheduleAfter(c.scrubDelay, func() { n.corruptValues.scrubUntilRepaired(g) })
}

// isIntactOnOtherVoter reports whether log entry i has an intact copy on a voter other than n.
//
// If the Raft group's membership may change, it also requires that no other node has a corrupt
// copy. Otherwise a membership change could remove the only intact copy before the corruption is
// detected.
func (cr *corruptionInjector) isIntactOnOtherVoter(n *node, leader *actors.Status, i raftcore.Index) (kept bool) {
	stable := cr.sim.reassigner.rnd == nil && cr.sim.rebalanceDriver.checker == nil && !leader.Joint &&
		len(leader.Learners) == 0
	for _, other := range cr.sim.nodes {
		if other == n {
			continue
		}

		if !stable &&
			slices.ContainsFunc(other.corruptValues.keysOfGroup(leader.Group), func(key string) bool {
				return indexOfKey(key) == i
			}) {
			return false
		}

		s, err := store.InspectReplica(other.memStore.SyncedView(), leader.Group)
		kept = kept ||
			err == nil && slices.Contains(leader.VoterIDs, s.Replica) &&
				other.corruptValues.hasIntactEntry(other.memStore.SyncedView(),
					entryKey(leader.Group, s.KeyGeneration, i))
	}
	return kept
}

func (cr *corruptionInjector) isEntryCorruptOnAnyNode(key string) bool {
	return slices.ContainsFunc(cr.sim.nodes, func(n *node) bool {
		return len(n.corruptValues.byKey) > 0 &&
			slices.ContainsFunc(n.corruptValues.keysOfGroup(groupOfKey(key)), func(lost string) bool {
				return indexOfKey(lost) == indexOfKey(key)
			})
	})
}

// isEntryRetained reports whether the log entry under key must still be kept: its topic exists and
// neither retention nor compaction has removed its records.
func (cr *corruptionInjector) isEntryRetained(key string) bool {
	l := cr.sim.recordChecker.partitionByGroup[groupOfKey(key)]
	reference := cr.sim.stateMachineChecker.referenceByGroup[groupOfKey(key)]
	records, ok := reference.stateMachine.(actors.RecordStateMachine)
	if !ok || l == nil || l.deletionRequested {
		return false
	}

	// A compacted partition can delete an entry without records, such as a duplicate batch, before
	// the entries that precede it.
	index := indexOfKey(key)
	isNeeded := reference.partitionSummary().Revision == 0 || slices.Contains(reference.recordIndexes, index)
	return isNeeded && index > records.Discarded() ||
		slices.Contains(cr.sim.compaction.compactedEntryIndexes(l.group), index)
}

// isIntactOnOtherDisk reports whether any disk holds an intact copy of a log entry, not counting
// the copy that node n stores under key.
func (cr *corruptionInjector) isIntactOnOtherDisk(n *node, key string) (found bool) {
	g := groupOfKey(key)
	for _, other := range cr.sim.nodes {
		v := other.corruptValues.viewIncludingUnsyncedWrites()
		err := v.Scan([]byte(entryKey(g, 0, 0)), []byte(entryKey(g+1, 0, 0)), false, func(k, _ []byte) bool {
			at := string(k)
			found = found ||
				isEntryKey(at) && indexOfKey(at) == indexOfKey(key) && (other != n || at != key) &&
					other.corruptValues.hasIntactEntry(v, at)
			return !found
		})
		if err := errors.Join(err, v.Close()); err != nil {
			cr.sim.failf("the store can't be read", "node %d: %v", other.id, err)
		}
	}
	return found
}

// hasCorruptReplica reports whether Raft group g has a corrupt replica, including one that has
// stopped and is still awaiting replacement.
func (cr *corruptionInjector) hasCorruptReplica(g raftcore.GroupID) bool {
	if cr.rnd == nil {
		return false
	}

	for key := range cr.replicasAwaitingReplacement { // any match will do: the order does not matter
		if key.group == g {
			return true
		}
	}

	return slices.ContainsFunc(cr.sim.nodes, func(n *node) bool {
		s := n.status(g)
		return len(n.corruptValues.keysOfGroup(g)) > 0 || s != nil && s.Damage != ""
	})
}

// recordReplicaReplaced removes corrupt replicas that have left their Raft group from
// replicasAwaitingReplacement. It does so only once a majority has durably stored the new
// membership. A committed membership change is not enough: the commit index is not fsynced
// immediately, so the old membership can return if all nodes lose power.
func (cr *corruptionInjector) recordReplicaReplaced(s *actors.Status) {
	if !s.Told || cr.sim.membershipChecker.latestStatusByGroup[s.Group] != s {
		return
	}
	// Keys are independent, so the order does not matter.
	maps.DeleteFunc(cr.replicasAwaitingReplacement, func(key replicaKey, _ bool) bool {
		return key.group == s.Group &&
			!slices.Contains(slices.Concat(s.VoterIDs, s.OutgoingIDs, s.LearnerIDs), key.replica)
	})
}

// nodeEverHadCorruptReplica reports whether a replica of g on n has ever had corrupt entries.
func (cr *corruptionInjector) nodeEverHadCorruptReplica(n *node, g raftcore.GroupID) bool {
	for key := range cr.everCorruptReplicas { // any match will do: the order does not matter
		if key.group == g && cr.sim.membershipChecker.nodeByReplica[key] == n.id {
			return true
		}
	}
	return false
}

// checkCorruptReplicaStaysDown checks that a replica never runs again after it has been durably
// marked as corrupt.
func (cr *corruptionInjector) checkCorruptReplicaStaysDown(n *node, s *actors.Status) {
	key := replicaKey{s.Group, s.Replica}
	// Once the repair of a corrupt replica has stalled, the cluster may replace that replica at any
	// time. Count it as awaiting replacement from now on.
	if s.Repair == actors.RepairStalled {
		cr.replicasAwaitingReplacement[key] = true
	}

	switch {
	case s.Retired() && !cr.stoppedCorruptReplicas[key]:
		cr.stoppedCorruptReplicas[key] = true
		cr.checkCorruptReplicasTombstoned(n)
		cr.maybeCrashBeforeReplacement(n)
	case s.Failure == "" && cr.stoppedCorruptReplicas[key]:
		cr.sim.failf("a damaged replica runs again", "node %d, group %d, replica %d, %v in term %d",
			n.id, s.Group, s.Replica, s.Role, s.Term)
	}
}

// checkCorruptReplicasTombstoned checks that every replica that is marked corrupt on disk also has
// a deletion marker (tombstone). Older multiraftd versions ignore the corruption mark. After a
// downgrade, only the tombstone would keep the replica from running.
func (cr *corruptionInjector) checkCorruptReplicasTombstoned(n *node) {
	v := n.memStore.SyncedView()
	defer v.Close()

	marks, err := store.LoadCorruptMarks(v)
	if err != nil {
		cr.sim.failf("marks can't be read", "node %d: %v", n.id, err)
	}

	for _, m := range marks {
		if _, err := store.CurrentKeyGeneration(v, m.Group); !errors.Is(err, store.ErrReplicaDeleted) {
			cr.sim.failf("a damaged replica could run again", "node %d, group %d, replica %d has no tombstone: %v",
				n.id, m.Group, m.Replica, err)
		}
	}
}

// maybeCrashBeforeReplacement sometimes cuts a node's power before its corrupt replica is replaced.
func (cr *corruptionInjector) maybeCrashBeforeReplacement(n *node) {
	if !cr.sim.faultInjector.enabled || cr.rnd.IntN(2) == 0 {
		return
	}

	incarnation := n.incarnation
	cr.sim.eventLoop.scheduleAfter(time.Duration(cr.rnd.Int64N(int64(100*time.Millisecond))), func() {
		if n.stillRunning(incarnation) {
			kept, unsynced := n.crash()
			cr.sim.recordFault(nodeCrashed,
				"node %d loses power with a damaged replica, %d of %d unsynced commits stay", n.id, kept, unsynced)
			n.restartLater(electionTimeout)
		}
	})
}

// handleReadError handles an error from a client's read. If the read found corrupt data, it
// notifies the replica, as the real gRPC services do. It returns true if err was caused by injected
// corruption.
func (cr *corruptionInjector) handleReadError(n *node, g raftcore.GroupID, err error) bool {
	if errors.Is(err, store.ErrDamaged) && cr.nodeEverHadCorruptReplica(n, g) {
		n.routerCore.Dispatch(dispatch.Routed{Group: g, Msg: &actors.CorruptionDetected{Err: err}})
		return true
	}
	return errors.Is(err, store.ErrReplicaDeleted) && cr.nodeEverHadCorruptReplica(n, g)
}

// describeRemainingCorruption describes a corrupt replica that has not been repaired or replaced.
// It returns "" if there is none.
func (cr *corruptionInjector) describeRemainingCorruption() string {
	for _, g := range cr.sim.activeRaftGroups() {
		for _, n := range cr.sim.nodes {
			if s := n.status(g); len(n.corruptValues.keysOfGroup(g)) > 0 || s != nil && s.Damage != "" {
				return fmt.Sprintf("node %d has %d corrupt entries of group %d: %+v",
					n.id, len(n.corruptValues.keysOfGroup(g)), g, s)
			}
		}
	}
	return ""
}
