package metadata

import (
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore/leadership"
)

// Names of the topic setting that keeps leaders in some racks. The first also names the cluster-wide
// default.
const (
	SettingLeadersPreference         = "leaders.preference"
	SettingRedpandaLeadersPreference = "redpanda.leaders.preference"
)

// LeaderPreference returns the preference that applies to a topic or to the coordinators.
func (s *State) LeaderPreference(t *metav1.Topic) leadership.Preference {
	own, _ := LookupSetting(t.GetConfig(), SettingLeadersPreference)
	redpanda, _ := LookupSetting(t.GetConfig(), SettingRedpandaLeadersPreference)
	for _, text := range [...]string{own, redpanda, s.ClusterDefaults()[SettingLeadersPreference]} {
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
