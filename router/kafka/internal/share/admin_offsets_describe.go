package share

import (
	"cmp"
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/internal/kafkatag"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/router/kafka/internal/handler"
)

type (
	requestedTopic     = kmsg.DescribeShareGroupOffsetsRequestGroupTopic
	describedTopic     = kmsg.DescribeShareGroupOffsetsResponseGroupTopic
	describedPartition = kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition
)

type namedPartition struct {
	topic  string
	number int32
}

// DescribeOffsets serves DescribeShareGroupOffsets. As in Kafka, an unknown group, topic or
// partition is not an error, but has the start offset -1.
func (h *Admin) DescribeOffsets(ctx context.Context, req *kmsg.DescribeShareGroupOffsetsRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	resp := kmsg.NewPtrDescribeShareGroupOffsetsResponse()
	mentions := handler.RepeatCounter[string]{}
	var errs errorEncoder

	for _, g := range req.Groups {
		got := kmsg.DescribeShareGroupOffsetsResponseGroup{GroupID: g.GroupID}
		err := cmp.Or(mentions.Add(g.GroupID), h.admit(ctx, req, g.GroupID))
		if err == nil {
			got.Topics, err = h.describeGroupOffsets(ctx, req, g, &errs)
		}

		got.ErrorCode, got.ErrorMessage = errs.encode(err)
		resp.Groups = append(resp.Groups, got)
	}
	return resp
}

func (h *Admin) describeGroupOffsets(
	ctx context.Context, req kmsg.Request, g kmsg.DescribeShareGroupOffsetsRequestGroup, errs *errorEncoder,
) (topics []describedTopic, err error) {
	var queue *multiraftv1.DescribeQueueResponse
	if h.broker.Table().Meta.IsQueueName(g.GroupID) {
		queue, err = h.broker.QueueAdmin().DescribeQueue(ctx, &multiraftv1.DescribeQueueRequest{Group: g.GroupID})
		if err != nil {
			return nil, err
		}
	}

	states := map[namedPartition]*multiraftv1.QueuePartition{}
	for _, p := range queue.GetPartitions() {
		states[namedPartition{p.GetTopic(), int32(p.GetPartition())}] = p
	}

	if g.Topics == nil {
		g.Topics = h.describableTopics(ctx, queue.GetQueue())
	}

	group, isQueue := h.broker.Table().Meta.ShareGroup(g.GroupID)
	for _, t := range g.Topics {
		got := describedTopic{Topic: t.Topic}
		denied := toKafkaError(h.authorizer.AuthorizeTopic(ctx, req, t.Topic))
		if topic, ok := h.broker.Table().Meta.TopicByName(t.Topic); ok && denied == nil {
			got.TopicID = h.metadataLookup.TopicUUID(topic.GetTopicId())
			if isQueue && group.IsConsumersOnly(topic.GetTopicId()) {
				kafkatag.ConsumersOnly.Mark(&got.UnknownTags)
			}
			if isQueue && group.Config.DeadLetterTopic != "" &&
				!group.StoredSubscription(topic.GetTopicId()).GetDeadLettersUnapproved() {
				kafkatag.DeadLettersApproved.Mark(&got.UnknownTags)
			}
		}

		for _, number := range t.Partitions {
			p := describedPartition{Partition: number, StartOffset: -1, Lag: -1}
			err := denied
			if state, ok := states[namedPartition{t.Topic, number}]; ok && err == nil {
				err = fillOffsets(&p, state)
				if state.GetDead() > 0 && state.GetFirstDeadOffset() < state.GetStartOffset() {
					kafkatag.DeadRecords.Mark(&got.UnknownTags)
				}
			}

			p.ErrorCode, p.ErrorMessage = errs.encode(err)
			got.Partitions = append(got.Partitions, p)
		}
		topics = append(topics, got)
	}
	return topics, h.checkACLsCurrent(ctx, g.GroupID)
}

func (h *Admin) describableTopics(ctx context.Context, queue *multiraftv1.Queue) (all []requestedTopic) {
	for _, t := range queue.GetTopics() {
		if h.authorizer.CanDescribeTopic(ctx, t.GetName()) {
			numbers := partitionNumbers(int32(t.GetPartitions()))
			all = append(all, requestedTopic{Topic: t.GetName(), Partitions: numbers})
		}
	}
	return all
}

func fillOffsets(p *describedPartition, state *multiraftv1.QueuePartition) error {
	if state.GetError() != "" {
		return handler.NewError(kerr.LeaderNotAvailable.Code, state.GetError())
	}

	p.StartOffset = state.GetStartOffset()
	p.LeaderEpoch = handler.LeaderEpoch(state.GetTerm())
	p.Lag = state.GetWaiting() + state.GetLocked() + state.GetDelayed()
	return nil
}
