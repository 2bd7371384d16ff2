package health

import (
	"fmt"
	"slices"
	"strings"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// Health returns the cluster's health report. authorization reports whether ACLs are enforced.
func (c *ClusterView) Health(authorization bool) *multiraftv1.ClusterHealthResponse {
	reasons, notes := append(c.reasons(), c.kafkaClosed()...), append(c.versionNotes(), c.kafkaWaits()...)
	if few := c.fewCopies(); c.mayResize() {
		reasons = append(reasons, few...)
	} else {
		notes = append(notes, few...)
	}
	for _, judge := range []func() (reasons, notes []*multiraftv1.HealthReason){c.fewVotes, c.kafkaReasons} {
		alarms, remarks := judge()
		reasons, notes = append(reasons, alarms...), append(notes, remarks...)
	}
	if authorization {
		reasons = append(reasons, c.unproven()...)
	}
	notes = append(append(notes, c.changingOver()...), ConsumerNotes(c.nodes, c.answers)...)
	return &multiraftv1.ClusterHealthResponse{Healthy: len(reasons) == 0, Reasons: reasons, Notes: notes}
}

// reasons lists what is wrong, the causes before their effects.
func (c *ClusterView) reasons() []*multiraftv1.HealthReason {
	if len(c.nodes) == 0 { // all else follows from it
		return []*multiraftv1.HealthReason{{
			What: "the cluster is still bootstrapping: no node is registered yet",
			Why:  fmt.Sprintf("nodes can register only after the metadata Raft group has elected a leader. The election requires a majority of the bootstrap nodes %v", c.groups[0].members),
			Try:  "wait a moment. If the problem persists, start the bootstrap nodes that are down and check their logs",
		}}
	}
	var unregistered, failed, lost, leaderless, missing, differing List
	for _, n := range c.groups[0].members {
		if !slices.ContainsFunc(c.nodes, func(m *metav1.Node) bool { return m.GetNodeId() == uint64(n) }) {
			unregistered.Add(fmt.Sprintf("node %d is not registered", n),
				"the node is a member of the metadata Raft group but has not registered its addresses yet",
				"if the node is starting or was just removed from the cluster, wait a moment for this problem to clear. Otherwise, start the node")
		}
	}
	for _, g := range c.groups {
		for _, st := range g.failed {
			failed.Add(fmt.Sprintf("the replica of %s on node %d has failed", g.what, st.GetNodeId()), st.GetFailure(), c.failedTry(&g, raftcore.NodeID(st.GetNodeId())))
		}
		if g.lost { // all else follows from it
			lost.Add(g.what+" has permanently lost its quorum",
				fmt.Sprintf("nodes %v were removed and cannot rejoin, and the Raft group's remaining voters are not a majority", g.removed),
				g.lostTry())
			continue
		}
		if g.leader == 0 {
			leaderless.Add(g.what+" has no leader", fmt.Sprintf("none of the reachable replicas is the leader. A leader election requires a majority of nodes %v. Currently, %s", g.members, c.deadOf(g.members)),
				"start the nodes that are not alive. If all nodes are running, wait for the leader election")
		}
		for _, n := range g.differ {
			differing.Add(fmt.Sprintf("the replica of %s on node %d has diverged from the leader", g.what, n),
				"the replica and the leader applied the same log entries but have different state, so one of them is wrong", c.differTry(&g, n))
		}
		if len(g.missing) > 0 {
			missing.Add(g.what+" is under-replicated", fmt.Sprintf("the Raft group should have replicas on nodes %v, but no replica is running on nodes %v", g.members, g.missing),
				c.missingTry(&g))
		}
	}
	return slices.Concat(c.minority(), c.nodeReasons(), c.linkReasons(), unregistered.all(), c.diskReasons(), differing.all(), c.damageReasons(), failed.all(), lost.all(), leaderless.all(), missing.all(), c.findings())
}

// lostTry names the end of what is left: without a leader nobody knows another one, and reads up to "end" or past what is
// there get nothing at all.
func (g *groupState) lostTry() string {
	const goOn = "stop all nodes and run multiraftd recover --data-dir DIR, which restores the partition from its most up-to-date replica. If no replica is left, the partition restarts empty"
	if g.placed.Coordinates() {
		return goOn
	}
	left := "export the records that you need from the topic's other partitions; this partition has no records left to export"
	if start, end := g.fullest.GetLogStart(), g.fullest.GetHighWatermark(); end > start {
		left = fmt.Sprintf("export the partition's remaining records: mrctl read %s --partition %d --to %d. Also export what you need from the topic's other partitions", g.topic, g.partition, end)
	}
	return goOn + ". If you cannot stop the cluster, " + left + ". " +
		fmt.Sprintf("After the export, delete the topic: mrctl topic delete %s. Restore the topic from a backup if you have one", g.topic)
}

// anew is what to type to have another node in the place of one.
func (c *ClusterView) anew(n raftcore.NodeID) string {
	return fmt.Sprintf("mrctl node remove %d --force, then multiraftd start --data-dir NEW_DIR --client-addr HOST:PORT --peer-addr HOST:PORT --http-addr HOST:PORT --join %s",
		n, c.someAddr(n))
}

// someAddr is where a node serves clients that answered, and is not one.
func (c *ClusterView) someAddr(not raftcore.NodeID) string {
	for _, n := range c.nodes {
		if id := raftcore.NodeID(n.GetNodeId()); id != not && c.answers[id] != nil {
			return n.GetClientAddr()
		}
	}
	return "CLIENT_ADDR"
}

func (c *ClusterView) deadOf(members []raftcore.NodeID) string {
	var dead []raftcore.NodeID
	for _, n := range members {
		if c.answers[n] == nil {
			dead = append(dead, n)
		}
	}
	if len(dead) == 0 {
		return "all of these nodes respond"
	}
	return fmt.Sprintf("nodes %v do not respond", dead)
}

// failedTry is what helps a failed replica: another start, or another replica. A new one comes by a move away and
// back, of which a node hears by its replica of the metadata group: where that has failed, another node has to come.
func (c *ClusterView) failedTry(g *groupState, n raftcore.NodeID) string {
	restart := fmt.Sprintf("restart node %d and keep its log for a bug report", n)
	if c.groups[0].hasFailedOn(n) {
		if len(c.nodes) < 2 {
			return restart
		}
		return fmt.Sprintf("restart node %d and keep its log for a bug report. If the replica fails again, stop the node and replace it: %s", n, c.anew(n))
	}
	if len(g.members) < 2 {
		return restart
	}
	return fmt.Sprintf("restart node %d and keep its log for a bug report. If the replica fails again, replace it: %s", n, moveAwayAndBack(g, n))
}

// moveAwayAndBack gives a node a new replica in the place of the one that it has.
func moveAwayAndBack(g *groupState, n raftcore.NodeID) string {
	without := slices.DeleteFunc(slices.Clone(g.members), func(m raftcore.NodeID) bool { return m == n })
	return fmt.Sprintf("mrctl partition move %s %d --to %s --fewer-copies && mrctl partition move %s %d --to %s",
		g.topic, g.partition, commas(without), g.topic, g.partition, commas(g.members))
}

func (g *groupState) hasFailedOn(n raftcore.NodeID) bool {
	return slices.ContainsFunc(g.failed, func(st *multiraftv1.ReplicaStatus) bool { return st.GetNodeId() == uint64(n) })
}

func (c *ClusterView) missingTry(g *groupState) string {
	for _, n := range g.missing {
		if c.answers[n] == nil && !slices.Contains(g.removed, n) {
			return fmt.Sprintf("start node %d again; its replica catches up automatically", n)
		}
	}
	if len(g.removed) > 0 {
		return fmt.Sprintf("wait while the replicas of the removed nodes %v are rebuilt on other nodes. If no other node can hold the replicas, add a node: multiraftd start --data-dir NEW_DIR --client-addr HOST:PORT --peer-addr HOST:PORT --http-addr HOST:PORT --join %s",
			g.removed, c.someAddr(0))
	}
	return "wait while the missing replicas are built. If a replica has failed, restart its node"
}

func commas(nodes []raftcore.NodeID) string {
	var parts []string
	for _, n := range nodes {
		parts = append(parts, fmt.Sprint(n))
	}
	return strings.Join(parts, ",")
}

// findings is what the Controller can't do: that of the node which leads the metadata group.
func (c *ClusterView) findings() []*multiraftv1.HealthReason {
	return c.answers[c.groups[0].leader].GetFindings()
}

// ConsumerNotes are those of all nodes, for the whole cluster.
func ConsumerNotes(nodes []*metav1.Node, answers map[raftcore.NodeID]*multiraftv1.NodeStatusResponse) []*multiraftv1.HealthReason {
	var behind List
	for _, n := range nodes {
		answer := answers[raftcore.NodeID(n.GetNodeId())]
		for _, r := range answer.GetConsumerNotes() {
			behind.Add(r.What, r.Why, r.Try)
		}
		behind.more += int(answer.GetConsumerNotesMore())
	}
	return behind.all()
}
