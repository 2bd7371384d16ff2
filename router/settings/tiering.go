package settings

import (
	"slices"

	"github.com/multiraftd/multiraftd/internal/topicsetting"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// checkTiering applies Kafka's rules to the config of a tiered topic. The state machine repeats those
// on which the records depend, because t can be stale. checkTiering compares two limits only if the
// changes concern them, because the gRPC API can lower retention without this check.
func (t TopicProperties) checkTiering(next *metav1.TopicConfig, changes []*metav1.TopicSetting) error {
	if t.Config.GetWasTiered() && metadata.CleanupPolicyOf(next).Compact {
		return newInvalidSettingError(topicsetting.CleanupPolicy,
			"cannot include %s, because the topic uses or has used tiered storage", metadata.CompactPolicy)
	}
	if !metadata.IsTiered(next) {
		return nil
	}
	if !metadata.IsTiered(t.Config) && t.RemoteStorageError != nil {
		return newInvalidSettingError(topicsetting.RemoteStorageEnable, "cannot be true: %v", t.RemoteStorageError)
	}
	if metadata.CleanupPolicyOf(next).Compact {
		return newInvalidSettingError(topicsetting.RemoteStorageEnable, "cannot be true while %s includes %s",
			topicsetting.CleanupPolicy, metadata.CompactPolicy)
	}
	if t.FollowsSource {
		return nil
	}

	for _, names := range [][2]string{
		{topicsetting.LocalRetentionMs, topicsetting.RetentionMs},
		{topicsetting.LocalRetentionBytes, topicsetting.RetentionBytes},
	} {
		isChanged := slices.ContainsFunc(changes, func(c *metav1.TopicSetting) bool {
			return c.GetName() == topicsetting.RemoteStorageEnable || slices.Contains(names[:], c.GetName())
		})
		local, isSet := metadata.LookupSetting(next, names[0])
		total := limitInEffect(next, names[1])
		if isChanged && isSet && total > 0 && (local == unlimitedValue || parseIntOrMinInt64(local) > total) {
			return newInvalidSettingError(names[0], "cannot be %s while %s is %d: local retention must not "+
				"exceed the total retention. Raise %[2]s too", local, names[1], total)
		}
	}
	return nil
}
