package health

import (
	"cmp"
	"fmt"
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// ClusterView is the cluster as its nodes describe it at one moment.
type ClusterView struct {
	self    raftcore.NodeID // who looks
	meta    *metadata.State
	raised  raftcore.Version // what this node may use, which the metadata say a moment later
	nodes   []*metav1.Node   // as registered
	answers map[raftcore.NodeID]*multiraftv1.NodeStatusResponse
	groups  []groupState // ascending; the metadata group is the first
}

// groupState is what all answers together say about one group.
type groupState struct {
	id   raftcore.GroupID
	what string // for people
	// topic and partition of it; empty for the metadata group.
	topic     string
	partition int
	leader    raftcore.NodeID
	members   []raftcore.NodeID // who should have a replica
	missing   []raftcore.NodeID // of these, who has none that runs
	removed   []raftcore.NodeID // of the missing, who was removed from the cluster and never comes back
	lost      bool              // it will never have a leader again
	placed    metadata.Group    // zero for the metadata group
	voters    []raftcore.NodeID // as the leader knows them, like what follows
	lagging   []raftcore.NodeID
	joint     bool
	failed    []*multiraftv1.ReplicaStatus
	damaged   []*multiraftv1.ReplicaStatus // not among the failed
	differ    []raftcore.NodeID            // whose replica has made another state of the same entries than the leader's
	fullest   *multiraftv1.ReplicaStatus   // of those that run, the one whose records go furthest
}

// Input is the data that a [ClusterView] is built from.
type Input struct {
	Self    raftcore.NodeID // the node that collected the responses
	Meta    *metadata.State
	Version raftcore.Version // the cluster version that Self may use
	// Nodes lists Self first, then the other registered nodes.
	Nodes []raftcore.NodeID
	// Responses holds the status of each node that responded.
	Responses map[raftcore.NodeID]*multiraftv1.NodeStatusResponse
	// ReplicaNodes returns the nodes that should have a replica of a Raft group.
	ReplicaNodes func(raftcore.GroupID) []raftcore.NodeID
}

// NewClusterView combines the nodes' responses into the state of each Raft group.
func NewClusterView(in Input) *ClusterView {
	c := &ClusterView{self: in.Self, nodes: in.Meta.Nodes(), meta: in.Meta, raised: in.Version, answers: in.Responses}
	byGroup := map[raftcore.GroupID][]*multiraftv1.ReplicaStatus{}
	for _, n := range in.Nodes {
		for _, st := range c.answers[n].GetReplicas() {
			byGroup[raftcore.GroupID(st.GetGroupId())] = append(byGroup[raftcore.GroupID(st.GetGroupId())], st)
		}
	}
	removed := func(n raftcore.NodeID) bool {
		_, ok := c.meta.Removed(n)
		return ok
	}
	count := func(g groupState) {
		g.members = in.ReplicaNodes(g.id)
		g = judge(g, byGroup[g.id])
		g.removed = slices.DeleteFunc(slices.Clone(g.missing), func(n raftcore.NodeID) bool { return !removed(n) })
		if placed, ok := c.meta.Group(g.id); ok {
			g.placed = placed
			g.lost = g.leader == 0 && isLost(&placed, byGroup[g.id], removed)
		}
		c.groups = append(c.groups, g)
	}
	count(groupState{id: raftcore.MetadataGroup, what: "the metadata Raft group"})
	for _, topic := range c.meta.Topics() {
		for i, p := range topic.GetPartitions() {
			count(groupState{id: raftcore.GroupID(p.GetGroupId()), topic: topic.GetName(), partition: i,
				what: fmt.Sprintf("Raft group %d (topic %s, partition %d)", p.GetGroupId(), topic.GetName(), i)})
		}
	}
	for i, p := range c.meta.Coordinators().GetPartitions() {
		count(groupState{id: raftcore.GroupID(p.GetGroupId()), topic: metadata.CoordinatorsName, partition: i,
			what: fmt.Sprintf("Raft group %d (consumer group coordinator %d)", p.GetGroupId(), i)})
	}
	slices.SortFunc(c.groups, func(a, b groupState) int { return cmp.Compare(a.id, b.id) })
	return c
}

// judge completes g from what its replicas say. The newest leader counts: an older one may not know yet.
func judge(g groupState, replicas []*multiraftv1.ReplicaStatus) groupState {
	var leader *multiraftv1.ReplicaStatus
	runs := map[raftcore.NodeID]bool{}
	for _, st := range replicas {
		if st.GetDamage() != "" {
			g.damaged = append(g.damaged, st)
		} else if st.GetFailure() != "" {
			g.failed = append(g.failed, st)
		}
		if st.GetFailure() != "" {
			continue
		}
		runs[raftcore.NodeID(st.GetNodeId())] = true
		if st.GetHighWatermark() >= g.fullest.GetHighWatermark() {
			g.fullest = st
		}
		if st.GetRole() == multiraftv1.ReplicaRole_REPLICA_ROLE_LEADER && st.GetTerm() >= leader.GetTerm() {
			leader = st
		}
	}
	if leader != nil {
		g.leader = raftcore.NodeID(leader.GetNodeId())
		g.voters, g.lagging, g.joint = nodeIDs(leader.GetVoters()), nodeIDs(leader.GetLagging()), leader.GetJoint()
		g.members = append(slices.Clone(g.voters), nodeIDs(leader.GetLearners())...)
		g.differ = differing(leader, replicas)
	}
	for _, n := range g.members {
		if !runs[n] {
			g.missing = append(g.missing, n)
		}
	}
	return g
}

// isLost says whether a group without a leader can never have one again, because most of its voters went with removed nodes. A
// candidate counts the voters that it knows, which may be newer ones than metadata has: so every replica that is left has to
// answer, and to agree.
func isLost(g *metadata.Group, replicas []*multiraftv1.ReplicaStatus, removed func(raftcore.NodeID) bool) bool {
	mostGone := func(voters []raftcore.NodeID) bool {
		left := slices.DeleteFunc(slices.Clone(voters), removed)
		return len(left) < len(voters)/2+1
	}
	var current []raftcore.NodeID
	for _, m := range g.Current {
		current = append(current, m.Node)
	}
	if !mostGone(current) {
		return false
	}
	for _, m := range g.Placed() {
		if removed(m.Node) {
			continue
		}
		i := slices.IndexFunc(replicas, func(st *multiraftv1.ReplicaStatus) bool { return st.GetNodeId() == uint64(m.Node) })
		if i < 0 || replicas[i].GetFailure() != "" || !mostGone(nodeIDs(replicas[i].GetVoters())) {
			return false
		}
	}
	return true
}

func nodeIDs(numbers []uint64) []raftcore.NodeID {
	ids := make([]raftcore.NodeID, len(numbers))
	for i, n := range numbers {
		ids[i] = raftcore.NodeID(n)
	}
	return ids
}
