package rollout

import (
	"context"
	"slices"
	"sync"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/insync"
)

// raftGroupsPerQueryMax bounds the number of Raft groups in one status request.
const raftGroupsPerQueryMax = 4096

// ClusterView is the local node's current view of the cluster.
type ClusterView struct {
	SelfID          raftcore.NodeID
	LocalRaftGroups []raftcore.GroupID // Raft groups that have a replica on SelfID
	// LiveNodes lists the nodes that are in contact with SelfID, and includes SelfID.
	LiveNodes []raftcore.NodeID
	// IsNodeGone reports whether a node is about to stop, or has been silent for so long that it is
	// considered down and not merely stalled.
	IsNodeGone func(raftcore.NodeID) bool
	// IsPartition is false for the coordinators and the metadata Raft group.
	IsPartition func(raftcore.GroupID) bool
	// VotersAroundMove returns the voter sets that status responses lack: the outgoing voters, which
	// matter only during joint consensus, and the desired voters of a move in progress, if any.
	VotersAroundMove func(raftcore.GroupID) (outgoing, desired []raftcore.NodeID)
	// QueryNodeStatus sends a status request to the node whose ID is in the request. The function
	// must apply its own timeout.
	QueryNodeStatus func(context.Context, *multiraftv1.NodeStatusRequest) (*multiraftv1.NodeStatusResponse, error)
}

// statusResponses holds the responses to one round of status queries.
type statusResponses struct {
	respondingNodes map[raftcore.NodeID]bool
	diskSpace       map[raftcore.NodeID]multiraftv1.DiskSpace
	// recentlySeenNodes holds the nodes from which a responding node has recently received a
	// message.
	recentlySeenNodes map[raftcore.NodeID]bool
	// runningReplicas holds the replicas that have opened and have not failed.
	runningReplicas map[replicaKey]*multiraftv1.ReplicaStatus
	// leaders holds the status of each Raft group's leader. If several replicas claim to lead, it
	// holds the one with the highest term, because a deposed leader may not have stepped down yet.
	leaders map[raftcore.GroupID]*multiraftv1.ReplicaStatus
}

type replicaKey struct {
	group raftcore.GroupID
	node  raftcore.NodeID
}

// queryStatuses asks every live node for the status of its replicas in the given Raft groups.
func (c *ClusterView) queryStatuses(ctx context.Context, groups []raftcore.GroupID) *statusResponses {
	responses := make([]*multiraftv1.NodeStatusResponse, len(c.LiveNodes))
	var wg sync.WaitGroup
	for i, n := range c.LiveNodes {
		wg.Go(func() { responses[i] = c.queryNode(ctx, n, groups) })
	}

	wg.Wait()
	s := &statusResponses{
		diskSpace:         map[raftcore.NodeID]multiraftv1.DiskSpace{},
		respondingNodes:   map[raftcore.NodeID]bool{},
		recentlySeenNodes: map[raftcore.NodeID]bool{},
		runningReplicas:   map[replicaKey]*multiraftv1.ReplicaStatus{},
		leaders:           map[raftcore.GroupID]*multiraftv1.ReplicaStatus{},
	}

	for i, resp := range responses {
		if resp != nil {
			s.add(c.LiveNodes[i], resp)
		}
	}
	return s
}

// queryNode returns the status of node n, or nil if n does not respond.
func (c *ClusterView) queryNode(
	ctx context.Context, n raftcore.NodeID, groups []raftcore.GroupID,
) *multiraftv1.NodeStatusResponse {
	all := new(multiraftv1.NodeStatusResponse)
	for chunk := range slices.Chunk(groups, raftGroupsPerQueryMax) {
		req := &multiraftv1.NodeStatusRequest{NodeId: uint64(n)}
		for _, g := range chunk {
			req.GroupIds = append(req.GroupIds, uint64(g))
		}

		resp, err := c.QueryNodeStatus(ctx, req)
		// Treat every error as no response. Also check the node ID, because another node may have
		// taken over n's address.
		if err != nil || resp.GetNodeId() != uint64(n) {
			return nil
		}

		all.DiskSpace = resp.GetDiskSpace()
		all.Hears = resp.GetHears()
		all.Replicas = append(all.Replicas, resp.GetReplicas()...)
	}
	return all
}

func (s *statusResponses) add(n raftcore.NodeID, resp *multiraftv1.NodeStatusResponse) {
	s.respondingNodes[n] = true
	s.diskSpace[n] = resp.GetDiskSpace()
	for _, peer := range resp.GetHears() {
		s.recentlySeenNodes[raftcore.NodeID(peer)] = true
	}

	for _, st := range resp.GetReplicas() {
		if st.GetFailure() != "" {
			continue
		}
		g := raftcore.GroupID(st.GetGroupId())
		s.runningReplicas[replicaKey{g, n}] = st
		if st.GetRole() == multiraftv1.ReplicaRole_REPLICA_ROLE_LEADER && st.GetTerm() >= s.leaders[g].GetTerm() {
			s.leaders[g] = st
		}
	}
}

// isInSync reports whether node n runs an in-sync replica of g.
func (s *statusResponses) isInSync(g raftcore.GroupID, n raftcore.NodeID) bool {
	return insync.Replica(s.leaders[g], s.runningReplicas[replicaKey{g, n}], s.diskSpace[n])
}
