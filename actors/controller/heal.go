package controller

import (
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/leadership"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

// replicaCorruption holds what the controller has learned about a corrupt replica from its node's
// status reports.
type replicaCorruption struct {
	node                                raftcore.NodeID
	firstReportedTick, lastReportedTick int // ticks of the first and the latest report
	corruptFile                         string
	// repairInProgress is true while the node is fetching intact copies of the corrupt data from
	// peers. The replica then does not need to be replaced yet.
	repairInProgress bool
}

// recordCorruptReplicas updates c.corruptReplicas from a node's status report. The report lists the
// replicas that are corrupt but still running.
//
// A node with many corrupt replicas spreads them over several reports. A replica that is missing
// from one report may therefore still be corrupt. The controller drops its entry only after the
// node has had time to list all its corrupt replicas.
func (c *controller) recordCorruptReplicas(from raftcore.NodeID, rep *raftv1.NodeReport) {
	named := map[replicaKey]bool{}
	for _, r := range rep.GetCorrupt() {
		k := replicaKey{raftcore.GroupID(r.GetGroupId()), raftcore.ReplicaID(r.GetReplicaId())}
		known, ok := c.corruptReplicas[k]
		if !ok {
			known.firstReportedTick = c.nowTicks
		}

		c.corruptReplicas[k] = replicaCorruption{
			from, known.firstReportedTick, c.nowTicks, r.GetDamage(), r.GetRepairing(),
		}
		named[k] = true
	}

	round := c.ticksToListAllFailedReplicas(len(rep.GetCorrupt()), int(rep.GetCorruptCount()))
	for k, r := range c.corruptReplicas { // entries are independent: the order does not matter
		if r.node == from && !named[k] && c.nowTicks-r.lastReportedTick >= round {
			delete(c.corruptReplicas, k)
		}
	}
}

// corruptionOf returns the known corruption of a replica, whether the replica is still running or
// has stopped.
func (c *controller) corruptionOf(k replicaKey) (replicaCorruption, bool) {
	if f := c.failedReplicas[k]; f.corruptFile != "" {
		return replicaCorruption{firstReportedTick: f.firstReportedTick, corruptFile: f.corruptFile}, true
	}
	r, ok := c.corruptReplicas[k]
	return r, ok
}

// corruptReplicaPlanner replaces corrupt replicas that cannot be repaired in place, and replicas
// that have room for a snapshot only in place of their data. The replacement is a new replica on
// the same node, so no spare node is needed.
type corruptReplicaPlanner struct{ *sharedPlannerState }

// replaceCorruptReplica replaces at most one replica among members, and reports whether it did. The
// old replica stops voting immediately, so a majority of dependable, caught-up voters must remain.
func (h *corruptReplicaPlanner) replaceCorruptReplica(g metadata.Group, members []metadata.Member) bool {
	report := h.controller.leaderReport(g.ID)
	if report == nil {
		return false
	}

	if _, needed := h.needsReplacement(g.ID, raftcore.ReplicaID(report.GetLeaderId()), report); needed {
		// The leader itself is corrupt and cannot send a snapshot to a new replica, so move the
		// leadership first.
		h.moveLeadershipToHealthyVoter(report, h.healthyVoters(g, members, report))
		return false
	}

	for _, m := range members {
		damage, needed := h.needsReplacement(g.ID, m.ID, report)
		if !needed && h.needsRoomForSnapshot(m.ID, report) && (isRebuild(g, m) || !h.isRebuilding(m.Node)) {
			needed = true
			if node, ok := g.Replaces(); ok && node == m.Node {
				damage.corruptFile = g.Open.Damage
			}
		}

		if !needed || !h.canHostReplacement(m.Node, g.ID) {
			continue
		}

		// Keep the replica while the Raft group may still need its vote:
		//
		//   - The other dependable voters are not a majority.
		//   - The membership has just changed, and a majority may not know that yet.
		if !hasMajority(report.GetConfState(), h.dependableVotersWithout(m.ID, g, members, report)) ||
			g.Moving && hasTargetMembership(report, g.Open) {
			continue
		}

		if !g.Moving {
			copying := []raftcore.NodeID{report.leaderNode, m.Node}
			if h.moveSlots.isAnyNodeBusy(copying, 0) {
				continue
			}
			h.moveSlots.take(copying)
		}

		h.metadataCommands = append(h.metadataCommands, &metav1.Command{Command: &metav1.Command_ReplaceReplica{
			ReplaceReplica: &metav1.ReplaceReplica{
				GroupId:   uint64(g.ID),
				ReplicaId: uint64(m.ID),
				Damage:    damage.corruptFile,
			}}})

		h.controller.space.lastRebuildTick[m.Node] = h.controller.nowTicks
		return true
	}

	return false
}

// needsReplacement reports whether a replica is corrupt and is not being repaired. It returns false
// if the leader's status report is not newer than the first report of the corruption.
func (h *corruptReplicaPlanner) needsReplacement(
	g raftcore.GroupID, r raftcore.ReplicaID, report *groupLeaderReport,
) (replicaCorruption, bool) {
	damage, corrupt := h.controller.corruptionOf(replicaKey{g, r})
	return damage, corrupt && !damage.repairInProgress && report.receivedTick > damage.firstReportedTick
}

// needsRoomForSnapshot reports whether a replica can catch up only if its data is deleted first.
func (h *corruptReplicaPlanner) needsRoomForSnapshot(r raftcore.ReplicaID, report *groupLeaderReport) bool {
	return report.snapshotRefusal(r).GetReplaceable()
}

// rebuildPauseElectionTimeouts is long enough for every refused snapshot to be offered again, and
// for the result to be reported.
const rebuildPauseElectionTimeouts = 6

// isRebuilding reports whether node n is rebuilding a replica in place, or has just finished. Its
// other replicas may then count on free space that the rebuild uses, so none is given up for space.
func (h *corruptReplicaPlanner) isRebuilding(n raftcore.NodeID) bool {
	c := h.controller
	last, found := c.space.lastRebuildTick[n]

	return found && c.nowTicks-last < rebuildPauseElectionTimeouts*c.cfg.ElectionTicks
}

func (h *corruptReplicaPlanner) canHostReplacement(n raftcore.NodeID, g raftcore.GroupID) bool {
	_, member := h.clusterMetadata.Node(n)
	return member && h.controller.isAlive(n) && !h.isDraining(n) && !h.hasPendingReplicaDeletion(n, g)
}

// healthyVoters returns the voters that are caught up, not corrupt, not failed and not being
// replaced. A voter counts only if its node has sent a recent status report.
func (h *corruptReplicaPlanner) healthyVoters(
	g metadata.Group, members []metadata.Member, report *groupLeaderReport,
) []uint64 {
	return slices.DeleteFunc(h.caughtUpVoters(g, members, report), func(id uint64) bool {
		_, corrupt := h.controller.corruptReplicas[replicaKey{g.ID, raftcore.ReplicaID(id)}]
		return corrupt
	})
}

// dependableVotersWithout returns the healthy voters, and those that have only lost a sealed file. Such
// a file holds old entries, which a follower needs neither to run nor to restart. Its entries cannot be
// repaired in place, so two replicas would otherwise wait for each other's replacement forever.
func (h *corruptReplicaPlanner) dependableVotersWithout(
	replaced raftcore.ReplicaID, g metadata.Group, members []metadata.Member, report *groupLeaderReport,
) []uint64 {
	// The leader is the source of the copy, so it must have every entry.
	_, isLeaderCorrupt := h.controller.corruptionOf(replicaKey{g.ID, raftcore.ReplicaID(report.GetLeaderId())})
	return slices.DeleteFunc(h.caughtUpVoters(g, members, report), func(id uint64) bool {
		damage, corrupt := h.controller.corruptReplicas[replicaKey{g.ID, raftcore.ReplicaID(id)}]
		return corrupt && (id == uint64(replaced) || isLeaderCorrupt || damage.repairInProgress ||
			!journal.IsSealedFileName(damage.corruptFile))
	})
}

func (h *corruptReplicaPlanner) caughtUpVoters(
	g metadata.Group, members []metadata.Member, report *groupLeaderReport,
) (voters []uint64) {
	for _, id := range slices.Concat(report.GetConfState().GetVoters(), report.GetConfState().GetVotersOutgoing()) {
		k := replicaKey{g.ID, raftcore.ReplicaID(id)}
		node, _ := g.Node(k.replica)
		_, failed := h.controller.failedReplicas[k]
		replaced := slices.ContainsFunc(members, func(m metadata.Member) bool {
			return m.Node == node && m.ID != k.replica
		})
		lags := slices.Contains(report.GetLagging(), id) || report.snapshotRefusal(k.replica) != nil
		if !failed && !replaced && !lags && h.controller.recentNodeReport(node) != nil {
			voters = append(voters, id)
		}
	}
	return voters
}

// hasMajority reports whether ids are a majority of the voters, in both halves of a joint
// configuration.
func hasMajority(conf *raftv1.ConfState, ids []uint64) bool {
	majority := func(voters []uint64) bool {
		others := slices.DeleteFunc(slices.Clone(voters), func(id uint64) bool { return slices.Contains(ids, id) })
		return 2*len(others) < len(voters)
	}
	return majority(conf.GetVoters()) && (len(conf.GetVotersOutgoing()) == 0 || majority(conf.GetVotersOutgoing()))
}

// transferRetryElectionTimeouts is how many election timeouts the controller waits before it again
// asks a leader with corrupt data to transfer its leadership. A transfer takes up to 1.5 election
// timeouts to fail, and the leader rejects further transfer requests until then.
const transferRetryElectionTimeouts = 2

// moveLeadershipToHealthyVoter asks a leader with corrupt data to transfer its leadership. Each
// request names the next of the healthy voters, because a transfer to one voter may never succeed.
// That happens if the voter still needs an entry that is corrupt on the leader.
func (h *corruptReplicaPlanner) moveLeadershipToHealthyVoter(report *groupLeaderReport, healthy []uint64) {
	last, moved := h.controller.lastLeaderChangeTick[raftcore.GroupID(report.GetGroupId())]
	if len(healthy) > 0 &&
		(!moved || h.controller.nowTicks-last >= transferRetryElectionTimeouts*h.controller.cfg.ElectionTicks) {
		to := raftcore.ReplicaID(healthy[report.transfersDueToCorruption%len(healthy)])
		h.requestLeaderTransfer(report, to, leadership.ReasonCorruption)
		report.transfersDueToCorruption++
	}
}
