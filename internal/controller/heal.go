package controller

import (
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// corruption is what the Controller knows about a replica with corrupt data.
type corruption struct {
	node                raftcore.NodeID
	since, lastReported int // ticks of the first and the latest report
	file                string
	repairing           bool // an in-place repair is running, so no replacement is needed yet
}

// recordCorrupt records the corrupt but unretired replicas in a node's report. It clears earlier
// ones by the same rule as recordFailed.
func (c *controller) recordCorrupt(from raftcore.NodeID, rep *raftv1.NodeReport) {
	named := map[replicaKey]bool{}
	for _, r := range rep.GetCorrupt() {
		k := replicaKey{raftcore.GroupID(r.GetGroupId()), raftcore.ReplicaID(r.GetReplicaId())}
		known, ok := c.corrupt[k]
		if !ok {
			known.since = c.now
		}
		c.corrupt[k], named[k] = corruption{from, known.since, c.now, r.GetDamage(), r.GetRepairing()}, true
	}
	round := c.reportCycleTicks(len(rep.GetCorrupt()), int(rep.GetCorruptCount()))
	for k, r := range c.corrupt { // entries are independent: the order does not matter
		if r.node == from && !named[k] && c.now-r.lastReported >= round {
			delete(c.corrupt, k)
		}
	}
}

// corruptionOf returns the known corruption of a replica, whether it is retired or not.
func (c *controller) corruptionOf(k replicaKey) (corruption, bool) {
	if f := c.failed[k]; f.damage != "" {
		return corruption{since: f.since, file: f.damage}, true
	}
	r, ok := c.corrupt[k]
	return r, ok
}

// healPlanner replaces corrupt replicas that cannot be repaired in place. The replacement is a new
// replica on the same node, so no spare node is needed.
type healPlanner struct{ *planState }

// heal replaces at most one corrupt replica among members, and reports whether it did. The old
// replica stops voting immediately, so a majority of healthy, caught-up voters must remain.
func (h *healPlanner) heal(g metadata.Group, members []metadata.Member) bool {
	report := h.c.leaderReport(g.ID)
	if !h.meta.Version().Has(raftcore.FeatureReplaceCorrupt) || report == nil {
		return false
	}
	if _, needed := h.needsReplacement(g.ID, raftcore.ReplicaID(report.GetLeaderId()), report); needed {
		// A corrupt leader cannot send a snapshot to a new replica.
		h.moveLeader(report, h.healthyVoters(g, members, report))
		return false
	}
	for _, m := range members {
		damage, needed := h.needsReplacement(g.ID, m.ID, report)
		if !needed || !h.mayReplaceOn(m.Node, g.ID) {
			continue
		}
		// Until a majority knows a new membership, it may still need the vote of the old replica.
		if !hasMajority(report.GetConfState(), h.healthyVoters(g, members, report)) || g.Moving && targetReached(report, g.Open) {
			continue
		}
		h.commands = append(h.commands, &metav1.Command{Command: &metav1.Command_ReplaceReplica{
			ReplaceReplica: &metav1.ReplaceReplica{GroupId: uint64(g.ID), ReplicaId: uint64(m.ID), Damage: damage.file}}})
		return true
	}
	return false
}

// needsReplacement reports whether a replica has corruption that is not being repaired, and was
// known before the leader's latest report.
func (h *healPlanner) needsReplacement(g raftcore.GroupID, r raftcore.ReplicaID, report *groupReport) (corruption, bool) {
	damage, corrupt := h.c.corruptionOf(replicaKey{g, r})
	return damage, corrupt && !damage.repairing && report.at > damage.since
}

func (h *healPlanner) mayReplaceOn(n raftcore.NodeID, g raftcore.GroupID) bool {
	_, member := h.meta.Node(n)
	return member && h.c.alive(n) && !h.draining(n) && !h.hasPendingRemoval(n, g)
}

// healthyVoters returns the voters that are caught up, are not being replaced, and whose nodes have
// a recent report with neither corruption nor a failure for them.
func (h *healPlanner) healthyVoters(g metadata.Group, members []metadata.Member, report *groupReport) (healthy []uint64) {
	for _, id := range slices.Concat(report.GetConfState().GetVoters(), report.GetConfState().GetVotersOutgoing()) {
		k := replicaKey{g.ID, raftcore.ReplicaID(id)}
		node, _ := g.Node(k.replica)
		_, corrupt := h.c.corrupt[k]
		_, failed := h.c.failed[k]
		replaced := slices.ContainsFunc(members, func(m metadata.Member) bool { return m.Node == node && m.ID != k.replica })
		if !corrupt && !failed && !replaced && !slices.Contains(report.GetLagging(), id) && h.c.freshReport(node) != nil {
			healthy = append(healthy, id)
		}
	}
	return healthy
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

// moveLeader asks a group's leader to transfer leadership to a healthy voter, at most once per
// election timeout. It rotates through them, because a nearly caught-up voter may need a corrupt
// entry.
func (h *healPlanner) moveLeader(report *groupReport, healthy []uint64) {
	last, moved := h.c.lastTransfer[raftcore.GroupID(report.GetGroupId())]
	if len(healthy) > 0 && (!moved || h.c.now-last >= h.c.cfg.ElectionTicks) {
		h.requestTransfer(report, raftcore.ReplicaID(healthy[report.transfersAsked%len(healthy)]))
		report.transfersAsked++
	}
}
