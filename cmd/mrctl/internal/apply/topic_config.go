package apply

import (
	"fmt"
	"math"
	"strconv"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/flagvalue"
	"github.com/multiraftd/multiraftd/internal/topicsetting"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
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
	}
}

// liveConfig rebuilds the config that the cluster stores for a topic.
func liveConfig(t *multiraftv1.TopicSummary) *metav1.TopicConfig {
	limits := t.GetRetention()
	return settings.StoredConfig(limits.GetRetentionMs(), limits.GetRetentionBytes(), t)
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
	case topicsetting.RetentionMs:
		return formatLimit(config.GetRetentionMs()), true
	case topicsetting.RetentionBytes:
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
	return settings.Predict(topicProperties(before, replicas), set, reset)
}

// deletionCause describes a part of a config change that could delete records that the topic would
// otherwise keep. It returns "" if there is none.
func deletionCause(before, after *metav1.TopicConfig) string {
	found := settings.FindDeletions(before, after)
	if len(found) == 0 {
		return ""
	}

	d := found[0]
	if d.Setting == topicsetting.CleanupPolicy {
		return "turning on compaction"
	}
	if d.Setting == topicsetting.RemoteStorageEnable {
		return "deleting the remote records with " + topicsetting.RemoteLogDeleteOnDisable
	}
	return fmt.Sprintf("lowering %s from %s to %s", displayKey(d.Setting), displayValue(d.Setting, d.From),
		displayValue(d.Setting, d.To))
}

// formatLimit converts a retention limit, in which 0 means unlimited, to a Kafka setting's value.
func formatLimit(limit int64) string {
	if limit == 0 {
		return "-1"
	}
	return strconv.FormatInt(limit, 10)
}

func displayKey(key string) string {
	if key == topicsetting.RetentionMs {
		return "retention"
	}
	return key
}

func displayValue(key, value string) string {
	switch {
	case key == topicsetting.RetentionMs:
		return flagvalue.FormatRetentionTime(metadata.ParseRetentionLimit(value))
	case key == topicsetting.RetentionBytes:
		return flagvalue.FormatSize(metadata.ParseRetentionLimit(value))
	case key == topicsetting.MaxMessageBytes && value == strconv.Itoa(unknownRecordBytesMax):
		return "the default"
	case value == "":
		return `""`
	}
	return value
}
