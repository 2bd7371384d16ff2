package main

import (
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
)

// groupTermKey identifies one term of a Raft group. The replica field is set only in the keys of
// raftChecker.voteByTermAndVoter, where it identifies the voter.
type groupTermKey struct {
	group   raftcore.GroupID
	term    uint64
	replica raftcore.ReplicaID
}

type leaderInfo struct {
	node        uint64
	incarnation int
	// When the leader was elected; left zero where only node and incarnation are compared.
	electedAt time.Duration
}

// groupIndexKey identifies a log index of a Raft group.
type groupIndexKey struct {
	group raftcore.GroupID
	index raftcore.Index
}

// raftChecker checks Raft's safety properties each time a replica publishes its actors.Status. It
// also passes that Status on to the other checkers.
type raftChecker struct {
	sim                *simulation
	leaderByTerm       map[groupTermKey]leaderInfo
	voteByTermAndVoter map[groupTermKey]raftcore.ReplicaID
	// referenceStatusByIndex holds the first status that any replica published at each applied
	// index of each Raft group.
	referenceStatusByIndex map[groupIndexKey]*actors.Status
	logTruncationCount     uint64 // number of times that a log's first index advanced
}

func newRaftChecker(sim *simulation) raftChecker {
	return raftChecker{
		sim:                    sim,
		leaderByTerm:           map[groupTermKey]leaderInfo{},
		voteByTermAndVoter:     map[groupTermKey]raftcore.ReplicaID{},
		referenceStatusByIndex: map[groupIndexKey]*actors.Status{},
	}
}

// checkReplicasOnNode checks the statuses of a node's replicas. It is called whenever one of the
// node's actors has run.
func (rc *raftChecker) checkReplicasOnNode(n *node) {
	sim := rc.sim
	if !n.up || n.routerCore == nil {
		return
	}

	t := n.routerCore.Table()
	for _, g := range t.Groups() {
		h, _ := t.Replica(g)
		s := h.Status.Load()
		if last := n.lastStatus[g]; s != nil && s != last {
			// Each running replica publishes its status through its own PublishedStatus. A different PublishedStatus
			// means that the replica was restarted because its topic was undeleted. Ignore the
			// status from before that restart.
			if n.statusSourceByRaftGroup[g] != h.Status {
				last = nil
			}

			n.lastStatus[g] = s
			n.statusSourceByRaftGroup[g] = h.Status
			rc.checkReplicaStatus(n, last, s)
		}
	}

	sim.membershipChecker.checkDeletedReplicas(n, t.Deleted)
	sim.topicAdmin.checkTopicsInMetadata(n)
	sim.joinAndDrainDriver.checkReplicaPlacement(n)
	sim.rebalanceDriver.observeTick(n)
	sim.aclChecker.checkNodeACLs(n)
	sim.compaction.maybeRaceWithCompaction(n)
}

func (rc *raftChecker) checkReplicaStatus(n *node, last, s *actors.Status) {
	sim := rc.sim
	sim.corruptionInjector.checkCorruptReplicaStaysDown(n, s)
	sim.tiering.checkReplicaIsIntact(s)
	if s.Failure != "" {
		if !n.hadIOError && !sim.corruptionInjector.everCorruptReplicas[replicaKey{s.Group, s.Replica}] {
			sim.failf("a replica fails", "node %d, group %d: %s", n.id, s.Group, s.Failure)
		}
		return
	}

	if last != nil && last.Replica != s.Replica {
		last = nil // a new replica has replaced a deleted one
	}

	sim.membershipChecker.recordMembership(s)
	sim.corruptionInjector.recordReplicaReplaced(s)
	sim.membershipChecker.checkReplicaIDNotReused(n, s)
	if last != nil {
		switch {
		case s.Term < last.Term:
			sim.failf("the term falls", "node %d, group %d: %d after %d", n.id, s.Group, s.Term, last.Term)
		case s.Commit < last.Commit:
			sim.failf("the commit index falls", "node %d, group %d: %d after %d", n.id, s.Group, s.Commit, last.Commit)
		case s.HighWatermark < last.HighWatermark:
			sim.failf("the watermark falls", "node %d, group %d: %d after %d",
				n.id, s.Group, s.HighWatermark, last.HighWatermark)
		case s.LastStable < last.LastStable:
			sim.failf("the last stable offset falls", "node %d, group %d: %d after %d",
				n.id, s.Group, s.LastStable, last.LastStable)
		case s.LogStart < last.LogStart:
			sim.failf("the log start falls", "node %d, group %d: %d after %d", n.id, s.Group, s.LogStart, last.LogStart)
		}
	}

	if s.Applied > s.Commit {
		sim.failf("applied before committed", "node %d, group %d: applied %d, commit %d",
			n.id, s.Group, s.Applied, s.Commit)
	}
	if last == nil {
		rc.checkStatusAfterRestart(n, s)
	}

	rc.checkLogMatching(n, s)
	sim.stateMachineChecker.advanceReferenceMachine(n, s)
	sim.recordChecker.checkRetention(s)
	sim.transactions.checkReplicaOffsets(s)
	if last != nil && s.FirstIndex != last.FirstIndex {
		rc.logTruncationCount++
		sim.recordChecker.checkLogAfterTruncation(n, s.Group)
	}

	rc.checkStepDown(n, last, s)
	sim.partialLeaveJointFault.onReplicaStatusChange(n, last, s)
	if s.Role == raftcore.Candidate && (last == nil || last.Role != s.Role) {
		sim.faultInjector.maybeStallCandidateDisk(n)
	}
	if s.Role == raftcore.Leader && (last == nil || last.Role != raftcore.Leader || last.Term != s.Term) {
		rc.onElected(n, s)
	}
}

