package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// livenessChecker finds the reasons why the cluster is not yet idle, converged or quiesced (no
// longer sending heartbeats).
type livenessChecker struct{ sim *simulation }

func (lc *livenessChecker) allNodesRegistered() bool {
	for _, n := range lc.sim.nodes {
		for id := range lc.sim.nodes {
			if _, ok := n.routerCore.Table().Meta.Node(raftcore.NodeID(id + 1)); !ok {
				return false
			}
		}
	}
	return true
}

func (lc *livenessChecker) hasLeaders(r *trackedTopic) bool {
	for _, l := range r.partitions {
		if lc.sim.leaderOf(l.group) == nil {
			return false
		}
	}
	return true
}

func (lc *livenessChecker) hasNoPendingWork() bool { return lc.describePendingWork() == "" }

// describePendingWork describes an unfinished request or a Raft group without a leader. It returns
// "" if there is neither.
func (lc *livenessChecker) describePendingWork() string {
	sim := lc.sim
	for _, p := range slices.Concat(sim.workload.producers, sim.singleBatchProducers.producers) {
		if len(p.unackedBatches) > 0 {
			return fmt.Sprintf("producer %d waits for %d batches in group %d, leader %d",
				p.clientID, len(p.unackedBatches), p.partition.group, p.leader)
		}
	}

	for _, n := range sim.nodes {
		if len(n.pendingRequests) > 0 && n != sim.unavailableNode {
			return fmt.Sprintf("node %d has %d requests that do not end", n.id, len(n.pendingRequests))
		}
	}

	for _, r := range sim.topicAdmin.trackedTopics {
		if r.topicID == 0 {
			return fmt.Sprintf("topic %s is not created", r.createCommand.GetName())
		}
		if r.softDeleted {
			return fmt.Sprintf("topic %d, %s, is not undeleted yet", r.topicID, r.createCommand.GetName())
		}
		if r.deletionRequested && !r.deleted {
			return fmt.Sprintf("topic %d, %s, is not deleted", r.topicID, r.createCommand.GetName())
		}
	}

	for _, g := range sim.activeRaftGroups() {
		if sim.leaderOf(g) == nil {
			return lc.describeLeaderlessGroup(g)
		}
	}
	return ""
}

// describeLeaderlessGroup describes the state of each replica of a Raft group that has no leader.
func (lc *livenessChecker) describeLeaderlessGroup(g raftcore.GroupID) string {
	var all []string
	for _, n := range lc.sim.nodes {
		if s := n.status(g); s != nil {
			all = append(all, fmt.Sprintf("node %d: %v in term %d, log %d-%d, commit %d, voters %v, outgoing %v",
				n.id, s.Role, s.Term, s.FirstIndex, s.Last, s.Commit, s.Voters, s.OutgoingIDs))
		}
	}
	return fmt.Sprintf("group %d has no leader: %s", g, strings.Join(all, "; "))
}

// describeUnconvergedReplica describes a replica that lags behind its leader, or a node that does
// not know a Raft group's current leader. It returns "" if all replicas have converged.
func (lc *livenessChecker) describeUnconvergedReplica() string {
	sim := lc.sim
	for _, g := range sim.activeRaftGroups() {
		l := sim.leaderOf(g)
		if l == nil {
			return lc.describeLeaderlessGroup(g)
		}

		want := l.status(g)
		for _, id := range slices.Concat(want.Voters, want.Learners) {
			if sim.node(id) == nil {
				return fmt.Sprintf("node %d was admitted but has not learned of it", id)
			}

			s := sim.node(id).status(g)
			if s == nil || s.Applied != want.Last || want.Applied != want.Last {
				return fmt.Sprintf("group %d: node %d has applied %v of %d; the leader shows %+v",
					g, id, s, want.Last, want)
			}
			if stored := sim.node(id).storedAppliedIndex(g); stored != want.Last {
				return fmt.Sprintf("group %d: node %d has stored what it applied up to %d of %d",
					g, id, stored, want.Last)
			}
		}

		if stale := lc.describeStaleLeaderHint(g, l, want.Term); stale != "" {
			return stale
		}
	}
	return ""
}

// describeStaleLeaderHint describes a node that does not know the current leader of g, or returns
// "". Nodes without a replica of g count too.
func (lc *livenessChecker) describeStaleLeaderHint(g raftcore.GroupID, l *node, term uint64) string {
	for _, member := range l.routerCore.Table().Meta.Nodes() {
		n := lc.sim.node(raftcore.NodeID(member.GetNodeId()))
		if n == nil || !n.up {
			continue
		}

		if known := n.routerCore.Leader(g); known != (dispatch.Leader{Node: raftcore.NodeID(l.id), Term: term}) {
			return fmt.Sprintf(
				"group %d: node %d takes node %d for its leader in term %d, and node %d leads in term %d",
				g, n.id, known.Node, known.Term, l.id, term)
		}
	}
	return ""
}

