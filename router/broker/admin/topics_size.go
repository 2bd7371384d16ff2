package admin

import (
	"context"
	"maps"
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// topicSizeBytes returns the size of a topic's records, counting one replica per partition, or 0
// if any partition's size is unknown. Other nodes are queried only
// for partitions without a local replica.
func (s *TopicAdmin) topicSizeBytes(ctx context.Context, t *metav1.Topic) (bytes uint64) {
	ask := map[raftcore.NodeID][]uint64{}
	missing := 0
	for _, p := range t.GetPartitions() {
		if st, ok := s.deps.Status.RaftGroupSummary(raftcore.GroupID(p.GetGroupId())); ok {
			bytes += uint64(st.Bytes)
			continue
		}

		missing++
		for _, m := range metadata.PlacedReplicas(p) {
			if n := raftcore.NodeID(m.GetNodeId()); s.deps.Backend.Liveness().Alive(n) {
				ask[n] = append(ask[n], p.GetGroupId())
				break
			}
		}
	}

	if missing == 0 {
		return bytes
	}

	nodes := make([]raftcore.NodeID, 0, len(ask))
	for n := range ask { // the nodes are queried concurrently, so the order does not matter
		nodes = append(nodes, n)
	}

	for _, resp := range s.deps.Status.QueryNodesConcurrently(ctx, nodes,
		func(ctx context.Context, n raftcore.NodeID) (*multiraftv1.NodeStatusResponse, error) {
			return s.deps.Status.QueryNodeStatus(ctx, n, &multiraftv1.NodeStatusRequest{GroupIds: ask[n]})
		}) {
		for _, st := range resp.GetReplicas() {
			bytes += uint64(st.GetRecordBytes())
			missing--
		}
	}

	if missing > 0 {
		return 0
	}
	return bytes
}

// isKnownToBeEmpty reports whether the leaders of all partitions of a topic report no records. A follower
// may lag, and a size of 0 does not rule out records in a bucket.
func (s *TopicAdmin) isKnownToBeEmpty(ctx context.Context, t *metav1.Topic) bool {
	ask := map[raftcore.NodeID][]uint64{}
	for _, p := range t.GetPartitions() {
		leader := s.deps.Backend.Leader(raftcore.GroupID(p.GetGroupId())).Node
		if leader == 0 || !s.deps.Alive(leader) {
			return false
		}
		ask[leader] = append(ask[leader], p.GetGroupId())
	}

	empty := 0
	for _, resp := range s.deps.Status.QueryNodesConcurrently(ctx, slices.Collect(maps.Keys(ask)),
		func(ctx context.Context, n raftcore.NodeID) (*multiraftv1.NodeStatusResponse, error) {
			return s.deps.Status.QueryNodeStatus(ctx, n, &multiraftv1.NodeStatusRequest{GroupIds: ask[n]})
		}) { // only counts, so order does not matter
		for _, st := range resp.GetReplicas() {
			if st.GetFailure() == "" && st.GetApplied() >= st.GetCommit() && st.GetLogStart() == st.GetHighWatermark() {
				empty++
			}
		}
	}
	return empty == len(t.GetPartitions())
}
