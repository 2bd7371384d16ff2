package mirror

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/mirror/internal/bounded"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/settings"
)

// topicSettings holds the settings that a copy of a source topic must have.
type topicSettings struct {
	values       map[string]string
	isCompacting bool
}

func (c *Clusters) wantedSettings(
	ctx context.Context, topic string, cluster *multiraftv1.ListMirrorsResponse,
) (wanted topicSettings, err error) {
	ctx, cancel := context.WithTimeout(ctx, bounded.RequestTimeout)
	defer cancel()

	described, err := c.Source.DescribeTopicConfig(ctx, topic)
	if err != nil {
		return wanted, err
	}

	wanted.values, err = settingsToCopy(described.Configs, cluster)
	policy := settings.SplitList(wanted.values[metadata.SettingCleanupPolicy])
	wanted.isCompacting = slices.Contains(policy, metadata.CompactPolicy)
	described.UnknownTags.Each(func(tag uint32, _ []byte) {
		wanted.isCompacting = wanted.isCompacting && tag != settings.CompactionOffTag
	})
	return wanted, err
}

// settingsToCopy returns the effective values of the settings that take effect here, normalized as
// the nodes store them. Defaults are included, because the two clusters have different ones.
func settingsToCopy(
	described []kmsg.DescribeConfigsResponseResourceConfig, cluster *multiraftv1.ListMirrorsResponse,
) (map[string]string, error) {
	var changes []*metav1.TopicSetting
	for _, c := range described {
		if s, ok := settings.FindByName(c.Name); ok && s.Support == settings.TakesEffect && c.Value != nil {
			changes = append(changes, &metav1.TopicSetting{Name: c.Name, Value: c.Value})
		}
	}

	_, normalized, err := settings.ApplyChanges(settings.TopicProperties{
		ReplicationFactor: int(cluster.GetDefaultReplicas()),
		RecordBytesMax:    int(cluster.GetRecordBytesMax()),
		ClusterVersion:    raftcore.FeatureMirror.Version(),
	}, changes)
	if err != nil {
		return nil, fmt.Errorf("copy the settings of the source topic: %w", err)
	}

	values := map[string]string{}
	for _, s := range normalized {
		values[s.GetName()] = s.GetValue()
	}
	return values, nil
}

// settingsChange holds the wanted settings that a topic does not have yet.
type settingsChange struct {
	topicSettings
	names []string // empty if nothing changes
}

func (s topicSettings) changeFrom(current []*multiraftv1.TopicSetting, isCompacting bool) settingsChange {
	change := settingsChange{topicSettings: topicSettings{maps.Clone(s.values), s.isCompacting}}
	for _, c := range current {
		if s.values[c.GetName()] == c.GetValue() {
			delete(change.values, c.GetName())
		}
	}

	change.names = slices.Sorted(maps.Keys(change.values))
	if s.isCompacting != isCompacting {
		change.names = append(change.names, "compaction")
	}
	return change
}

func (c *Clusters) copySettings(ctx context.Context, topicID uint64, change settingsChange) error {
	if len(change.names) == 0 {
		return nil
	}
	return c.local.Mirrors().CopySettings(ctx, topicID, change.values, &change.isCompacting)
}

func tieringSettingsOf(all []*multiraftv1.TopicSetting) map[string]string {
	values := map[string]string{}
	for _, s := range all {
		if strings.HasPrefix(s.GetName(), "local.") || strings.HasPrefix(s.GetName(), "remote.") {
			values[s.GetName()] = s.GetValue()
		}
	}
	return values
}
