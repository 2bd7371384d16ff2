package admin

import (
	"context"
	"time"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// withResponseMargin returns a context that ends shortly before ctx, so that a response is still in time.
func withResponseMargin(ctx context.Context) (context.Context, context.CancelFunc) {
	deadline, ok := ctx.Deadline()
	if !ok {
		return context.WithCancel(ctx)
	}

	left := time.Until(deadline)
	return context.WithTimeout(ctx, left-min(responseDeadlineMargin, left/4))
}

// AwaitLeaders waits until every partition has a leader and the topic is in the local metadata, so
// that ListTopics includes it. It gives up and returns false shortly before ctx expires.
func (s *TopicAdmin) AwaitLeaders(ctx context.Context, topic *metav1.Topic) bool {
	ctx, cancel := withResponseMargin(ctx)
	defer cancel()

	leaderless := map[uint64]*metav1.Partition{}
	for _, p := range topic.GetPartitions() {
		leaderless[p.GetGroupId()] = p
	}

	return s.deps.CallTracker.PollUntil(ctx, func() bool {
		s.removePartitionsWithLeader(ctx, leaderless)
		here, _ := s.deps.Backend.Table().Meta.Topic(topic.GetTopicId())
		return len(here.GetPartitions()) >= len(topic.GetPartitions()) && len(leaderless) == 0
	})
}

// removePartitionsWithLeader deletes from the leaderless map the partitions that now have a leader.
func (s *TopicAdmin) removePartitionsWithLeader(ctx context.Context, leaderless map[uint64]*metav1.Partition) {
	t := s.deps.Backend.Table()
	unknown := map[uint64]*multiraftv1.PartitionInfo{}
	for g, p := range leaderless {
		if st := s.deps.Status.LocalReplicaStatus(t, raftcore.GroupID(g)); st.GetLeader() != 0 {
			delete(leaderless, g)
			continue
		}

		unknown[g] = partitionToResolve(p)
	}

	if len(unknown) == 0 {
		return
	}

	s.deps.Status.FillLeadersFromPeers(ctx, t, unknown)
	for g, info := range unknown {
		if info.GetLeader() != 0 {
			delete(leaderless, g)
		}
	}
}

// partitionToResolve returns the input of FillLeadersFromPeers for p.
func partitionToResolve(p *metav1.Partition) *multiraftv1.PartitionInfo {
	info := &multiraftv1.PartitionInfo{GroupId: p.GetGroupId()}
	for _, m := range metadata.RaftGroupOfPartition(p).Current {
		info.Replicas = append(info.Replicas, uint64(m.Node))
	}
	return info
}

// awaitLocalLeaders waits until this node knows the leaders of a topic's partitions from first on, so
// that its next Metadata response names them. The caller knows that they have been elected.
func (d *Local) awaitLocalLeaders(ctx context.Context, topicID uint64, first int) {
	ctx, cancel := withResponseMargin(ctx)
	defer cancel()
	ctx, cancel = context.WithTimeout(ctx, localMetadataWaitMax)
	defer cancel()

	backend := d.deps.Backend
	d.deps.CallTracker.PollUntil(ctx, func() bool {
		t, _ := backend.Table().Meta.Topic(topicID)
		unknown := map[uint64]*multiraftv1.PartitionInfo{}
		for _, p := range t.GetPartitions()[min(first, len(t.GetPartitions())):] {
			if backend.Leader(raftcore.GroupID(p.GetGroupId())).Node == 0 {
				unknown[p.GetGroupId()] = partitionToResolve(p)
			}
		}

		// Asking is faster than waiting for the leaders' next announcements.
		if core, ok := backend.(*dispatch.Core); ok {
			d.deps.Status.FillLeadersFromPeers(ctx, backend.Table(), unknown)
			for g, info := range unknown {
				core.RecordLeader(raftcore.GroupID(g),
					dispatch.Leader{Node: raftcore.NodeID(info.GetLeader()), Term: info.GetTerm()})
			}
		}
		return len(unknown) == 0
	})
}