// checkLogMatching checks that all replicas agree at each applied index. The first actors.Status
// that any replica publishes at an applied index is the reference. The fields of s that depend only
// on the log must equal those of the reference.
func (rc *raftChecker) checkLogMatching(n *node, s *actors.Status) {
	if s.LogStart > s.HighWatermark {
		rc.sim.failf("a truncation past the end", "node %d, group %d: log start %d, watermark %d",
			n.id, s.Group, s.LogStart, s.HighWatermark)
	}

	at := groupIndexKey{s.Group, s.Applied}
	known, ok := rc.referenceStatusByIndex[at]
	if !ok {
		rc.referenceStatusByIndex[at] = s
		return
	}
	if field, a, b := diffStatus(known, s); field != "" {
		rc.sim.failf("logs differ", "group %d: having applied %d, nodes %d and %d differ in %s: %v and %v",
			s.Group, s.Applied, known.Node, n.id, field, a, b)
	}
}

// diffStatus compares those fields of two replica statuses that depend only on the applied log. It
// returns the name and the values of the first field that differs.
func diffStatus(a, b *actors.Status) (field string, inA, inB any) {
	switch {
	case a.Hash != b.Hash || a.AppliedTerm != b.AppliedTerm:
		return "the entries", a.Hash, b.Hash
	case a.LogStart != b.LogStart:
		return "the log start", a.LogStart, b.LogStart
	case a.HighWatermark != b.HighWatermark:
		return "the watermark", a.HighWatermark, b.HighWatermark
	case a.Bytes != b.Bytes:
		return "the bytes that are stored", a.Bytes, b.Bytes
	case a.Version != b.Version:
		return "the version by which they go", a.Version, b.Version
	case a.MachineHash != b.MachineHash:
		return "what their machines have stored", a.MachineHash, b.MachineHash
	case a.FollowedTarget != b.FollowedTarget:
		return "the target that was followed", a.FollowedTarget, b.FollowedTarget
	case !slices.Equal(a.VoterIDs, b.VoterIDs) || !slices.Equal(a.Voters, b.Voters):
		return "the voters", a.VoterIDs, b.VoterIDs
	case !slices.Equal(a.OutgoingIDs, b.OutgoingIDs):
		return "the voters until the change ends", a.OutgoingIDs, b.OutgoingIDs
	case !slices.Equal(a.LearnerIDs, b.LearnerIDs) || !slices.Equal(a.Learners, b.Learners):
		return "the learners", a.LearnerIDs, b.LearnerIDs
	}
	return "", nil, nil
}

func (rc *raftChecker) onElected(n *node, s *actors.Status) {
	sim := rc.sim
	at := groupTermKey{group: s.Group, term: s.Term}
	if known, ok := rc.leaderByTerm[at]; ok && (known.node != n.id || known.incarnation != n.incarnation) {
		sim.failf("two leaders in one term", "group %d, term %d: nodes %d and %d", s.Group, s.Term, known.node, n.id)
		return
	}

	rc.leaderByTerm[at] = leaderInfo{n.id, n.incarnation, sim.eventLoop.now}
	sim.addToTraceHash(n.id, uint64(s.Group), s.Term)
	sim.logf("node %d leads group %d in term %d, from index %d", n.id, s.Group, s.Term, s.Last)
	sim.leaderFaultInjector.maybeReconnectStaleLeader(n, s.Group)

	if len(s.Voters) == 1 {
		// Test reads during the window in which a sole voter is already leader, but its first entry
		// is not on disk yet. Send them immediately, so that one may arrive in time.
		sim.workload.scheduleEndOffsetReads(n, s.Group, clientDelayMax, 3)
	}
	sim.faultInjector.maybeCrashNewLeader(n, s)
}

