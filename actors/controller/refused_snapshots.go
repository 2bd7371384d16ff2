package controller

import (
	"fmt"
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/internal/healthkind"
	"github.com/multiraftd/multiraftd/internal/units"
	"github.com/multiraftd/multiraftd/internal/usertext"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// snapshotRefusal returns nil unless the member has no disk space for the snapshot that it needs.
func (r *groupLeaderReport) snapshotRefusal(id raftcore.ReplicaID) *raftv1.SnapshotRefusal {
	for _, refusal := range r.GetSnapshotRefusals() {
		if refusal.GetReplicaId() == uint64(id) {
			return refusal
		}
	}
	return nil
}

// reportRefusedSnapshots adds a health finding for each member that has no room for its snapshot.
func (l *leaderPlanner) reportRefusedSnapshots(report *groupLeaderReport) {
	id := raftcore.GroupID(report.GetGroupId())
	for _, refusal := range report.GetSnapshotRefusals() {
		g, _ := l.clusterMetadata.Group(id)
		name, node, known := describeMember(id, g, refusal.GetReplicaId())
		if !known {
			continue
		}

		missing := units.FormatSizeRoundedUp(refusal.GetMissingBytes())
		l.addHealthFinding(actors.Finding{
			Kind:  healthkind.SnapshotLacksSpace,
			Node:  node,
			Group: id,
			What:  fmt.Sprintf("the replica of %s on node %d has no disk space for a snapshot", name, node),
			Why: fmt.Sprintf("the replica can catch up only from a snapshot of %s, which needs %s more free space",
				units.FormatSizeRoundedUp(refusal.GetSnapshotBytes()), missing),
			Try: fmt.Sprintf("enlarge the disk of node %d by more than %s, or free that much on it. Alternatively, %s",
				node, missing, l.refusedSnapshotAdvice(g, node, report, refusal)),
			FullNode: node,
		})
	}
}

// refusedSnapshotAdvice returns a remedy that needs no larger disk. g is the zero value for the
// metadata Raft group.
func (s *sharedPlannerState) refusedSnapshotAdvice(
	g metadata.Group, full raftcore.NodeID, report *groupLeaderReport, refusal *raftv1.SnapshotRefusal,
) string {
	const deleteTopic = "delete a topic that has a replica on the node: mrctl topic delete TOPIC --now"

	healthy := (&corruptReplicaPlanner{s}).healthyVoters(g, g.Open.Voters, report)
	switch {
	case g.Topic == nil || g.Coordinates():
		return deleteTopic
	case !hasMajority(report.GetConfState(), healthy):
		for _, m := range g.Current {
			if !s.isRemoved(m.Node) && !s.controller.isAlive(m.Node) {
				return fmt.Sprintf("start node %d, because replicas cannot move without a quorum, or %s",
					m.Node, deleteTopic)
			}
		}
		return deleteTopic
	case g.Moving && !g.RebuildsInPlace(), slices.ContainsFunc(g.DesiredNodes(), s.isRemoved):
		// Another move would be rejected. The controller itself cancels a move if that is harmless.
		return deleteTopic
	}

	spare := s.candidateNodes(g, func(n raftcore.NodeID) bool {
		return !slices.Contains(g.DesiredNodes(), n) && s.controller.shortfall(g, n) == 0
	})

	var nodes []string
	for _, n := range withoutNode(g.DesiredNodes(), full) {
		nodes = append(nodes, fmt.Sprint(n))
	}

	action := "keep one replica fewer: "
	suffix := " --fewer-copies"
	if len(spare) > 0 {
		inSameRack := slices.IndexFunc(spare, func(n raftcore.NodeID) bool { return s.rackOf(n) == s.rackOf(full) })
		action = "move the replica: "
		suffix = fmt.Sprintf(",%d", spare[max(0, inSameRack)])
	}

	command := "mrctl partition move %s %s --to " + strings.Join(nodes, ",") + suffix
	return action + usertext.Command(command, g.Topic.GetName(), g.Partition)
}

// describeMember returns the name of a Raft group for a finding, and the node of one of its replicas.
func describeMember(id raftcore.GroupID, g metadata.Group, replica uint64) (name string, n raftcore.NodeID, ok bool) {
	if id == raftcore.MetadataGroup {
		return "the metadata Raft group", raftcore.NodeID(replica), true
	}

	n, ok = g.Node(raftcore.ReplicaID(replica))
	return fmt.Sprintf("Raft group %d (topic %s, partition %d)", id, g.Topic.GetName(), g.Partition), n, ok
}
