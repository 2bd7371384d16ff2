package kafka

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/internal/topicdefaults"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/broker"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/router/settings"
)

// topicHandler creates and deletes topics, and adds partitions.
type topicHandler struct {
	broker  *broker.Direct
	auth    *authorizer
	catalog *catalog
	logger  *slog.Logger
}

const (
	topicTimeoutMax   = 30 * time.Second
	autoCreateTimeout = 5 * time.Second
)

// creation is a topic to be made.
type creation struct {
	name                 string
	partitions, replicas uint32
	settings             []*metav1.TopicSetting
}

// keptByDefault is how long records are kept of a topic whose creator does not say.
var keptByDefault = &metav1.TopicConfig{RetentionMs: settings.RetentionDefault.Milliseconds()}

func (h *topicHandler) createTopics(ctx context.Context, req *kmsg.CreateTopicsRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, min(topicTimeoutMax, time.Duration(max(0, req.TimeoutMillis))*time.Millisecond))
	defer cancel()
	resp := kmsg.NewPtrCreateTopicsResponse()
	for _, t := range namedOnce(req.Topics, resp) {
		got := kmsg.NewCreateTopicsResponseTopic()
		got.Topic = t.Topic
		var like settings.Topic
		n, err := h.wanted(t)
		if denied := h.auth.mayCreate(ctx, t.Topic); denied != nil {
			err = denied
		}
		if err == nil {
			err = h.canCreate(n)
		}
		if err == nil {
			like, err = judge(settings.Topic{Config: keptByDefault, Replicas: int(n.replicas), BytesMax: h.broker.RecordBytesMax()}, n.settings)
		}
		if err == nil && !req.ValidateOnly {
			err = h.create(ctx, n)
		}
		if got.ErrorCode, got.ErrorMessage = describeProblem(err); err == nil {
			got.NumPartitions, got.ReplicationFactor, got.Configs = int32(n.partitions), int16(n.replicas), createdWith(like)
			if t, err := h.broker.Topic(n.name); err == nil {
				got.TopicID = h.catalog.topicID(t.GetTopicId())
			}
		}
		resp.Topics = append(resp.Topics, got)
	}
	return resp
}

// namedOnce leaves out the topics that a request names more than once, and refuses them: it can't mean all that it says.
func namedOnce(topics []kmsg.CreateTopicsRequestTopic, resp *kmsg.CreateTopicsResponse) []kmsg.CreateTopicsRequestTopic {
	mentions := map[string]int{}
	for _, t := range topics {
		if mentions[t.Topic]++; mentions[t.Topic] == 2 {
			got := kmsg.NewCreateTopicsResponseTopic()
			got.Topic, got.ErrorCode, got.ErrorMessage = t.Topic, kerr.InvalidRequest.Code, kmsg.StringPtr("the request lists the same topic more than once")
			resp.Topics = append(resp.Topics, got)
		}
	}
	return slices.DeleteFunc(topics, func(t kmsg.CreateTopicsRequestTopic) bool { return mentions[t.Topic] > 1 })
}

// wanted reads what a request says of a topic.
func (h *topicHandler) wanted(t kmsg.CreateTopicsRequestTopic) (creation, error) {
	n := h.byDefault(t.Topic)
	if len(t.ReplicaAssignment) > 0 {
		return n, &problem{kerr.InvalidReplicaAssignment.Code, "manual replica assignment is not supported: specify a partition count and a replication factor"}
	}
	if t.NumPartitions != -1 {
		n.partitions = uint32(t.NumPartitions)
	}
	if t.ReplicationFactor != -1 {
		n.replicas = uint32(t.ReplicationFactor)
	}
	for _, s := range t.Configs {
		if s.Value != nil { // else it asks for the default
			n.settings = append(n.settings, setting(s.Name, *s.Value))
		}
	}
	return n, nil
}

func (h *topicHandler) byDefault(name string) creation {
	return creation{name: name, partitions: topicdefaults.Partitions, replicas: h.catalog.replicasByDefault()}
}

// fieldCodes says what is wrong, by the field that metadata name.
var fieldCodes = map[string]*kerr.Error{
	"name": kerr.InvalidTopicException, "partitions": kerr.InvalidPartitions, "replicas": kerr.InvalidReplicationFactor,
}

func (h *topicHandler) canCreate(n creation) error {
	var invalid *metadata.InvalidError
	if err := metadata.ValidateTopic(n.name, n.partitions, n.replicas); errors.As(err, &invalid) {
		return &problem{fieldCodes[invalid.Field].Code, invalid.Reason}
	}
	if _, err := h.broker.Topic(n.name); err == nil {
		return &problem{kerr.TopicAlreadyExists.Code, "a topic with this name already exists"}
	}
	return nil
}

