package kafka

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/internal/topicdefaults"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/api"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/router/settings"
)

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

// problem is why a request about a topic fails: Kafka's code, and a sentence.
type problem struct {
	code int16
	text string
}

func (p *problem) Error() string { return p.text }

// describeProblem is nil for nil.
func describeProblem(err error) (code int16, text *string) {
	var p *problem
	switch {
	case err == nil:
		return 0, nil
	case errors.As(err, &p):
		return p.code, &p.text
	}
	return codeOf(err), kmsg.StringPtr(err.Error())
}

func (c *conn) createTopics(ctx context.Context, req *kmsg.CreateTopicsRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, min(topicTimeoutMax, time.Duration(max(0, req.TimeoutMillis))*time.Millisecond))
	defer cancel()
	resp := kmsg.NewPtrCreateTopicsResponse()
	for _, t := range namedOnce(req.Topics, resp) {
		got := kmsg.NewCreateTopicsResponseTopic()
		got.Topic = t.Topic
		var like settings.Topic
		n, err := c.wanted(t)
		if denied := c.mayCreate(ctx, t.Topic); denied != nil {
			err = denied
		}
		if err == nil {
			err = c.canCreate(n)
		}
		if err == nil {
			like, err = c.judge(settings.Topic{Config: keptByDefault, Replicas: int(n.replicas), BytesMax: c.Seam.RecordBytesMax()}, n.settings)
		}
		if err == nil && !req.ValidateOnly {
			err = c.create(ctx, n)
		}
		if got.ErrorCode, got.ErrorMessage = describeProblem(err); err == nil {
			got.NumPartitions, got.ReplicationFactor, got.Configs = int32(n.partitions), int16(n.replicas), createdWith(like)
			if t, err := c.Seam.Topic(n.name); err == nil {
				got.TopicID = c.topicID(t.GetTopicId())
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
func (c *conn) wanted(t kmsg.CreateTopicsRequestTopic) (creation, error) {
	n := c.byDefault(t.Topic)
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

func (c *conn) byDefault(name string) creation {
	return creation{name: name, partitions: topicdefaults.Partitions, replicas: c.replicasByDefault()}
}

func (c *conn) replicasByDefault() uint32 {
	return uint32(min(topicdefaults.Replicas, len(c.Seam.Table().Meta.Nodes())))
}

// fieldCodes says what is wrong, by the field that metadata name.
var fieldCodes = map[string]*kerr.Error{
	"name": kerr.InvalidTopicException, "partitions": kerr.InvalidPartitions, "replicas": kerr.InvalidReplicationFactor,
}

// mayCreate says whether who asks may make a topic of a name, whatever request it comes with.
func (c *conn) mayCreate(ctx context.Context, name string) error {
	return c.Gate.May(ctx, acl.Create, acl.Resource{Kind: acl.Topic, Name: name}, acl.TheCluster)
}

func (c *conn) canCreate(n creation) error {
	var invalid *metadata.InvalidError
	if err := metadata.ValidateTopic(n.name, n.partitions, n.replicas); errors.As(err, &invalid) {
		return &problem{fieldCodes[invalid.Field].Code, invalid.Reason}
	}
	if _, err := c.Seam.Topic(n.name); err == nil {
		return &problem{kerr.TopicAlreadyExists.Code, "a topic with this name already exists"}
	}
	return nil
}

func (c *conn) create(ctx context.Context, n creation) error {
	err := c.Seam.CreateTopic(ctx, n.name, n.partitions, n.replicas, keptByDefault, n.settings)
	switch api.ReasonOf(err) {
	case reason.TopicExists:
		return &problem{kerr.TopicAlreadyExists.Code, err.Error()}
	case reason.NotEnoughNodes:
		return &problem{kerr.InvalidReplicationFactor.Code, err.Error()}
	case reason.InvalidArgument:
		return &problem{kerr.PolicyViolation.Code, err.Error()}
	}
	return adminProblem(err)
}

// adminProblem is a problem that is not the topic's.
func adminProblem(err error) error {
	if err == nil {
		return nil
	}
	if r := api.ReasonOf(err); r == reason.Plain || r == reason.OutcomeUnknown {
		return &problem{kerr.RequestTimedOut.Code, err.Error()}
	} else if r == reason.NoLeader || r == reason.NotLeader || r == reason.Stopping {
		return &problem{kerr.NotController.Code, err.Error()} // clients look for another one, and try again
	}
	return err
}

// autoCreate makes a topic that somebody uses, where that is wanted.
func (c *conn) autoCreate(ctx context.Context, name string) (*metav1.Topic, error) {
	ctx, cancel := context.WithTimeout(ctx, autoCreateTimeout)
	defer cancel()
	n := c.byDefault(name)
	if err := c.mayCreate(ctx, name); err != nil {
		return nil, err
	}
	if err := c.canCreate(n); err != nil {
		return nil, err
	}
	if err := c.create(ctx, n); err != nil {
		return nil, err
	}
	c.Logger.Info("auto-created topic for a Kafka client", "topic", name, "partitions", n.partitions, "replicas", n.replicas, "retention", settings.RetentionDefault)
	return c.Seam.Topic(name)
}

func (c *conn) deleteTopics(ctx context.Context, req *kmsg.DeleteTopicsRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, min(topicTimeoutMax, time.Duration(max(0, req.TimeoutMillis))*time.Millisecond))
	defer cancel()
	resp := kmsg.NewPtrDeleteTopicsResponse()
	for _, name := range req.TopicNames { // of versions below 6
		req.Topics = append(req.Topics, kmsg.DeleteTopicsRequestTopic{Topic: &name})
	}
	for _, t := range req.Topics {
		got := kmsg.NewDeleteTopicsResponseTopic()
		got.Topic, got.TopicID = t.Topic, t.TopicID
		topic, err := c.lookUp(ctx, req, t.Topic, t.TopicID)
		if err == nil {
			got.Topic = kmsg.StringPtr(topic.GetName())
			err = adminProblem(c.Seam.DeleteTopic(ctx, topic.GetTopicId()))
		}
		got.ErrorCode, got.ErrorMessage = describeProblem(err)
		resp.Topics = append(resp.Topics, got)
	}
	return resp
}
