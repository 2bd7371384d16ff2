package queues

import (
	"context"
	"maps"
	"time"

	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/internal/queuecontrol"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/share"
	"github.com/multiraftd/multiraftd/router/broker/health"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

const (
	// partitionQueriesMax limits the concurrent queries of one DescribeQueue call.
	partitionQueriesMax = 32
	describeWaitMax     = 30 * time.Second
)

// ListQueues lists all queues. It uses the local metadata if the metadata leader is unreachable.
func (s *Admin) ListQueues(
	ctx context.Context, req *multiraftv1.ListQueuesRequest,
) (*multiraftv1.ListQueuesResponse, error) {
	ctx, endCall, err := request.BeginCall(ctx, s.deps.CallTracker)
	if err != nil {
		return nil, err
	}
	defer endCall()

	if resp, ok := request.QueryMetadataLeader[multiraftv1.ListQueuesResponse](ctx, s.deps.Routes, req); ok {
		return resp, nil
	}

	meta := s.meta()
	resp := &multiraftv1.ListQueuesResponse{SupportsDelays: true}
	for _, g := range meta.ShareGroups() {
		resp.Queues = append(resp.Queues, queueToAPI(meta, g))
	}
	return resp, nil
}

// DescribeQueue returns a queue with the counts of its partitions.
func (s *Admin) DescribeQueue(
	ctx context.Context, req *multiraftv1.DescribeQueueRequest,
) (*multiraftv1.DescribeQueueResponse, error) {
	ctx, endCall, err := request.BeginCall(ctx, s.deps.CallTracker)
	if err != nil {
		return nil, err
	}
	defer endCall()

	if _, ok := s.meta().ShareGroup(req.GetGroup()); ok {
		return s.describeSelected(ctx, req)
	}

	// The queue may be newer than this node's metadata.
	return request.RunAtLeader(ctx, s.deps.Routes, raftcore.MetadataGroup, request.ConnLostSafeToRetry, req,
		func(ctx context.Context, _ *dispatch.ReplicaHandle) (*multiraftv1.DescribeQueueResponse, error) {
			return s.describeSelected(ctx, req)
		})
}

func (s *Admin) describe(ctx context.Context, name string) (*multiraftv1.DescribeQueueResponse, error) {
	return s.describeSelected(ctx, &multiraftv1.DescribeQueueRequest{Group: name})
}

func (s *Admin) describeSelected(
	ctx context.Context, req *multiraftv1.DescribeQueueRequest,
) (*multiraftv1.DescribeQueueResponse, error) {
	name := req.GetGroup()
	table := s.deps.Backend.Table()
	g, ok := table.Meta.ShareGroup(name)
	if !ok {
		return nil, request.UnknownQueue(table, name)
	}

	resp := &multiraftv1.DescribeQueueResponse{Queue: withDefaults(queueToAPI(table.Meta, g))}
	for _, t := range resp.GetQueue().GetTopics() {
		for p := range t.GetPartitions() {
			if req.Partition != nil && p != req.GetPartition() {
				continue
			}
			resp.Partitions = append(resp.Partitions,
				&multiraftv1.QueuePartition{Topic: t.GetName(), TopicId: t.GetTopicId(), Partition: p})
		}
	}

	// The protocol adapter removes the topics that the caller may not describe.
	ctx, cancel := withPartOfDeadline(asThisNode(ctx), describeWaitMax)
	defer cancel()

	// All partitions share one period for retries, so that unavailable ones cannot hold the slots
	// for long.
	retryCtx, stopRetries := withPartOfDeadline(ctx, request.StatusTimeout)
	defer stopRetries()

	async.ForEach(partitionQueriesMax, len(resp.GetPartitions()), func(i int) {
		resp.Partitions[i] = s.describePartition(ctx, retryCtx, name, resp.GetPartitions()[i])
	})
	return resp, nil
}

// describePartition returns the counts of p, or else p with its Error set. Until retryCtx ends, it
// repeats a query that did not reach the leader.
func (s *Admin) describePartition(
	ctx, retryCtx context.Context, group string, p *multiraftv1.QueuePartition,
) *multiraftv1.QueuePartition {
	req := &multiraftv1.DescribeQueuePartitionRequest{
		Group: group, TopicId: p.GetTopicId(), Partition: p.GetPartition(),
	}

	var resp *multiraftv1.DescribeQueuePartitionResponse
	var err error
	s.deps.CallTracker.PollUntil(retryCtx, func() bool {
		ctx, cancel := context.WithTimeout(ctx, request.StatusTimeout)
		defer cancel()

		resp, err = s.queues.DescribeQueuePartition(ctx, req)
		r := reason.FromError(err)
		return r != reason.NoLeader && r != reason.NotLeader
	})
	if err != nil {
		p.Error = err.Error()
		return p
	}
	return resp.GetPartition()
}

func queueToAPI(meta *metadata.State, g *metadata.ShareGroup) *multiraftv1.Queue {
	q := &multiraftv1.Queue{Group: g.GetName(), Settings: maps.Clone(g.GetSettings())}
	q.RecreatedTopics = meta.RecreatedTopics(g, false)
	for _, t := range meta.SubscribedTopics(g) {
		q.Topics = append(q.Topics, &multiraftv1.QueueTopic{
			Name: t.GetName(), TopicId: t.GetTopicId(), Partitions: uint32(len(t.GetPartitions())),
			ConsumersOnly: g.IsConsumersOnly(t.GetTopicId()),
			IsFromRestore: g.StoredSubscription(t.GetTopicId()).GetIsFromRestore(),

			AwaitsPromotion:       g.AwaitsPromotion(t),
			DeadLettersUnapproved: g.MustCheckDeadLetterReaders(t.GetTopicId()),
		})
	}
	return q
}

func withDefaults(q *multiraftv1.Queue) *multiraftv1.Queue {
	q.Defaults = map[string]string{}
	for _, key := range share.ConfigKeys {
		if _, isSet := q.GetSettings()[key.Name]; !isSet {
			q.Defaults[key.Name] = key.Default
		}
	}
	return q
}

// LocalReport returns the state and the health of the queue partitions that this node leads.
func (s *Admin) LocalReport() health.QueueReport {
	table := s.deps.Backend.Table()
	var partitions []health.QueuePartition
	for _, state := range s.queues.LocalStates() {
		g, hasGroup := table.Meta.ShareGroup(state.Group)
		t, _ := table.Meta.Topic(state.GetTopicId())
		if !hasGroup || int(state.GetPartition()) >= len(t.GetPartitions()) {
			continue // deleted since the state was cached
		}

		if queuecontrol.IsTrackingQueue(state.Group) {
			continue
		}

		p := health.QueuePartition{
			QueuePartition: state.QueuePartition,
			Group:          g,
			Retention:      dispatch.RetentionPolicyOf(t),
		}
		h, isHosted := table.Replica(raftcore.GroupID(t.GetPartitions()[state.GetPartition()].GetGroupId()))
		if isHosted && h.Status.Load() != nil {
			p.LogBytes = h.Status.Load().Bytes
		}
		partitions = append(partitions, p)
	}

	return s.health.Check(table.Meta, partitions, s.nowMillis())
}

// LocalBacklogs returns the waiting, locked and delayed records in the queue partitions that this
// node leads. It reads only the monitor's counts.
func (s *Admin) LocalBacklogs() (all []*multiraftv1.Backlog) {
	meta := s.meta()
	for _, state := range s.queues.LocalStates() {
		t, _ := meta.Topic(state.GetTopicId())
		if int(state.GetPartition()) >= len(t.GetPartitions()) {
			continue // deleted since the state was cached
		}
		if len(all) == 0 || all[len(all)-1].GetName() != state.Group {
			all = append(all, &multiraftv1.Backlog{Name: state.Group})
		}

		b := all[len(all)-1]
		b.GroupIds = append(b.GroupIds, t.GetPartitions()[state.GetPartition()].GetGroupId())
		b.Records = append(b.Records, state.GetWaiting()+state.GetLocked()+state.GetDelayed())
	}
	return all
}
