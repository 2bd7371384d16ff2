package apply

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/flagvalue"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/compaction"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/settings"
)

// unknownRecordBytesMax stands for the nodes' record size limit, which is the default of
// max.message.bytes. It is not a valid value of that setting, so it equals no value in a file.
const unknownRecordBytesMax = -math.MaxInt

func topicProperties(config *metav1.TopicConfig, replicas uint32) settings.TopicProperties {
	return settings.TopicProperties{
		Config:            config,
		ReplicationFactor: int(replicas),
		RecordBytesMax:    unknownRecordBytesMax,
		ClusterVersion:    raftcore.LatestSupportedVersion,
	}
}

// liveConfig rebuilds the config that the cluster stores for a topic.
func liveConfig(t *multiraftv1.TopicSummary) *metav1.TopicConfig {
	config := &metav1.TopicConfig{
		RetentionMs:    t.GetRetention().GetRetentionMs(),
		RetentionBytes: t.GetRetention().GetRetentionBytes(),
		Compacting:     t.GetCompacting(),
	}
	for _, s := range t.GetSettings() {
		config.Settings = append(config.Settings, &metav1.TopicSetting{Name: s.GetName(), Value: s.Value})
	}

	// The API reports the limits of a topic without the delete policy only as settings.
	if !metadata.CleanupPolicyOf(config).Delete {
		millis, _ := metadata.LookupSetting(config, settings.RetentionMs)
		bytes, _ := metadata.LookupSetting(config, settings.RetentionBytes)
		config.RetentionMs = metadata.ParseRetentionLimit(millis)
		config.RetentionBytes = metadata.ParseRetentionLimit(bytes)
	}
	return config
}

// liveValue returns the value in effect for a key of topicSpec.values, and whether it is set
// explicitly.
func liveValue(t *multiraftv1.TopicSummary, key string) (value string, isSet bool) {
	config := liveConfig(t)
	_, isSet = metadata.LookupSetting(config, key)
	switch key {
	case keyPartitions:
		return strconv.Itoa(int(t.GetPartitions())), true
	case keyReplicas:
		return strconv.Itoa(int(t.GetReplicas())), true
	case settings.RetentionMs:
		return formatLimit(config.GetRetentionMs()), true
	case settings.RetentionBytes:
		return formatLimit(config.GetRetentionBytes()), isSet || config.GetRetentionBytes() > 0
	}
	return settingValue(config, t.GetReplicas(), key), isSet
}

func settingValue(config *metav1.TopicConfig, replicas uint32, key string) (value string) {
	if s, ok := settings.FindByName(key); ok {
		value, _ = s.EffectiveValue(topicProperties(config, replicas))
	} else {
		value, _ = metadata.LookupSetting(config, key)
	}
	return value
}

// changeConfig validates a change of settings, and returns the config that the cluster would store.
func changeConfig(
	before *metav1.TopicConfig, replicas uint32, set map[string]string, reset []string,
) (*metav1.TopicConfig, error) {
	var changes []*metav1.TopicSetting
	for _, key := range slices.Sorted(maps.Keys(set)) {
		changes = append(changes, &metav1.TopicSetting{Name: key, Value: new(set[key])})
	}
	for _, key := range reset {
		changes = append(changes, &metav1.TopicSetting{Name: key})
	}

	after, _, err := settings.ApplyChanges(topicProperties(before, replicas), changes)
	if err != nil {
		return nil, err
	}

	if policy := metadata.CleanupPolicyOf(after); policy != metadata.CleanupPolicyOf(before) {
		after.Compacting = policy.Compact
	}
	return after, nil
}

// compactionDelays lists the settings for which a lower value makes compaction remove records
// sooner.
var compactionDelays = []string{
	compaction.SettingDeleteRetentionMs, compaction.SettingMinLagMs, compaction.SettingMaxLagMs,
	compaction.SettingMinDirtyRatio, compaction.SettingSegmentMs, compaction.SettingSegmentBytes,
}

// deletionCause describes a part of a config change that could delete records that the topic would
// otherwise keep. It returns "" if there is none.
func deletionCause(before, after *metav1.TopicConfig) string {
	lowering := func(key, from, to string) string {
		return fmt.Sprintf("lowering %s from %s to %s", displayKey(key), displayValue(key, from), displayValue(key, to))
	}

	for _, key := range []string{settings.RetentionMs, settings.RetentionBytes} {
		from := limitInEffect(before, key)
		to := limitInEffect(after, key)
		if to > 0 && (from == 0 || to < from) {
			return lowering(key, formatLimit(from), formatLimit(to))
		}
	}

	if !after.GetCompacting() {
		return ""
	}
	if !before.GetCompacting() {
		return "turning on compaction"
	}

	for _, key := range compactionDelays {
		from := settingValue(before, 1, key)
		to := settingValue(after, 1, key)
		fromNumber, _ := strconv.ParseFloat(from, 64) // both values have been validated
		toNumber, _ := strconv.ParseFloat(to, 64)
		if toNumber < fromNumber {
			return lowering(key, from, to)
		}
	}
	return ""
}

// limitInEffect returns the retention limit that key names, or 0 if records are not deleted by it.
func limitInEffect(config *metav1.TopicConfig, key string) int64 {
	switch {
	case !metadata.CleanupPolicyOf(config).Delete:
		return 0
	case key == settings.RetentionMs:
		return config.GetRetentionMs()
	}
	return config.GetRetentionBytes()
}

// formatLimit converts a retention limit, in which 0 means unlimited, to a Kafka setting's value.
func formatLimit(limit int64) string {
	if limit == 0 {
		return "-1"
	}
	return strconv.FormatInt(limit, 10)
}

func displayKey(key string) string {
	if key == settings.RetentionMs {
		return "retention"
	}
	return key
}

func displayValue(key, value string) string {
	switch {
	case key == settings.RetentionMs:
		return flagvalue.FormatRetentionTime(metadata.ParseRetentionLimit(value))
	case key == settings.RetentionBytes:
		return flagvalue.FormatSize(metadata.ParseRetentionLimit(value))
	case key == settings.MaxMessageBytes && value == strconv.Itoa(unknownRecordBytesMax):
		return "the default"
	case value == "":
		return `""`
	}
	return value
}
