package broker

import (
	"github.com/multiraftd/multiraftd/router/settings"
)

// topicAppendSettings returns the settings of a topic that affect an append.
func (s *batchValidator) topicAppendSettings(topic uint64) settings.AppendRules {
	meta := s.backend.Table().Meta

	// An unknown topic is nil and gets the default settings.
	t, _ := meta.Topic(topic)
	return settings.EffectiveAppendRules(meta, t.GetConfig())
}
