package broker

import "github.com/multiraftd/multiraftd/router/settings"

// topicAppendSettings returns the settings of a topic that affect an append.
func (s *batchValidator) topicAppendSettings(topic uint64) settings.AppendRules {
	// An unknown topic is nil and gets the default settings.
	t, _ := s.backend.Table().Meta.Topic(topic)
	return settings.AppendRulesOf(t.GetConfig())
}
