package remote

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/internal/remoteformat"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/reason"
)

const (
	// consumersInterval is the time between two reads of the committed offsets. Each consumer group costs a
	// request, so the time is at least consumersIntervalPerGroup for each.
	consumersInterval         = 10 * time.Second
	consumersIntervalPerGroup = 20 * time.Millisecond
)

// ConsumerGroups reads the consumer groups of all coordinators.
type ConsumerGroups interface {
	ListConsumerGroups(
		context.Context, *multiraftv1.ListConsumerGroupsRequest,
	) (*multiraftv1.ListConsumerGroupsResponse, error)
	DescribeConsumerGroup(
		context.Context, *multiraftv1.DescribeConsumerGroupRequest,
	) (*multiraftv1.DescribeConsumerGroupResponse, error)
}

// keepConsumersCurrent writes the committed offsets in tiered topics while this node writes the catalog. It is
// a loop of its own, so that an unavailable coordinator delays no ACL.
func (m *Monitor) keepConsumersCurrent(ctx context.Context, groups ConsumerGroups) {
	var written *remoteformat.Consumers
	var writtenAt time.Time
	isFailing := false

	for wait := pollInterval; async.Sleep(ctx, wait); {
		if wait = pollInterval; !m.mayDescribeCluster() {
			written = nil
			m.recordProblem(&m.consumersProblem, nil)
			continue
		}

		consumers, count, err := m.readConsumers(access.ContextWithoutCaller(ctx), groups)
		wait = max(consumersInterval, time.Duration(count)*consumersIntervalPerGroup)
		if err != nil && !isFailing && ctx.Err() == nil { // health reports the coordinators themselves
			m.deps.Config.Logger.Warn("cannot copy the committed offsets to the remote storage; the node keeps trying",
				"err", err)
		}

		isFailing = err != nil
		if isFailing || time.Since(writtenAt) < m.tokenLifetime() && reflect.DeepEqual(consumers, written) {
			continue
		}

		data, err := consumers.Encode()
		if err == nil {
			err = m.putDescription(remoteformat.ConsumersName, data)
		}
		if ctx.Err() != nil {
			return
		}

		if written, writtenAt = consumers, time.Now(); err != nil {
			written = nil
		}
		m.recordProblem(&m.consumersProblem, err)
	}
}

// readConsumers also returns the number of consumer groups in the cluster.
func (m *Monitor) readConsumers(ctx context.Context, groups ConsumerGroups) (*remoteformat.Consumers, int, error) {
	listCtx, cancel := request.WithDefaultTimeout(ctx)
	defer cancel()

	listed, err := groups.ListConsumerGroups(listCtx, &multiraftv1.ListConsumerGroupsRequest{})
	if err != nil {
		return nil, 0, fmt.Errorf("list the consumer groups: %w", err)
	}

	all := listed.GetGroups()
	byGroup := make([][]remoteformat.Offsets, len(all))
	err = async.Try(ctx, concurrentReadsMax, len(all), func(ctx context.Context, i int) error {
		ctx, cancel := request.WithDefaultTimeout(ctx)
		defer cancel()

		req := &multiraftv1.DescribeConsumerGroupRequest{Group: all[i].GetGroup(), SkipLag: true}
		resp, err := groups.DescribeConsumerGroup(ctx, req)
		if err != nil && reason.FromError(err) != reason.UnknownConsumerGroup {
			return fmt.Errorf("read the consumer group %q: %w", req.GetGroup(), err)
		}

		byGroup[i] = m.offsetsInTieredTopics(resp)
		return nil
	})
	return &remoteformat.Consumers{Recovery: m.storage.Recovery, Offsets: slices.Concat(byGroup...)}, len(all), err
}

// offsetsInTieredTopics relies on the positions being sorted by topic.
func (m *Monitor) offsetsInTieredTopics(g *multiraftv1.DescribeConsumerGroupResponse) (all []remoteformat.Offsets) {
	meta := m.storage.Metadata()
	for _, p := range g.GetPositions() {
		t, _ := meta.Topic(p.GetTopicId())
		if !t.GetConfig().GetWasTiered() || int(p.GetPartition()) >= len(t.GetPartitions()) {
			continue
		}

		if len(all) == 0 || all[len(all)-1].TopicID != p.GetTopicId() {
			none := slices.Repeat([]int64{remoteformat.NoOffset}, len(t.GetPartitions()))
			all = append(all, remoteformat.Offsets{Group: g.GetGroup(), TopicID: p.GetTopicId(), ByPartition: none})
		}
		if p.Committed != nil {
			all[len(all)-1].ByPartition[p.GetPartition()] = p.GetCommitted()
		}
	}
	return all
}
