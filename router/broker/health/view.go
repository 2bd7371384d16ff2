package health

import (
	"fmt"
	"slices"

	"github.com/multiraftd/multiraftd/internal/remedy"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// ClusterView combines the status responses of all nodes into a snapshot of the cluster.
type ClusterView struct {
	localNode raftcore.NodeID // the node that collected the status responses
	meta      *metadata.State
	// localClusterVersion is the cluster version of localNode. It may briefly be newer than the
	// version in meta.
	localClusterVersion raftcore.Version
	nodes               []*metav1.Node // all registered nodes
	statusByNode        map[raftcore.NodeID]*multiraftv1.NodeStatusResponse
	raftGroups          []raftGroupState // sorted by ID, so the metadata Raft group is first
	nowMillis           int64
	stoppingNodes       []raftcore.NodeID
	replacements        map[raftcore.NodeID]replacement // by replaced node
	platform            remedy.Platform
	isDevelopment       bool
	mergesByCause       bool
}

// raftGroupState is the state of one Raft group, combined from the responses of all nodes.
type raftGroupState struct {
	id          raftcore.GroupID
	displayName string // how health messages refer to the Raft group
	// topic and partition are unset for the metadata Raft group.
	topic         string
	partition     int
	leader        raftcore.NodeID
	assignedNodes []raftcore.NodeID // nodes that should have a replica
	// nodesWithoutRunningReplica lists the Raft group's nodes on which its replica is not running.
	nodesWithoutRunningReplica []raftcore.NodeID
	// decommissionedNodes lists the Raft group's nodes that were removed from the cluster.
	decommissionedNodes []raftcore.NodeID
	quorumLost          bool // the Raft group can never elect a leader again
	// placement holds the Raft group's replicas according to the cluster metadata. It is the zero
	// value for the metadata Raft group.
	placement             metadata.Group
	isCoordinator         bool
	voters                []raftcore.NodeID // the Raft group's voters, as reported by its leader
	laggingNodes          []raftcore.NodeID // nodes whose replicas are not in sync
	votersNeedingSnapshot []raftcore.NodeID
	desiredVoters         []raftcore.NodeID // the voters once the move in progress, if any, has finished
	inJointConsensus      bool
	failedReplicas        []*multiraftv1.ReplicaStatus
	corruptReplicas       []*multiraftv1.ReplicaStatus // these are not listed in failedReplicas
	// divergedNodes lists the nodes whose state differs from the leader's at the same applied
	// index.
	divergedNodes         []raftcore.NodeID
	replicaWithLongestLog *multiraftv1.ReplicaStatus     // running replica with the largest end offset
	oldestTransaction     *multiraftv1.OldestTransaction // as reported by the leader
	tiering               *multiraftv1.PartitionTiering  // as reported by the leader
	logTimeMillis         int64                          // the latest log time of any running replica
}

// ClusterViewInput holds the cluster metadata and the nodes' status responses, from which a
// [ClusterView] is built.
type ClusterViewInput struct {
	LocalNode      raftcore.NodeID // the node that collected the status responses
	Meta           *metadata.State
	ClusterVersion raftcore.Version // the cluster version of LocalNode
	// Nodes lists LocalNode first, then the other registered nodes.
	Nodes []raftcore.NodeID
	// StoppingNodes lists the nodes that have begun a graceful shutdown.
	StoppingNodes []raftcore.NodeID
	// StatusByNode holds the status of each node that responded.
	StatusByNode map[raftcore.NodeID]*multiraftv1.NodeStatusResponse
	// ReplicaNodes returns the nodes that should have a replica of a Raft group.
	ReplicaNodes  func(raftcore.GroupID) []raftcore.NodeID
	NowMillis     int64 // when the responses were collected, in Unix milliseconds
	InKubernetes  bool  // whether LocalNode runs in a pod
	IsDevelopment bool  // whether all nodes run in one process
}

// NewClusterView combines the nodes' responses into the state of each Raft group.
func NewClusterView(in ClusterViewInput) *ClusterView {
	c := &ClusterView{
		localNode:           in.LocalNode,
		isDevelopment:       in.IsDevelopment,
		nodes:               in.Meta.Nodes(),
		meta:                in.Meta,
		localClusterVersion: in.ClusterVersion,
		statusByNode:        in.StatusByNode,
		nowMillis:           in.NowMillis,
		platform: remedy.Platform{
			InKubernetes:   in.InKubernetes,
			RemoteStorage:  in.Meta.RemoteStorage().GetLocation(),
			KafkaListeners: metadata.RequiredKafkaListenerNames(in.Meta.Nodes()),
		},
	}

	c.stoppingNodes = in.StoppingNodes
	for _, status := range in.StatusByNode { // order does not matter
		c.platform.NeedsCredentials = c.platform.NeedsCredentials || status.GetProven()
	}

	byGroup := map[raftcore.GroupID][]*multiraftv1.ReplicaStatus{}
	for _, n := range in.Nodes {
		for _, st := range c.statusByNode[n].GetReplicas() {
			byGroup[raftcore.GroupID(st.GetGroupId())] = append(byGroup[raftcore.GroupID(st.GetGroupId())], st)
		}
	}

	removed := func(n raftcore.NodeID) bool {
		_, ok := c.meta.Removed(n)
		return ok
	}
	count := func(g raftGroupState) {
		g.assignedNodes = in.ReplicaNodes(g.id)
		g = mergeReplicaStatuses(g, byGroup[g.id])
		c.findOutOfSyncReplicas(&g, byGroup[g.id])
		if placed, ok := c.meta.Group(g.id); ok {
			g.placement = placed
			g.isCoordinator = placed.Coordinates()
			g.quorumLost = g.leader == 0 && hasLostQuorum(&placed, byGroup[g.id], removed)
			g.ignoreLearnersOfAutomaticMove()
		}

		g.decommissionedNodes = slices.DeleteFunc(slices.Clone(g.nodesWithoutRunningReplica),
			func(n raftcore.NodeID) bool { return !removed(n) })
		c.raftGroups = append(c.raftGroups, g)
	}

	for _, g := range c.meta.AllGroups() {
		state := raftGroupState{id: g.ID, topic: g.Topic.GetName(), partition: int(g.Partition)}
		switch g.Kind {
		case metadata.KindMetadata:
			state.displayName = "the metadata Raft group"
		case metadata.KindPartition:
			state.displayName = fmt.Sprintf("Raft group %d (topic %s, partition %d)", g.ID, state.topic, g.Partition)
		case metadata.KindCoordinator:
			state.displayName = fmt.Sprintf("Raft group %d (consumer group coordinator %d)", g.ID, g.Partition)
		case metadata.KindDeletedPartition:
			continue // its replicas do not run
		}

		state.desiredVoters = g.DesiredNodes()
		count(state)
	}

	c.findReplacedNodes()
	return c
}

// nodeRecord returns the registration of node n, or nil if n does not belong to the cluster.
func (c *ClusterView) nodeRecord(n raftcore.NodeID) *metav1.Node {
	i := slices.IndexFunc(c.nodes, func(m *metav1.Node) bool { return m.GetNodeId() == uint64(n) })
	if i < 0 {
		return nil
	}
	return c.nodes[i]
}

// mergeReplicaStatuses fills in g from the statuses of its replicas. If several replicas report
// that they are the leader, it picks the highest term, because a deposed leader may not have
// stepped down yet.
func mergeReplicaStatuses(g raftGroupState, replicas []*multiraftv1.ReplicaStatus) raftGroupState {
	var leader *multiraftv1.ReplicaStatus
	runs := map[raftcore.NodeID]bool{}
	for _, st := range replicas {
		if st.GetDamage() != "" {
			g.corruptReplicas = append(g.corruptReplicas, st)
		} else if st.GetFailure() != "" {
			g.failedReplicas = append(g.failedReplicas, st)
		}

		if st.GetFailure() != "" {
			continue
		}

		runs[raftcore.NodeID(st.GetNodeId())] = true
		g.logTimeMillis = max(g.logTimeMillis, st.GetLogTimeMs())
		if st.GetHighWatermark() >= g.replicaWithLongestLog.GetHighWatermark() {
			g.replicaWithLongestLog = st
		}
		if st.GetRole() == multiraftv1.ReplicaRole_REPLICA_ROLE_LEADER && st.GetTerm() >= leader.GetTerm() {
			leader = st
		}
	}

	if leader != nil {
		g.leader = raftcore.NodeID(leader.GetNodeId())
		g.voters = toNodeIDs(leader.GetVoters())
		g.laggingNodes = toNodeIDs(leader.GetLagging())
		g.inJointConsensus = leader.GetJoint()
		g.assignedNodes = append(slices.Clone(g.voters), toNodeIDs(leader.GetLearners())...)
		g.divergedNodes = divergedNodes(leader, replicas)
		g.oldestTransaction = leader.GetOldestTransaction()
		g.tiering = leader.GetTiering()
	}

	for _, n := range g.assignedNodes {
		if !runs[n] {
			g.nodesWithoutRunningReplica = append(g.nodesWithoutRunningReplica, n)
		}
	}
	return g
}

// ignoreLearnersOfAutomaticMove keeps a Raft group from counting as under-replicated while an
// automatic move creates a new replica. It removes the learners from nodesWithoutRunningReplica.
//
// It also removes them if the metadata shows no move. The metadata is read before the replica
// statuses, so such a learner belongs to a move that started between the two reads.
func (g *raftGroupState) ignoreLearnersOfAutomaticMove() {
	if g.leader != 0 && (!g.placement.Moving || g.placement.Open.Automatic()) {
		g.nodesWithoutRunningReplica = slices.DeleteFunc(g.nodesWithoutRunningReplica, func(n raftcore.NodeID) bool {
			return !slices.Contains(g.voters, n)
		})
	}
}

// votersInMetadata returns the nodes to which the cluster metadata assigns the Raft group's voters.
// During a replica move, it returns the nodes from before the move.
func (g *raftGroupState) votersInMetadata() (nodes []raftcore.NodeID) {
	for _, m := range g.placement.Current {
		nodes = append(nodes, m.Node)
	}
	return nodes
}

// hasLostQuorum reports whether a leaderless Raft group can never elect a leader again, because too
// many of its voters were on nodes that have been removed.
//
// A replica's voter list may be newer than the metadata. The result is therefore true only if every
// remaining replica has responded, and none of their voter lists has a remaining majority.
func hasLostQuorum(
	g *metadata.Group, replicas []*multiraftv1.ReplicaStatus, isRemoved func(raftcore.NodeID) bool,
) bool {
	mostGone := func(voters []raftcore.NodeID) bool {
		left := slices.DeleteFunc(slices.Clone(voters), isRemoved)
		return len(left) < raftcore.QuorumSize(len(voters))
	}
	var current []raftcore.NodeID
	for _, m := range g.Current {
		current = append(current, m.Node)
	}

	if !mostGone(current) {
		return false
	}

	for _, m := range g.Placed() {
		if isRemoved(m.Node) {
			continue
		}

		i := slices.IndexFunc(replicas, func(st *multiraftv1.ReplicaStatus) bool {
			return st.GetNodeId() == uint64(m.Node)
		})
		if i < 0 || replicas[i].GetFailure() != "" || !mostGone(toNodeIDs(replicas[i].GetVoters())) {
			return false
		}
	}

	return true
}

func toNodeIDs(numbers []uint64) []raftcore.NodeID {
	ids := make([]raftcore.NodeID, len(numbers))
	for i, n := range numbers {
		ids[i] = raftcore.NodeID(n)
	}
	return ids
}
