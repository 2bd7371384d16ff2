package inspect

import (
	"cmp"
	"context"
	"slices"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/insync"
	"github.com/multiraftd/multiraftd/raftcore/leadership"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/access"
)

// RaftGroupSummary returns the status summary of the local replica of g, or false if no such
// replica is running. It does not query other nodes.
func (s *StatusReporter) RaftGroupSummary(g raftcore.GroupID) (GroupSummary, bool) {
	return s.statusCollector.RaftGroupSummary(g)
}

// TransferReason returns why the leader of g has last changed, or ReasonUnknown after an ordinary election.
func (s *StatusReporter) TransferReason(g raftcore.GroupID) leadership.Reason {
	if h, ok := s.deps.Backend.Table().Replica(g); ok {
		if st := h.Status.Load(); st != nil {
			return h.Status.TransferReason(st.Term)
		}
	}
	return leadership.ReasonUnknown
}

// OldestTransaction returns the open transaction that holds back the last stable offset of the local
// replica of g, or nil if there is none.
func (s *StatusReporter) OldestTransaction(g raftcore.GroupID) *multiraftv1.OldestTransaction {
	if h, ok := s.deps.Backend.Table().Replica(g); ok {
		if st := h.Status.Load(); st != nil {
			return oldestTransactionToAPI(st)
		}
	}
	return nil
}

// LocalRaftGroupSummaries returns the status summaries of all running local replicas, sorted by
// Raft group.
func (s *StatusReporter) LocalRaftGroupSummaries() []GroupSummary {
	groups := s.deps.Backend.Table().Groups()
	all := make([]GroupSummary, 0, len(groups))
	for _, g := range groups {
		if st, ok := s.statusCollector.RaftGroupSummary(g); ok {
			all = append(all, st)
		}
	}
	return all
}

// NodeStatuses is the result of a status query to all nodes.
type NodeStatuses struct {
	// Nodes holds the status of each node that responded, without its replica list.
	Nodes map[raftcore.NodeID]*multiraftv1.NodeStatusResponse
	// Groups has a summary of every Raft group that any node reported, sorted by group ID.
	Groups []GroupSummary
	// OutOfSync lists, by Raft group, the member nodes that run no replica or whose replica lags
	// behind the leader. A Raft group without such members has no entry.
	OutOfSync map[raftcore.GroupID][]raftcore.NodeID
	// OldestTransactions holds, by Raft group, the open transaction that holds back the last stable
	// offset, as reported by the leader.
	OldestTransactions map[raftcore.GroupID]*multiraftv1.OldestTransaction
	// RemoteBytes holds, by Raft group, the size of the records in the bucket, as reported by the leader.
	RemoteBytes map[raftcore.GroupID]int64
}

// QueryAllNodes asks every live node for its status and the status of its replicas. It runs with
// this node's permissions, so the caller must check ACLs before showing the result to a client.
func (s *StatusReporter) QueryAllNodes(ctx context.Context) *NodeStatuses {
	meta := s.deps.Backend.Table().Meta
	found := &NodeStatuses{
		Groups:             s.LocalRaftGroupSummaries(),
		OldestTransactions: map[raftcore.GroupID]*multiraftv1.OldestTransaction{},
		RemoteBytes:        map[raftcore.GroupID]int64{},
	}
	found.Nodes = s.statusCollector.QueryNodesConcurrently(access.ContextWithoutCaller(ctx), s.liveNodes(),
		func(ctx context.Context, n raftcore.NodeID) (*multiraftv1.NodeStatusResponse, error) {
			return s.statusCollector.QueryNodeStatus(ctx, n, &multiraftv1.NodeStatusRequest{})
		})
	var others []GroupSummary

	running := map[raftcore.GroupID][]*multiraftv1.ReplicaStatus{}
	disks := map[raftcore.NodeID]multiraftv1.DiskSpace{}
	for _, resp := range found.Nodes { // order does not matter: the summaries are sorted below
		for _, st := range resp.GetReplicas() {
			g := raftcore.GroupID(st.GetGroupId())
			if st.GetFailure() != "" || g == raftcore.MetadataGroup {
				continue
			}

			running[g] = append(running[g], st)
			if t := st.GetOldestTransaction(); t != nil && st.GetRole() == multiraftv1.ReplicaRole_REPLICA_ROLE_LEADER {
				found.OldestTransactions[g] = t
			}
			if t := st.GetTiering(); t != nil && st.GetRole() == multiraftv1.ReplicaRole_REPLICA_ROLE_LEADER {
				found.RemoteBytes[g] = t.GetRemoteBytes()
			}

			_, local := slices.BinarySearchFunc(found.Groups, g, func(st GroupSummary, id raftcore.GroupID) int {
				return cmp.Compare(st.Group, id)
			})
			if !local {
				others = append(others, GroupSummary{
					g, raftcore.NodeID(st.GetLeader()), st.GetLogStart(), st.GetHighWatermark(), st.GetRecordBytes(),
				})
			}
		}

		disks[raftcore.NodeID(resp.GetNodeId())] = resp.GetDiskSpace()
		resp.Replicas = nil
	}

	found.Groups = mergeRaftGroupSummaries(found.Groups, others)
	found.OutOfSync = map[raftcore.GroupID][]raftcore.NodeID{}
	meta.Groups(func(g metadata.Group) bool {
		if nodes := outOfSyncNodes(g, running[g.ID], disks); len(nodes) > 0 {
			found.OutOfSync[g.ID] = nodes
		}
		return true
	})
	return found
}

// liveNodes returns this node and the nodes that have been in contact recently.
func (s *StatusReporter) liveNodes() (nodes []raftcore.NodeID) {
	live := s.deps.Backend.Liveness()
	for _, n := range s.deps.Backend.Table().Meta.Nodes() {
		if id := raftcore.NodeID(n.GetNodeId()); id == s.deps.Backend.Node() || live.Alive(id) {
			nodes = append(nodes, id)
		}
	}
	return nodes
}

// outOfSyncNodes returns the member nodes of Raft group g that run no replica, or whose replica
// is not in sync. The running argument holds the status of each running replica. If several
// replicas report that they lead, it uses the one with the highest term, because a deposed leader
// may not have stepped down yet.
func outOfSyncNodes(g metadata.Group, running []*multiraftv1.ReplicaStatus,
	disks map[raftcore.NodeID]multiraftv1.DiskSpace) (nodes []raftcore.NodeID) {
	var leader *multiraftv1.ReplicaStatus
	for _, st := range running {
		if st.GetRole() == multiraftv1.ReplicaRole_REPLICA_ROLE_LEADER && st.GetTerm() >= leader.GetTerm() {
			leader = st
		}
	}

	for _, m := range g.Current {
		i := slices.IndexFunc(running, func(st *multiraftv1.ReplicaStatus) bool {
			return st.GetNodeId() == uint64(m.Node)
		})
		if i < 0 || !insync.Replica(leader, running[i], disks[m.Node]) {
			nodes = append(nodes, m.Node)
		}
	}

	return nodes
}

// mergeRaftGroupSummaries merges two lists of replica summaries. For each Raft group, it keeps the
// summary with the largest high watermark.
func mergeRaftGroupSummaries(local, remote []GroupSummary) []GroupSummary {
	all := append(local, remote...)
	slices.SortFunc(all, func(a, b GroupSummary) int {
		return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(b.End, a.End))
	})
	return slices.CompactFunc(all, func(a, b GroupSummary) bool { return a.Group == b.Group })
}
