package metadata

import (
	"slices"
	"strconv"
	"strings"

	"github.com/multiraftd/multiraftd/internal/topicsetting"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// Kafka topic settings are stored as text. The node that proposes a setting validates it. The state
// machine does not, because validation may differ between builds, and all replicas must reach the
// same result. The state machine enforces only the rules of tiered_topics.go, and two invariants:
//
//   - A topic is compacted only if its cleanup.policy includes "compact".
//   - While the cluster version lacks FeatureCompaction, a topic with that policy has no retention
//     limit. Older builds would ignore the policy and delete records at the limit.

// The items of cleanup.policy.
const (
	CompactPolicy = "compact"
	DeletePolicy  = "delete"
)

// LookupSetting returns the value of a topic setting and whether it is set.
func LookupSetting(c *metav1.TopicConfig, name string) (value string, set bool) {
	for _, s := range c.GetSettings() {
		if s.GetName() == name {
			return s.GetValue(), true
		}
	}
	return "", false
}

// CleanupPolicies is the parsed value of cleanup.policy.
type CleanupPolicies struct{ Compact, Delete bool }

// CleanupPolicyOf returns the cleanup policy of a topic with config c, which may be nil. The policy
// "compact" alone does not turn compaction on: c.Compacting must be set too.
func CleanupPolicyOf(c *metav1.TopicConfig) CleanupPolicies {
	value, set := LookupSetting(c, topicsetting.CleanupPolicy)
	items := strings.Split(value, ",")
	return CleanupPolicies{
		Compact: slices.Contains(items, CompactPolicy),
		Delete:  !set || slices.Contains(items, DeletePolicy),
	}
}

// isCompactedAfterAlter reports whether compaction is on for a topic after the command c has
// changed its config.
//
// Earlier releases accepted cleanup.policy=compact but never compacted. Compaction of a topic from
// such a release starts only when an operator opts in or changes the policy. Setting the same
// policy again does not count as a change, because tools such as MirrorMaker do that periodically.
func isCompactedAfterAlter(
	before, after *metav1.TopicConfig, c *metav1.AlterTopic, entryVersion raftcore.Version,
) bool {
	switch policy := CleanupPolicyOf(after); {
	case c.Compacting != nil:
		return c.GetCompacting()
	case policy != CleanupPolicyOf(before):
		return policy.Compact && entryVersion.Has(raftcore.FeatureCompaction)
	default:
		return before.GetCompacting()
	}
}

// validateCleanupPolicy checks a topic's cleanup policy against its other settings.
func validateCleanupPolicy(c *metav1.TopicConfig, entryVersion raftcore.Version) error {
	policy, _ := LookupSetting(c, topicsetting.CleanupPolicy)
	switch supported := entryVersion.Has(raftcore.FeatureCompaction); {
	case !supported && policy == CompactPolicy && (c.GetRetentionMs() != 0 || c.GetRetentionBytes() != 0):
		return invalidFieldErrorf("settings",
			"%s=%s keeps all records and cannot be combined with a retention limit; remove one of the two",
			topicsetting.CleanupPolicy, CompactPolicy)
	case c.GetCompacting() && !supported:
		return invalidFieldErrorf("compacting",
			"cluster version %d does not support log compaction; "+
				"upgrade all nodes, then run mrctl cluster finalize", entryVersion)
	case c.GetCompacting() && !CleanupPolicyOf(c).Compact:
		return invalidFieldErrorf("compacting", "cannot turn on compaction, because the topic's %s does not include %s",
			topicsetting.CleanupPolicy, CompactPolicy)
	}
	return nil
}

// MergeSettings returns settings with changes applied, sorted by name. A change without a value
// deletes the setting. Neither argument is modified.
func MergeSettings(settings, changes []*metav1.TopicSetting) []*metav1.TopicSetting {
	next := slices.Clone(settings)
	for _, c := range changes {
		i, ok := slices.BinarySearchFunc(next, c.GetName(), func(s *metav1.TopicSetting, name string) int {
			return strings.Compare(s.GetName(), name)
		})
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

// ParseRetentionLimit converts the text of Kafka's retention.ms or retention.bytes setting to a
// value for the RetentionMs or RetentionBytes field:
//
//   - A negative number, which means unlimited in Kafka, becomes 0, which means unlimited in those
//     fields.
//   - "0" becomes 1, the smallest limit that those fields can express.
func ParseRetentionLimit(value string) int64 {
	n, err := strconv.ParseInt(value, 10, 64)
	if err != nil || n < 0 {
		return 0
	}
	return max(1, n)
}

// copyRetentionToKafkaSettings copies the fields RetentionMs and RetentionBytes of c into the Kafka
// settings retention.ms and retention.bytes, if c has those settings. A topic stores its retention
// in both forms, and a command may have changed only the fields.
func copyRetentionToKafkaSettings(c *metav1.TopicConfig, entryVersion raftcore.Version) {
	for i, s := range c.GetSettings() {
		n := c.GetRetentionMs()
		switch s.GetName() {
		case topicsetting.RetentionMs:
		case topicsetting.RetentionBytes:
			n = c.GetRetentionBytes()
		default:
			continue
		}

		if entryVersion.Has(raftcore.FeatureExtendedTopicSettings) && ParseRetentionLimit(s.GetValue()) == n {
			// The setting already parses to n, so keep the user's text. The text can differ from n:
			// "0" parses to 1, because an n of 0 means unlimited.
			continue
		}

		value := "-1" // Kafka's value for no limit
		if n > 0 {
			value = strconv.FormatInt(n, 10)
		}
		c.Settings[i] = &metav1.TopicSetting{Name: s.GetName(), Value: &value}
	}
}

// preserveInactiveRetention copies the fields RetentionMs and RetentionBytes into the matching
// Kafka settings, if the topic's cleanup policy does not include "delete". It does not overwrite an
// existing setting.
//
// Such a topic ignores its retention limits, and the gRPC API then reports them only through the
// Kafka settings. Without the copy, a backup of the topic would lose the limits.
func preserveInactiveRetention(c *metav1.TopicConfig, entryVersion raftcore.Version) {
	if !entryVersion.Has(raftcore.FeatureCompaction) || CleanupPolicyOf(c).Delete {
		return
	}

	mark := func(name string, limit int64) {
		if _, set := LookupSetting(c, name); !set && limit > 0 {
			c.Settings = MergeSettings(c.GetSettings(), []*metav1.TopicSetting{{
				Name:  name,
				Value: new(strconv.FormatInt(limit, 10)),
			}})
		}
	}

	mark(topicsetting.RetentionMs, c.GetRetentionMs())
	mark(topicsetting.RetentionBytes, c.GetRetentionBytes())
}

// checkSettingsSupported rejects topic settings if the cluster version (entryVersion) lacks
// FeatureTopicSettings, because older builds would ignore them.
func checkSettingsSupported(settings []*metav1.TopicSetting, entryVersion raftcore.Version) error {
	if len(settings) > 0 && !entryVersion.Has(raftcore.FeatureTopicSettings) {
		return invalidFieldErrorf("settings",
			"cluster version %d does not support topic settings; "+
				"upgrade all nodes, then run mrctl cluster finalize", entryVersion)
	}
	return nil
}

func validateSettings(c *metav1.TopicConfig) error {
	if n := len(c.GetSettings()); n > SettingsMax {
		return invalidFieldErrorf("settings", "the topic has %d settings, but at most %d are allowed", n, SettingsMax)
	}

	for i, s := range c.GetSettings() {
		switch {
		case s.GetName() == "" || s.Value == nil || len(s.GetName())+len(s.GetValue()) > SettingBytesMax:
			return invalidFieldErrorf("settings",
				"each topic setting needs a name and a value, which together must not exceed %d bytes", SettingBytesMax)
		case i > 0 && s.GetName() <= c.GetSettings()[i-1].GetName():
			return invalidFieldErrorf("settings",
				"topic setting %.80q is listed twice or out of order: list each setting once, sorted by name",
				s.GetName())
		}
	}

	return nil
}
