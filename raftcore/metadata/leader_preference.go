package metadata

import (
	"github.com/multiraftd/multiraftd/internal/topicsetting"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore/leadership"
)

// LeaderPreference returns the preference that applies to a topic or to the coordinators.
func (s *State) LeaderPreference(t *metav1.Topic) leadership.Preference {
	own, _ := LookupSetting(t.GetConfig(), topicsetting.LeadersPreference)
	redpanda, _ := LookupSetting(t.GetConfig(), topicsetting.RedpandaLeadersPreference)
	for _, text := range [...]string{own, redpanda, s.ClusterDefaults()[topicsetting.LeadersPreference]} {
		if text == "" {
			continue
		}

		// The proposer has validated the text, so only a later release can have stored an invalid one.
		if p, err := leadership.ParsePreference(text); err == nil {
			return p
		}
	}
	return leadership.Preference{}
}
