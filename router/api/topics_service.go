package api

import (
	"cmp"
	"context"

	"google.golang.org/grpc"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/router/settings"
)

// retentionProto is how the API says how long a topic's records are kept.
func retentionProto(c *metav1.TopicConfig) *multiraftv1.Retention {
	return &multiraftv1.Retention{RetentionMs: c.GetRetentionMs(), RetentionBytes: c.GetRetentionBytes()}
}

// topicConfig is the way back; nil where nothing is asked for.
func topicConfig(r *multiraftv1.Retention) *metav1.TopicConfig {
	if r.GetRetentionMs() == 0 && r.GetRetentionBytes() == 0 {
		return nil
	}
	return &metav1.TopicConfig{RetentionMs: r.GetRetentionMs(), RetentionBytes: r.GetRetentionBytes()}
}

// settingsProto is how the API lists settings; settingsOf is the way back.
func settingsProto(list []*metav1.TopicSetting) (all []*multiraftv1.TopicSetting) {
	for _, s := range list {
		all = append(all, &multiraftv1.TopicSetting{Name: s.GetName(), Value: s.Value})
	}
	return all
}

func settingsOf(list []*multiraftv1.TopicSetting) (all []*metav1.TopicSetting) {
	for _, s := range list {
		all = append(all, &metav1.TopicSetting{Name: s.GetName(), Value: s.Value})
	}
	return all
}

// judge returns the config that a topic gets when some of Kafka's settings change.
func (s *seam) judge(c *metav1.TopicConfig, replicas uint32, changes []*metav1.TopicSetting) (*metav1.TopicConfig, error) {
	next, err := settings.Apply(settings.Topic{Config: c, Replicas: int(replicas), BytesMax: s.cfg.RecordBytesMax}, changes)
	if err != nil {
		return nil, badField("settings", "%v", err)
	}
	return next, nil
}

// topicNamer is a request that names a topic, by name or id.
type topicNamer interface {
	GetName() string
	GetTopicId() uint64
}

// topicIDOf resolves a name, as this node knows it. An id stays what it is: the machine judges it.
func topicIDOf(table *dispatch.Table, req topicNamer) (uint64, error) {
	if id := req.GetTopicId(); id != 0 {
		return id, nil
	}
	if req.GetName() == "" {
		return 0, badField("topic", "the request must identify a topic: set the name or topic_id field")
	}
	t, ok := table.Meta.TopicByName(req.GetName())
	if !ok {
		return 0, noTopic(table, "no topic named %.80q", req.GetName())
	}
	return t.GetTopicId(), nil
}

// AlterTopic changes how long a topic's records are kept, and answers when none goes by what was before; or how many replicas
// its partitions should have.
func (s *topicService) AlterTopic(ctx context.Context, req *multiraftv1.AlterTopicRequest) (*multiraftv1.AlterTopicResponse, error) {
	if err := s.enter(); err != nil {
		return nil, err
	}
	defer s.exit()
	ctx, cancel := bounded(ctx)
	defer cancel()
	if req.RetentionMs == nil && req.RetentionBytes == nil && req.Replicas == nil && len(req.GetSettings()) == 0 {
		return nil, badField("retention_ms", "the request changes nothing; set retention_ms, retention_bytes, replicas or settings")
	}
	if err := cmp.Or(s.mayResize(req), s.maySet(req.GetSettings())); err != nil {
		return nil, err
	}
	return atLeader(ctx, s.seam, raftcore.MetadataGroup, lostUnknown,
		func(ctx context.Context, h *dispatch.Hosted) (*multiraftv1.AlterTopicResponse, error) {
			return s.alterHere(ctx, h, req)
		},
		func(ctx context.Context, conn *grpc.ClientConn) (*multiraftv1.AlterTopicResponse, error) {
			return multiraftv1.NewAdminServiceClient(conn).AlterTopic(ctx, req)
		})
}

func (s *topicService) alterHere(ctx context.Context, h *dispatch.Hosted, req *multiraftv1.AlterTopicRequest) (*multiraftv1.AlterTopicResponse, error) {
	id, err := topicIDOf(s.core.Table(), req)
	if err != nil {
		return nil, err
	}
	if req.Replicas != nil && !s.core.Version().Has(raftcore.FeatureAlterReplicationFactor) {
		return nil, s.notYet(replicasAltered, raftcore.FeatureAlterReplicationFactor)
	}
	change, err := s.change(id, req)
	if err != nil {
		return nil, err
	}
	o, err := s.command(ctx, h, &metav1.Command{Command: &metav1.Command_AlterTopic{AlterTopic: change}})
	if err != nil {
		return nil, err
	}
	topic, ok := o.Value.(*metav1.Topic)
	if !ok {
		return nil, fail(reason.ReplicaFailed, "internal error: the metadata state machine returned %T for AlterTopic", o.Value)
	}
	if change.RetentionMs != nil || change.RetentionBytes != nil {
		err = s.renewSettings(ctx, topic)
	}
	return &multiraftv1.AlterTopicResponse{TopicId: id, Retention: retentionProto(topic.GetConfig()), Replicas: topic.GetReplicas(),
		Settings: settingsProto(topic.GetConfig().GetSettings())}, err
}

// change is the command for a request. Settings may change how long records are kept, and may not fit another number of replicas.
func (s *topicService) change(id uint64, req *multiraftv1.AlterTopicRequest) (*metav1.AlterTopic, error) {
	c := &metav1.AlterTopic{TopicId: id, RetentionMs: req.RetentionMs, RetentionBytes: req.RetentionBytes, Replicas: req.Replicas, Settings: settingsOf(req.GetSettings())}
	topic, ok := s.core.Table().Meta.Topic(id)
	if !ok || len(req.GetSettings()) == 0 && (req.Replicas == nil || len(topic.GetConfig().GetSettings()) == 0) {
		return c, nil // the machine judges the rest
	}
	if len(req.GetSettings()) > 0 && !s.core.Version().Has(raftcore.FeatureTopicSettings) {
		return nil, s.notYet(settingsKept, raftcore.FeatureTopicSettings)
	}
	before := topic.GetConfig()
	next, err := s.judge(before, cmp.Or(req.GetReplicas(), topic.GetReplicas()), c.GetSettings())
	if err != nil {
		return nil, err
	}
	if c.RetentionMs == nil && next.GetRetentionMs() != before.GetRetentionMs() {
		c.RetentionMs = &next.RetentionMs
	}
	if c.RetentionBytes == nil && next.GetRetentionBytes() != before.GetRetentionBytes() {
		c.RetentionBytes = &next.RetentionBytes
	}
	return c, nil
}
