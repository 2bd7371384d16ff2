package metadata

import (
	"slices"
	"strconv"
	"strings"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// Kafka's settings of topics are stored as text. What they mean, and which can be had, is decided before they get here, by rules
// that may change: replicas of different builds would not agree. One rule is the machine's own, so that no order of commands breaks
// it: where records are compacted nothing else deletes.

// Names of settings that mean something in more than one place.
const (
	CleanupPolicy   = "cleanup.policy"
	CompactedPolicy = "compact"
	RetentionMs     = "retention.ms"
	RetentionBytes  = "retention.bytes"
)

// SettingOf returns what a setting is set to.
func SettingOf(c *metav1.TopicConfig, name string) (value string, set bool) {
	for _, s := range c.GetSettings() {
		if s.GetName() == name {
			return s.GetValue(), true
		}
	}
	return "", false
}

// WithSettings returns the settings of a topic after some have changed, by name. Neither list is written to.
func WithSettings(settings, changes []*metav1.TopicSetting) []*metav1.TopicSetting {
	next := slices.Clone(settings)
	for _, c := range changes {
		i, ok := slices.BinarySearchFunc(next, c.GetName(), func(s *metav1.TopicSetting, name string) int { return strings.Compare(s.GetName(), name) })
		switch {
		case c.Value == nil && ok:
			next = slices.Delete(next, i, i+1)
		case c.Value == nil:
		case ok:
			next[i] = c
		default:
			next = slices.Insert(next, i, c)
		}
	}
	return next
}

// followRetention has settings say how long records are kept, where somebody has set it there, whichever way that was changed since.
func followRetention(c *metav1.TopicConfig) {
	for i, s := range c.GetSettings() {
		n := c.GetRetentionMs()
		switch s.GetName() {
		case RetentionMs:
		case RetentionBytes:
			n = c.GetRetentionBytes()
		default:
			continue
		}
		value := "-1" // no limit, in Kafka
		if n > 0 {
			value = strconv.FormatInt(n, 10)
		}
		c.Settings[i] = &metav1.TopicSetting{Name: s.GetName(), Value: &value}
	}
}

// maySet keeps settings out of entries that earlier builds read: they would pass over them.
func maySet(settings []*metav1.TopicSetting, by raftcore.Version) error {
	if len(settings) > 0 && !by.Has(raftcore.FeatureTopicSettings) {
		return invalid("settings", "cluster version %d does not support topic settings; upgrade all nodes, then run mrctl cluster finalize", by)
	}
	return nil
}

func validateSettings(c *metav1.TopicConfig) error {
	if n := len(c.GetSettings()); n > SettingsMax {
		return invalid("settings", "the topic has %d settings, but at most %d are allowed", n, SettingsMax)
	}
	for i, s := range c.GetSettings() {
		switch {
		case s.GetName() == "" || s.Value == nil || len(s.GetName())+len(s.GetValue()) > SettingBytesMax:
			return invalid("settings", "each topic setting needs a name and a value, which together must not exceed %d bytes", SettingBytesMax)
		case i > 0 && s.GetName() <= c.GetSettings()[i-1].GetName():
			return invalid("settings", "topic setting %.80q is listed twice or out of order: list each setting once, sorted by name", s.GetName())
		}
	}
	if policy, _ := SettingOf(c, CleanupPolicy); policy == CompactedPolicy && (c.GetRetentionMs() != 0 || c.GetRetentionBytes() != 0) {
		return invalid("settings", "%s=%s keeps all records and cannot be combined with a retention limit; remove one of the two", CleanupPolicy, CompactedPolicy)
	}
	return nil
}