// storedAppliedIndex returns the applied index of g in the node's store.
func (n *node) storedAppliedIndex(g raftcore.GroupID) raftcore.Index {
	v, err := n.memStore.View()
	if err != nil {
		return 0
	}
	defer v.Close()

	s, err := store.InspectReplica(v, g)
	if errors.Is(err, store.ErrReplicaDeleted) && n.sim.corruptionInjector.nodeEverHadCorruptReplica(n, g) {
		return 0
	}
	if err != nil {
		n.sim.failf("the store can't be read", "node %d, group %d: %v", n.id, g, err)
	}
	return s.AppliedIndex
}

// describePendingReassignment describes an unfinished move, repair or deletion of a replica. It
// returns "" if there is none.
func (lc *livenessChecker) describePendingReassignment() string {
	sim := lc.sim
	l := sim.leaderOf(raftcore.MetadataGroup)
	if l == nil {
		return "no leader of the metadata group"
	}
	if left := sim.corruptionInjector.describeRemainingCorruption(); left != "" {
		return left
	}

	meta := l.routerCore.Table().Meta
	if n := len(meta.Deleted()); n > 0 {
		return fmt.Sprintf("%d deleted topics wait", n)
	}

	for _, n := range sim.nodes {
		id := raftcore.NodeID(n.id)
		if removals := meta.Removals(id); len(removals) > 0 {
			return fmt.Sprintf("node %d has not confirmed the deletion of %v", n.id, removals)
		}

		for _, g := range n.routerCore.Table().Groups() {
			if g == raftcore.MetadataGroup {
				continue
			}
			p, ok := meta.Group(g)
			if !ok || !slices.ContainsFunc(p.Current, func(m metadata.Member) bool { return m.Node == id }) {
				return fmt.Sprintf("node %d has a replica of group %d still", n.id, g)
			}
		}

		if left := n.describeLeftoverReplicaData(); left != "" {
			return left
		}
	}

	for _, g := range sim.activeRaftGroups()[1:] {
		if t, open := meta.Target(g); open {
			return fmt.Sprintf("group %d is on its way to %v", g, t)
		}
		if hasWrongReplicaCount(meta, g) {
			return fmt.Sprintf("group %d has not the number of replicas that its topic is to have", g)
		}
		if missing := lc.describeMissingReplicas(meta, g); missing != "" {
			return missing
		}
	}

	return ""
}

// describeMissingReplicas describes a problem with the voters of Raft group g: they differ from the
// metadata, or are fewer than the requested replication factor. It returns "" if there is no such
// problem.
func (lc *livenessChecker) describeMissingReplicas(meta *metadata.State, g raftcore.GroupID) string {
	l := lc.sim.leaderOf(g)
	requested := 0
	if l == nil {
		return lc.describeLeaderlessGroup(g)
	}
	if p := lc.sim.recordChecker.partitionByGroup[g]; p != nil {
		requested = p.lowestReplicationFactor
	}

	placed, ok := meta.Group(g)
	if placed.Coordinates() && needsFiveCoordinatorReplicas(meta) {
		requested = 5
	}

	var nodes []raftcore.NodeID
	for _, m := range placed.Current {
		nodes = append(nodes, m.Node)
	}

	slices.Sort(nodes)
	if voters := l.status(g).Voters; !ok || !slices.Equal(nodes, voters) || len(voters) < requested {
		return fmt.Sprintf("group %d has replicas on %v, its metadata lists %v, and %d were requested",
			g, voters, nodes, requested)
	}
	return ""
}

// needsFiveCoordinatorReplicas reports whether a topic survives two node failures, and five nodes can
// be chosen with at most two in any rack. It checks invariant 73 without the product's own rule.
func needsFiveCoordinatorReplicas(meta *metadata.State) bool {
	usableNodes := 0
	nodesByRack := map[string]int{}
	for _, n := range meta.Nodes() {
		if n.GetState() != metav1.NodeState_NODE_STATE_DRAINING && (n.GetRack() == "" || nodesByRack[n.GetRack()] < 2) {
			nodesByRack[n.GetRack()]++
			usableNodes++
		}
	}

	return usableNodes >= 5 &&
		meta.HasTopic(func(t *metav1.Topic) bool { return t.GetReplicas() >= 5 })
}

// hasWrongReplicaCount reports whether a Raft group's replica count differs from its replication
// factor.
func hasWrongReplicaCount(meta *metadata.State, g raftcore.GroupID) bool {
	p, ok := meta.Group(g)
	return ok && p.Copies() != len(p.Current)
}