func (h *topicHandler) create(ctx context.Context, n creation) error {
	err := h.broker.CreateTopic(ctx, n.name, n.partitions, n.replicas, keptByDefault, n.settings)
	switch reason.Of(err) {
	case reason.TopicExists:
		return &problem{kerr.TopicAlreadyExists.Code, err.Error()}
	case reason.NotEnoughNodes:
		return &problem{kerr.InvalidReplicationFactor.Code, err.Error()}
	case reason.InvalidArgument:
		return &problem{kerr.PolicyViolation.Code, err.Error()}
	}
	return adminProblem(err)
}

// autoCreate makes a topic that somebody uses, where that is wanted.
func (h *topicHandler) autoCreate(ctx context.Context, name string) (*metav1.Topic, error) {
	ctx, cancel := context.WithTimeout(ctx, autoCreateTimeout)
	defer cancel()
	n := h.byDefault(name)
	if err := h.auth.mayCreate(ctx, name); err != nil {
		return nil, err
	}
	if err := h.canCreate(n); err != nil {
		return nil, err
	}
	if err := h.create(ctx, n); err != nil {
		return nil, err
	}
	h.logger.Info("auto-created topic for a Kafka client", "topic", name, "partitions", n.partitions, "replicas", n.replicas, "retention", settings.RetentionDefault)
	return h.broker.Topic(name)
}

func (h *topicHandler) deleteTopics(ctx context.Context, req *kmsg.DeleteTopicsRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, min(topicTimeoutMax, time.Duration(max(0, req.TimeoutMillis))*time.Millisecond))
	defer cancel()
	resp := kmsg.NewPtrDeleteTopicsResponse()
	for _, name := range req.TopicNames { // of versions below 6
		req.Topics = append(req.Topics, kmsg.DeleteTopicsRequestTopic{Topic: &name})
	}
	for _, t := range req.Topics {
		got := kmsg.NewDeleteTopicsResponseTopic()
		got.Topic, got.TopicID = t.Topic, t.TopicID
		topic, err := h.auth.lookUp(ctx, req, t.Topic, t.TopicID)
		if err == nil {
			got.Topic = kmsg.StringPtr(topic.GetName())
			err = adminProblem(h.broker.DeleteTopic(ctx, topic.GetTopicId()))
		}
		got.ErrorCode, got.ErrorMessage = describeProblem(err)
		resp.Topics = append(resp.Topics, got)
	}
	return resp
}

// createPartitions gives topics more partitions.
func (h *topicHandler) createPartitions(ctx context.Context, req *kmsg.CreatePartitionsRequest) kmsg.Response {
	ctx, cancel := patience(ctx, req.TimeoutMillis)
	defer cancel()
	resp := kmsg.NewPtrCreatePartitionsResponse()
	for i, t := range req.Topics {
		got := kmsg.NewCreatePartitionsResponseTopic()
		got.Topic = t.Topic
		var err error
		if slices.ContainsFunc(req.Topics[:i], func(o kmsg.CreatePartitionsRequestTopic) bool { return o.Topic == t.Topic }) {
			err = &problem{kerr.InvalidRequest.Code, "the request lists the same topic more than once"}
		} else {
			err = h.extend(ctx, req, t)
		}
		got.ErrorCode, got.ErrorMessage = describeProblem(err)
		resp.Topics = append(resp.Topics, got)
	}
	return resp
}

func (h *topicHandler) extend(ctx context.Context, req *kmsg.CreatePartitionsRequest, want kmsg.CreatePartitionsRequestTopic) error {
	t, err := h.auth.lookUp(ctx, req, &want.Topic, [16]byte{})
	if err != nil {
		return err
	}
	switch have := len(t.GetPartitions()); {
	case int(want.Count) <= have:
		return &problem{kerr.InvalidPartitions.Code, fmt.Sprintf("cannot set the partition count to %d: the topic already has %d partitions, and the count can only be increased", want.Count, have)}
	case want.Count > metadata.PartitionsMax:
		return &problem{kerr.InvalidPartitions.Code, fmt.Sprintf("a topic can have at most %d partitions", metadata.PartitionsMax)}
	case len(want.Assignment) > 0:
		return &problem{kerr.InvalidReplicaAssignment.Code, "manual replica assignment is not supported: specify only the partition count"}
	case req.ValidateOnly:
		return nil
	}
	err = h.broker.AddPartitions(ctx, t, uint32(want.Count))
	switch reason.Of(err) {
	case reason.InvalidArgument: // somebody else has added some, or the cluster has too many
		return &problem{kerr.InvalidPartitions.Code, err.Error()}
	case reason.NotEnoughNodes:
		return &problem{kerr.InvalidReplicationFactor.Code, err.Error()}
	}
	return adminProblem(err)
}
