package console

import (
	"fmt"
	"strings"

	"github.com/multiraftd/multiraftd/internal/units"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/settings"
)

// implicitRetentionWarnings returns the warnings for the form that edits a setting of topic t. They
// name the retention limits that the form can introduce without the user typing them.
func implicitRetentionWarnings(t *metav1.Topic, setting string, version raftcore.Version) (warnings []string) {
	topic := settings.TopicProperties{
		Config:            t.GetConfig(),
		ReplicationFactor: int(t.GetReplicas()),
		ClusterVersion:    version,
	}

	check := func(action string, value *string) {
		after, _, err := settings.ApplyChanges(topic, []*metav1.TopicSetting{{Name: setting, Value: value}})
		if err != nil {
			return // the cluster would reject this change, so it cannot delete records
		}
		if limits := describeLoweredLimits(t.GetConfig(), after); limits != "" {
			warnings = append(warnings, fmt.Sprintf("Warning: %s limits the retention to %s.", action, limits))
		}
	}

	switch setting {
	case settings.RetentionMs:
		check("resetting this setting", nil)
	case metadata.SettingCleanupPolicy:
		check("the default policy delete", nil)
		check("the policy compact,delete", new("compact,delete"))
		if len(warnings) > 0 {
			warnings = append(warnings, "To avoid a limit, first set retention.ms and retention.bytes to -1.")
		}
	}

	return warnings
}

// describeLoweredLimits lists the retention limits that are in effect in after, and were absent or
// higher in before. It returns "" if there are none.
func describeLoweredLimits(before, after *metav1.TopicConfig) string {
	if !metadata.CleanupPolicyOf(after).Delete {
		return ""
	}

	isLowered := func(from, to int64) bool {
		return to > 0 && (!metadata.CleanupPolicyOf(before).Delete || from == 0 || to < from)
	}

	var limits []string
	if isLowered(before.GetRetentionMs(), after.GetRetentionMs()) {
		limits = append(limits, units.FormatMillis(after.GetRetentionMs()))
	}
	if isLowered(before.GetRetentionBytes(), after.GetRetentionBytes()) {
		limits = append(limits, units.FormatSize(after.GetRetentionBytes())+" per partition")
	}
	return strings.Join(limits, " and ")
}
