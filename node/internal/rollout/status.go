package rollout

import (
	"context"
	"slices"
	"sync"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// groupsPerQueryMax bounds the number of Raft groups in one status request.
const groupsPerQueryMax = 4096

// Cluster is the local node's current view of the cluster.
type Cluster struct {
	Self   raftcore.NodeID
	Groups []raftcore.GroupID // Raft groups that have a replica on Self
	// Alive lists the nodes that are in contact with Self, and includes Self.
	Alive []raftcore.NodeID
	// IsGone reports whether a node is about to stop, or has been silent for longer than a
	// temporary stall could explain.
	IsGone func(raftcore.NodeID) bool
	// Status queries the node that the request names. It must apply its own timeout.
	Status func(context.Context, *multiraftv1.NodeStatusRequest) (*multiraftv1.NodeStatusResponse, error)
}

// statuses holds the responses to one round of status queries.
type statuses struct {
	responded map[raftcore.NodeID]bool
	// heard holds the nodes from which a responding node has recently received a message.
	heard map[raftcore.NodeID]bool
	// running holds the replicas that have opened and have not failed.
	running map[replicaKey]*multiraftv1.ReplicaStatus
	// leaders holds the status of each Raft group's leader. If several replicas claim to lead, it
	// holds the one with the highest term, because a deposed leader may not have stepped down yet.
	leaders map[raftcore.GroupID]*multiraftv1.ReplicaStatus
}

type replicaKey struct {
	group raftcore.GroupID
	node  raftcore.NodeID
}

// queryStatuses asks every live node for the status of its replicas in the given Raft groups.
func (c *Cluster) queryStatuses(ctx context.Context, groups []raftcore.GroupID) *statuses {
	responses := make([]*multiraftv1.NodeStatusResponse, len(c.Alive))
	var wg sync.WaitGroup
	for i, n := range c.Alive {
		wg.Go(func() { responses[i] = c.queryNode(ctx, n, groups) })
	}
	wg.Wait()
	s := &statuses{
		responded: map[raftcore.NodeID]bool{}, heard: map[raftcore.NodeID]bool{},
		running: map[replicaKey]*multiraftv1.ReplicaStatus{}, leaders: map[raftcore.GroupID]*multiraftv1.ReplicaStatus{},
	}
	for i, resp := range responses {
		if resp != nil {
			s.add(c.Alive[i], resp)
		}
	}
	return s
}

// queryNode returns the status of node n, or nil if n does not respond.
func (c *Cluster) queryNode(ctx context.Context, n raftcore.NodeID, groups []raftcore.GroupID) *multiraftv1.NodeStatusResponse {
	all := new(multiraftv1.NodeStatusResponse)
	for chunk := range slices.Chunk(groups, groupsPerQueryMax) {
		req := &multiraftv1.NodeStatusRequest{NodeId: uint64(n)}
		for _, g := range chunk {
			req.GroupIds = append(req.GroupIds, uint64(g))
		}
		resp, err := c.Status(ctx, req)
		// Treat every error as no response. Also check the node ID, because another node may have
		// taken over n's address.
		if err != nil || resp.GetNodeId() != uint64(n) {
			return nil
		}
		all.Hears, all.Replicas = resp.GetHears(), append(all.Replicas, resp.GetReplicas()...)
	}
	return all
}

func (s *statuses) add(n raftcore.NodeID, resp *multiraftv1.NodeStatusResponse) {
	s.responded[n] = true
	for _, peer := range resp.GetHears() {
		s.heard[raftcore.NodeID(peer)] = true
	}
	for _, st := range resp.GetReplicas() {
		if st.GetFailure() != "" {
			continue
		}
		g := raftcore.GroupID(st.GetGroupId())
		s.running[replicaKey{g, n}] = st
		if st.GetRole() == multiraftv1.ReplicaRole_REPLICA_ROLE_LEADER && st.GetTerm() >= s.leaders[g].GetTerm() {
			s.leaders[g] = st
		}
	}
}

// isInSync reports whether node n runs a replica of g that the leader does not report as lagging.
func (s *statuses) isInSync(g raftcore.GroupID, n raftcore.NodeID) bool {
	return s.running[replicaKey{g, n}] != nil && !slices.Contains(s.leaders[g].GetLagging(), uint64(n))
}

func quorumSize(voters []uint64) int { return len(voters)/2 + 1 }
