package admin

import (
	"cmp"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/router/settings"
)

// checkMirrorChange keeps a following topic equal to its source, and a promoted topic safe from a
// late change by its copier. t may be nil.
//
// A topic without a selection accepts every change, because its copier does not mark its requests.
func checkMirrorChange(t *metav1.Topic, field string, isFromSource, isChange bool) error {
	switch {
	case isFromSource && metadata.IsPromoted(t):
		return reason.InvalidField("from_source", "topic %s has been promoted, and no longer follows its source",
			t.GetName())
	case isChange && !isFromSource && metadata.IsFollowing(t) && t.GetMirror().GetSelection() != nil:
		return reason.InvalidField(field, "topic %s is a mirror, whose %s follow its source; change them at "+
			"the source, or after mrctl mirror promote", t.GetName(), field)
	}
	return nil
}

// changesBehavior reports whether c changes how t stores, compacts or deletes records. Tools often
// set the values that a topic already has.
func (s *TopicAdmin) changesBehavior(t *metav1.Topic, c *metav1.AlterTopic) bool {
	before := topicValidationProperties(s.deps, cmp.Or(t.GetConfig(), &metav1.TopicConfig{}), t.GetReplicas())
	after := before
	after.Config = proto.CloneOf(before.Config)
	after.Config.Settings = metadata.MergeSettings(after.Config.GetSettings(), c.GetSettings())

	for i := range settings.KafkaTopicSettings {
		setting := &settings.KafkaTopicSettings[i]
		was, _ := setting.EffectiveValue(before)
		if now, _ := setting.EffectiveValue(after); setting.Support == settings.TakesEffect && now != was {
			return true
		}
	}

	return c.RetentionMs != nil && c.GetRetentionMs() != before.Config.GetRetentionMs() ||
		c.RetentionBytes != nil && c.GetRetentionBytes() != before.Config.GetRetentionBytes() ||
		c.Compacting != nil && c.GetCompacting() != before.Config.GetCompacting()
}