// faultFreeDurationMin is how long a node, a disk or the network must be free of faults to
// count as healthy.
const faultFreeDurationMin = 3 * electionTimeout

// checkStepDown checks that CheckQuorum does not make a leader step down while a healthy majority
// follows it. This must hold even if the leader's own process was paused. The overload scenario is
// exempt, because its nodes are too busy to process all messages in time.
func (rc *raftChecker) checkStepDown(n *node, last, s *actors.Status) {
	sim := rc.sim
	if last == nil || last.Role != raftcore.Leader || s.Role == raftcore.Leader || s.Term != last.Term ||
		sim.network.lossy || sim.eventLoop.now-sim.network.lastReconnectAt < faultFreeDurationMin ||
		!n.disk.healthy() || sim.processingCosts != nil {
		return
	}

	if sim.network.hasBlockedLinks() {
		return
	}

	since := rc.leaderByTerm[groupTermKey{group: s.Group, term: s.Term}].electedAt
	if since >= n.healthySince && sim.eventLoop.now-n.healthySince < electionTimeout {
		// This step-down is allowed. The leader was elected right after its process resumed from a
		// pause. It then processed all the ticks that it had missed, which can trigger CheckQuorum
		// early.
		return
	}

	if !slices.Contains(s.VoterIDs, s.Replica) {
		return // the leader was removed from the Raft group
	}

	following := rc.leaderAndHealthyFollowers(n, s)
	if isMajority(following, s.VoterIDs) && (!s.Joint || isMajority(following, s.OutgoingIDs)) {
		sim.failf("a healthy leader gives up",
			"node %d, group %d, term %d: replicas %v follow it, of voters %v and, until the change ends, %v",
			n.id, s.Group, s.Term, following, s.VoterIDs, s.OutgoingIDs)
	}
}

// leaderAndHealthyFollowers returns the leader's own replica and the replicas on healthy nodes that
// follow it. It returns replica IDs, because node IDs would be ambiguous: a corrupt voter may have
// been replaced by a learner on the same node.
func (rc *raftChecker) leaderAndHealthyFollowers(n *node, s *actors.Status) []raftcore.ReplicaID {
	all := []raftcore.ReplicaID{s.Replica}
	for _, m := range rc.sim.nodes {
		if m == n || !m.healthy() {
			continue
		}
		if f := m.status(s.Group); f != nil && f.Term == s.Term && f.Leader == raftcore.NodeID(n.id) {
			all = append(all, f.Replica)
		}
	}
	return all
}

// isMajority reports whether replicas includes a majority of voters.
func isMajority(replicas, voters []raftcore.ReplicaID) bool {
	count := 0
	for _, id := range voters {
		if slices.Contains(replicas, id) {
			count++
		}
	}
	return count > len(voters)/2
}

// healthy reports whether the node and its disk have been free of faults for
// faultFreeDurationMin.
func (n *node) healthy() bool {
	return n.up && !n.paused && !n.hadIOError && n.disk.healthy() &&
		n.sim.eventLoop.now-n.healthySince >= faultFreeDurationMin
}

// checkStatusAfterRestart checks the first status that a replica publishes after its node has
// started. The status must not be older than the state that was on the node's disk.
func (rc *raftChecker) checkStatusAfterRestart(n *node, s *actors.Status) {
	n.durabilityChecker.highestHostedReplicaID[s.Group] = max(n.durabilityChecker.highestHostedReplicaID[s.Group],
		s.Replica)
	disk, ok := n.durabilityChecker.replicasOnDiskAtStart[s.Group]
	if !ok || disk.Replica != s.Replica {
		return // the replica was created after the node started
	}

	if s.Term < disk.Term || s.Commit < max(disk.CommitIndex, disk.AppliedIndex) || s.Applied < disk.AppliedIndex ||
		s.Last < disk.AppliedIndex || s.FirstIndex <= disk.TruncatedIndex {
		rc.sim.failf("a replica begins before its end",
			"node %d, group %d: it shows term %d, log %d-%d, commit %d, applied %d; its disk had %+v",
			n.id, s.Group, s.Term, s.FirstIndex, s.Last, s.Commit, s.Applied, disk)
	}
}