// describeLeftoverReplicaData describes a deleted replica that still has data on the node's disk.
// It returns "" if there is none.
func (n *node) describeLeftoverReplicaData() (description string) {
	v, err := n.memStore.View()
	if err != nil {
		return err.Error()
	}
	defer v.Close()

	groups, err := store.LoadReplicas(v)
	if err != nil {
		return err.Error()
	}

	for _, g := range groups {
		if !g.IsTombstone {
			continue
		}

		lo := store.StateMachineKeyPrefix(g.Group, 0)
		hi := store.StateMachineKeyPrefix(g.Group+1, 0)

		// Scan all keys of the Raft group. To get their common prefix, drop the last 9 bytes: the
		// key generation (8 bytes) and the key type (1 byte).
		prefix := len(lo) - 9
		err = v.Scan(lo[:prefix], hi[:prefix], false, func(_, _ []byte) bool {
			description = fmt.Sprintf("node %d has data of the deleted replica %d of group %d",
				n.id, g.Replica, g.Group)
			return false
		})
		if err != nil {
			return err.Error()
		}
	}

	return description
}

// reassignTimeout is how long the slowest Raft group may take to move to its target replica set
// once all nodes are up.
const reassignTimeout = 120 * time.Second

// leadersQuiesced reports whether all partition leaders are quiesced (idle and no longer sending
// heartbeats). It ignores followers, because a follower's node may be unavailable.
func (lc *livenessChecker) leadersQuiesced() bool {
	return !slices.ContainsFunc(lc.sim.activeRaftGroups()[1:], func(g raftcore.GroupID) bool {
		l := lc.sim.leaderOf(g)
		return l == nil || !l.status(g).Quiet
	})
}

// describeUnquiescedReplica describes a partition replica that is not quiesced (idle, without
// heartbeats). It returns "" if there is none.
func (lc *livenessChecker) describeUnquiescedReplica() string {
	for _, g := range lc.sim.activeRaftGroups() {
		if g == raftcore.MetadataGroup {
			continue
		}

		l := lc.sim.leaderOf(g)
		if l == nil {
			return lc.describeLeaderlessGroup(g)
		}

		for _, id := range l.status(g).Voters {
			if s := lc.sim.node(id).status(g); s == nil || !s.Quiet {
				return fmt.Sprintf("group %d, led by node %d: node %d shows %+v", g, l.id, id, s)
			}
		}

		// A quiesced (idle) leader no longer updates its status. It must not quiesce while it
		// reports under-replication, because it would then report that forever.
		if s := l.status(g); s.UnderReplicated() {
			return fmt.Sprintf("group %d is quiet, and node %d, which leads it, shows a member as away: %+v",
				g, l.id, s.Progress)
		}
	}
	return ""
}

// awaitIdle waits up to progressTimeout for all pending work to finish, and reports whether it did.
// Time during which a Raft group needs a snapshot transfer before it can commit does not count,
// because the simulation's small snapshot chunks make transfers slow.
func (lc *livenessChecker) awaitIdle() bool {
	sim := lc.sim
	end := sim.eventLoop.now + convergeTimeout
	for left := progressTimeout; left > 0 && sim.eventLoop.now < end && sim.violation == nil; {
		if sim.eventLoop.await(awaitPollInterval, lc.hasNoPendingWork) {
			return true
		}
		if !slices.ContainsFunc(sim.activeRaftGroups(), lc.blockedOnSnapshot) {
			left -= awaitPollInterval
		}
	}
	return false
}

// blockedOnSnapshot reports whether g's leader cannot commit until a follower has received a
// snapshot.
func (lc *livenessChecker) blockedOnSnapshot(g raftcore.GroupID) bool {
	l := lc.sim.leaderOf(g)
	if l == nil {
		return false
	}

	status := l.status(g)
	caughtUp := 0
	needSnapshot := 0
	for _, v := range status.Voters {
		n := lc.sim.node(v)
		if n == nil || n == lc.sim.unavailableNode || n.status(g) == nil {
			continue
		}

		if min(n.status(g).Last, matchIndex(status, v))+1 < status.FirstIndex {
			needSnapshot++
		} else {
			caughtUp++
		}
	}

	quorum := len(status.Voters)/2 + 1
	return caughtUp < quorum && caughtUp+needSnapshot >= quorum
}

// matchIndex returns the leader's Raft match index for node id. It can be lower than that node's
// last log index, if acknowledgements were lost. The leader may then send a snapshot that the node
// does not need.
func matchIndex(status *actors.Status, id raftcore.NodeID) raftcore.Index {
	i := slices.IndexFunc(status.Progress, func(p raftcore.Progress) bool { return p.Node == id })
	if i < 0 {
		return status.Last
	}
	return status.Progress[i].Match
}
