package broker

import (
	"slices"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/internal/health"
)

// This file decides whether a node can be stopped, is drained or can be removed. Its functions
// neither block nor query other nodes, so the simulator runs them too.

// NewClusterViewInput returns the part of a cluster view that the local node knows. The caller adds
// the nodes' status responses and the time.
func NewClusterViewInput(b Backend) health.ClusterViewInput {
	t := b.Table()
	in := health.ClusterViewInput{
		LocalNode:      b.Node(),
		Meta:           t.Meta,
		ClusterVersion: b.Version(),
		Nodes:          []raftcore.NodeID{b.Node()},
		ReplicaNodes:   func(g raftcore.GroupID) []raftcore.NodeID { return replicaNodes(t, g) },
	}

	for _, n := range t.Meta.Nodes() {
		if id := raftcore.NodeID(n.GetNodeId()); id != in.LocalNode {
			in.Nodes = append(in.Nodes, id)
		}
	}
	return in
}

// NewClusterView returns the view on which the health report and the CanStop response are based.
func NewClusterView(in health.ClusterViewInput) *health.ClusterView { return health.NewClusterView(in) }

// DrainProgress returns what is left on node n. b must be the metadata leader. status is the
// response of node n, or nil if n is down.
func DrainProgress(b Backend, n raftcore.NodeID, status *multiraftv1.NodeStatusResponse) *multiraftv1.DrainNodeResponse {
	meta := b.Table().Meta
	resp := &multiraftv1.DrainNodeResponse{}
	meta.Groups(func(g metadata.Group) bool {
		if slices.ContainsFunc(g.Placed(), func(m metadata.Member) bool { return m.Node == n }) {
			resp.ReplicasLeft++
		}
		return true
	})

	t, _ := meta.Target(raftcore.MetadataGroup)
	resp.Votes = slices.Contains(t.Nodes(), n)
	if h, hosted := b.Table().Hosted(raftcore.MetadataGroup); hosted && h.Board.Load() != nil {
		resp.Votes = resp.Votes || slices.Contains(h.Board.Load().Voters, n) || h.Board.Load().Joint
	}

	for _, st := range status.GetReplicas() {
		if st.GetRole() == multiraftv1.ReplicaRole_REPLICA_ROLE_LEADER {
			resp.LeadersLeft++
		}
	}

	resp.Done = resp.ReplicasLeft == 0 && resp.LeadersLeft == 0 && !resp.Votes
	for _, f := range b.Findings() {
		if f.Node == n && !resp.Done {
			resp.Stuck, resp.Try = f.What+": "+f.Why, f.Try
		}
	}
	return resp
}
