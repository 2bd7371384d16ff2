package broker

import (
	"math"

	"github.com/multiraftd/multiraftd/router/settings"
)

// topicAppendSettings returns the settings of a topic that affect an append.
func (s *batchValidator) topicAppendSettings(topic uint64) settings.AppendRules {
	meta := s.backend.Table().Meta

	// An unknown topic is nil and gets the default settings.
	t, _ := meta.Topic(topic)
	rules := settings.AppendRulesOf(t.GetConfig())
	if rules.BatchBytesMax == math.MaxInt {
		rules.BatchBytesMax = settings.DefaultsOf(meta).BatchBytesMax()
	}
	return rules
}
