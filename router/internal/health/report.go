package health

import (
	"fmt"
	"slices"
	"strings"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// Health returns the cluster's health report. authorization is true if ACLs are enforced.
func (c *ClusterView) Health(authorization bool) *multiraftv1.ClusterHealthResponse {
	reasons, notes := append(c.reasons(), c.kafkaClosedReasons()...), append(c.versionNotes(), c.kafkaUpgradeNotes()...)
	if few := c.tooFewReplicas(); c.canAlterReplication() {
		reasons = append(reasons, few...)
	} else {
		notes = append(notes, few...)
	}
	for _, check := range []func() (reasons, notes []*multiraftv1.HealthReason){c.tooFewMetadataVoters, c.kafkaReasons} {
		moreReasons, moreNotes := check()
		reasons, notes = append(reasons, moreReasons...), append(notes, moreNotes...)
	}
	if authorization {
		reasons = append(reasons, c.unverifiedNodeReasons()...)
	}
	notes = append(append(notes, c.plaintextNotes()...), ConsumerNotes(c.nodes, c.responses)...)
	return &multiraftv1.ClusterHealthResponse{Healthy: len(reasons) == 0, Reasons: reasons, Notes: notes}
}

// reasons returns the main findings that make the cluster unhealthy, with causes before their
// effects.
func (c *ClusterView) reasons() []*multiraftv1.HealthReason {
	if len(c.nodes) == 0 { // any other finding would only be a consequence
		return []*multiraftv1.HealthReason{{
			What: "the cluster is still bootstrapping: no node is registered yet",
			Why:  fmt.Sprintf("nodes can register only after the metadata Raft group has elected a leader. The election requires a majority of the bootstrap nodes %v", c.groups[0].members),
			Try:  "wait a moment. If the problem persists, start the bootstrap nodes that are down and check their logs",
		}}
	}
	var unregistered, failed, lost, leaderless, missing, diverged List
	for _, n := range c.groups[0].members {
		if !slices.ContainsFunc(c.nodes, func(m *metav1.Node) bool { return m.GetNodeId() == uint64(n) }) {
			unregistered.Add(fmt.Sprintf("node %d is not registered", n),
				"the node is a member of the metadata Raft group but has not registered its addresses yet",
				"if the node is starting or was just removed from the cluster, wait a moment for this problem to clear. Otherwise, start the node")
		}
	}
	for _, g := range c.groups {
		for _, st := range g.failed {
			failed.Add(fmt.Sprintf("the replica of %s on node %d has failed", g.label, st.GetNodeId()), st.GetFailure(), c.failedReplicaAdvice(&g, raftcore.NodeID(st.GetNodeId())))
		}
		if g.quorumLost { // the group's other findings would only be consequences
			lost.Add(g.label+" has permanently lost its quorum",
				fmt.Sprintf("nodes %v were removed and cannot rejoin, and the Raft group's remaining voters are not a majority", g.removed),
				g.lostQuorumAdvice())
			continue
		}
		if g.leader == 0 {
			leaderless.Add(g.label+" has no leader", fmt.Sprintf("none of the reachable replicas is the leader. A leader election requires a majority of nodes %v. Currently, %s", g.members, c.describeUnresponsive(g.members)),
				"start the nodes that are not alive. If all nodes are running, wait for the leader election")
		}
		for _, n := range g.diverged {
			diverged.Add(fmt.Sprintf("the replica of %s on node %d has diverged from the leader", g.label, n),
				"the replica and the leader applied the same log entries but have different state, so one of them is wrong", c.divergedAdvice(&g, n))
		}
		if len(g.missing) > 0 {
			missing.Add(g.label+" is under-replicated", fmt.Sprintf("the Raft group should have replicas on nodes %v, but no replica is running on nodes %v", g.members, g.missing),
				c.missingReplicaAdvice(&g))
		}
	}
	return slices.Concat(c.minorityReasons(), c.nodeReasons(), c.linkReasons(), unregistered.all(), c.diskReasons(), diverged.all(), c.corruptionReasons(), failed.all(), lost.all(), leaderless.all(), missing.all(), c.controllerFindings())
}

// lostQuorumAdvice returns how to recover or export a partition that has permanently lost its
// quorum. The export command has an explicit end offset, because a read to "end" or past the local
// records needs a leader and would return nothing.
func (g *groupState) lostQuorumAdvice() string {
	const recoverAdvice = "stop all nodes and run multiraftd recover --data-dir DIR, which restores the partition from its most up-to-date replica. If no replica is left, the partition restarts empty"
	if g.placement.Coordinates() {
		return recoverAdvice
	}
	left := "export the records that you need from the topic's other partitions; this partition has no records left to export"
	if start, end := g.mostComplete.GetLogStart(), g.mostComplete.GetHighWatermark(); end > start {
		left = fmt.Sprintf("export the partition's remaining records: mrctl read %s --partition %d --to %d. Also export what you need from the topic's other partitions", g.topic, g.partition, end)
	}
	return recoverAdvice + ". If you cannot stop the cluster, " + left + ". " +
		fmt.Sprintf("After the export, delete the topic: mrctl topic delete %s. Restore the topic from a backup if you have one", g.topic)
}

// replaceNodeCommands returns the commands that replace node n with a new node.
func (c *ClusterView) replaceNodeCommands(n raftcore.NodeID) string {
	return fmt.Sprintf("mrctl node remove %d --force, then multiraftd start --data-dir NEW_DIR --client-addr HOST:PORT --peer-addr HOST:PORT --http-addr HOST:PORT --join %s",
		n, c.joinAddr(n))
}

// joinAddr returns the client address of any responding node other than exclude, or a placeholder.
func (c *ClusterView) joinAddr(exclude raftcore.NodeID) string {
	for _, n := range c.nodes {
		if id := raftcore.NodeID(n.GetNodeId()); id != exclude && c.responses[id] != nil {
			return n.GetClientAddr()
		}
	}
	return "CLIENT_ADDR"
}

func (c *ClusterView) describeUnresponsive(members []raftcore.NodeID) string {
	var dead []raftcore.NodeID
	for _, n := range members {
		if c.responses[n] == nil {
			dead = append(dead, n)
		}
	}
	if len(dead) == 0 {
		return "all of these nodes respond"
	}
	return fmt.Sprintf("nodes %v do not respond", dead)
}

// failedReplicaAdvice returns how to fix a failed replica: restart its node, or else replace the
// replica by moving the partition away and back. A node learns of moves through its metadata
// replica, so if that has failed, the whole node must be replaced.
func (c *ClusterView) failedReplicaAdvice(g *groupState, n raftcore.NodeID) string {
	restart := fmt.Sprintf("restart node %d and keep its log for a bug report", n)
	if c.groups[0].hasFailedOn(n) {
		if len(c.nodes) < 2 {
			return restart
		}
		return fmt.Sprintf("restart node %d and keep its log for a bug report. If the replica fails again, stop the node and replace it: %s", n, c.replaceNodeCommands(n))
	}
	if len(g.members) < 2 {
		return restart
	}
	return fmt.Sprintf("restart node %d and keep its log for a bug report. If the replica fails again, replace it: %s", n, moveAwayAndBack(g, n))
}

// moveAwayAndBack returns the commands that replace the replica on node n with a new one.
func moveAwayAndBack(g *groupState, n raftcore.NodeID) string {
	without := slices.DeleteFunc(slices.Clone(g.members), func(m raftcore.NodeID) bool { return m == n })
	return fmt.Sprintf("mrctl partition move %s %d --to %s --fewer-copies && mrctl partition move %s %d --to %s",
		g.topic, g.partition, formatNodeList(without), g.topic, g.partition, formatNodeList(g.members))
}

func (g *groupState) hasFailedOn(n raftcore.NodeID) bool {
	return slices.ContainsFunc(g.failed, func(st *multiraftv1.ReplicaStatus) bool { return st.GetNodeId() == uint64(n) })
}

func (c *ClusterView) missingReplicaAdvice(g *groupState) string {
	for _, n := range g.missing {
		if c.responses[n] == nil && !slices.Contains(g.removed, n) {
			return fmt.Sprintf("start node %d again; its replica catches up automatically", n)
		}
	}
	if len(g.removed) > 0 {
		return fmt.Sprintf("wait while the replicas of the removed nodes %v are rebuilt on other nodes. If no other node can hold the replicas, add a node: multiraftd start --data-dir NEW_DIR --client-addr HOST:PORT --peer-addr HOST:PORT --http-addr HOST:PORT --join %s",
			g.removed, c.joinAddr(0))
	}
	return "wait while the missing replicas are built. If a replica has failed, restart its node"
}

func formatNodeList(nodes []raftcore.NodeID) string {
	var parts []string
	for _, n := range nodes {
		parts = append(parts, fmt.Sprint(n))
	}
	return strings.Join(parts, ",")
}

// controllerFindings returns the problems that block the controller, which runs on the metadata
// leader.
func (c *ClusterView) controllerFindings() []*multiraftv1.HealthReason {
	return c.responses[c.groups[0].leader].GetFindings()
}

// ConsumerNotes merges the consumer lag notes of all nodes.
func ConsumerNotes(nodes []*metav1.Node, responses map[raftcore.NodeID]*multiraftv1.NodeStatusResponse) []*multiraftv1.HealthReason {
	var behind List
	for _, n := range nodes {
		resp := responses[raftcore.NodeID(n.GetNodeId())]
		for _, r := range resp.GetConsumerNotes() {
			behind.Add(r.What, r.Why, r.Try)
		}
		behind.omitted += int(resp.GetConsumerNotesMore())
	}
	return behind.all()
}
