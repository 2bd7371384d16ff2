package admin

import (
	"context"
	"maps"
	"time"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// The pause between two queries for the leaders of a topic doubles within these bounds.
const (
	leaderQueryPauseMin = 10 * time.Millisecond
	leaderQueryPauseMax = 200 * time.Millisecond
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

	isReady := func(t *dispatch.Table) bool {
		maps.DeleteFunc(leaderless, func(g uint64, _ *metav1.Partition) bool {
			h, ok := t.Replica(raftcore.GroupID(g))
			return ok && h.Status.Load() != nil && h.Status.Load().Leader != 0
		})

		here, _ := t.Meta.Topic(topic.GetTopicId())
		return len(here.GetPartitions()) >= len(topic.GetPartitions()) && len(leaderless) == 0
	}

	// A local replica reports its leader at once. For the other partitions, the peers must be asked.
	for pause := leaderQueryPauseMin; ; pause = min(2*pause, leaderQueryPauseMax) {
		pauseCtx, cancel := context.WithTimeout(ctx, pause)
		ready := s.deps.AwaitTable(pauseCtx, isReady)
		cancel()

		if ready || ctx.Err() != nil || s.deps.CallTracker.DrainStartedCtx.Err() != nil {
			return ready
		}
		s.removePartitionsWithLeader(ctx, leaderless)
	}
}

// removePartitionsWithLeader deletes from the leaderless map the partitions whose leader a peer knows.
func (s *TopicAdmin) removePartitionsWithLeader(ctx context.Context, leaderless map[uint64]*metav1.Partition) {
	unknown := map[uint64]*multiraftv1.PartitionInfo{}
	for g, p := range leaderless {
		unknown[g] = partitionToResolve(p)
	}

	s.deps.Status.FillLeadersFromPeers(ctx, s.deps.Backend.Table(), unknown)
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
