package settings

import (
	"errors"
	"strings"
	"unicode"

	"github.com/multiraftd/multiraftd/internal/topicsetting"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore/leadership"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

const leadersPreferenceDescription = "The racks in which leaders should be. " +
	"With ordered_racks, an earlier rack is better than a later one."

// IsLeadersPreference reports whether name is one of the two names of leaders.preference.
func IsLeadersPreference(name string) bool {
	return name == topicsetting.LeadersPreference || name == topicsetting.RedpandaLeadersPreference
}

// checkLeadersPreference is stricter than the parser, because rack names are printed to terminals
// and logs.
func checkLeadersPreference(_ TopicProperties, v string) error {
	if strings.ContainsFunc(v, unicode.IsControl) {
		return errors.New("the value must not contain control characters")
	}

	_, err := leadership.ParsePreference(v)
	return err
}

// checkOneLeadersPreference rejects a topic that has the setting under both names, because a change of
// one of them would have no effect.
func checkOneLeadersPreference(c *metav1.TopicConfig) error {
	own, _ := metadata.LookupSetting(c, topicsetting.LeadersPreference)
	if redpanda, _ := metadata.LookupSetting(c, topicsetting.RedpandaLeadersPreference); own != "" && redpanda != "" {
		return newInvalidSettingError(topicsetting.LeadersPreference,
			"and %s are the same setting, so a topic cannot have both; delete one of them",
			topicsetting.RedpandaLeadersPreference)
	}
	return nil
}
