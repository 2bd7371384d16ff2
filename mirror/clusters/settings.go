package clusters

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/internal/kafkatag"
	"github.com/multiraftd/multiraftd/internal/topicsetting"
	"github.com/multiraftd/multiraftd/mirror/internal/bounded"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/settings"
)

// TopicSettings holds the settings that a copy of a source topic must have.
type TopicSettings struct {
	Values       map[string]string
	IsCompacting bool
	Unsupported  []string // the result of CustomStrategies
}

// WantedSettings reads the settings of a source topic, and returns those that its copy must have.
func (c *Pair) WantedSettings(
	ctx context.Context, topic string, cluster *multiraftv1.ListMirrorsResponse,
) (wanted TopicSettings, err error) {
	ctx, cancel := context.WithTimeout(ctx, bounded.RequestTimeout)
	defer cancel()

	described, err := c.Source.DescribeTopicConfig(ctx, topic)
	if err != nil {
		return wanted, err
	}

	wanted.Values, err = SettingsToCopy(described.Configs, cluster)
	policy := settings.SplitList(wanted.Values[topicsetting.CleanupPolicy])
	wanted.IsCompacting = slices.Contains(policy, metadata.CompactPolicy) &&
		!kafkatag.CompactionOff.IsIn(&described.UnknownTags)
	wanted.Unsupported = CustomStrategies(described.Configs)
	return wanted, err
}

// CustomStrategies returns, as NAME=VALUE, the subject strategies that a topic's schema validation
// uses and this cluster lacks. The copy has TopicNameStrategy, which can reject the topic's producers.
func CustomStrategies(described []kmsg.DescribeConfigsResponseResourceConfig) (found []string) {
	described = slices.DeleteFunc(slices.Clone(described), func(c kmsg.DescribeConfigsResponseResourceConfig) bool {
		return c.Value == nil
	})

	var rules topicsetting.SchemaRules
	for _, c := range described {
		rules.Apply(c.Name, *c.Value)
	}

	for _, c := range described {
		part := topicsetting.RecordValue
		if c.Name == topicsetting.KeySubjectStrategy || c.Name == topicsetting.RedpandaKeySubjectStrategy {
			part = topicsetting.RecordKey
		}
		if rules.Parts[part].IsValidated && topicsetting.IsCustomStrategy(c.Name, *c.Value) {
			found = append(found, c.Name+"="+*c.Value)
		}
	}
	return found
}

// SettingsToCopy returns the effective values of the settings that take effect here, normalized as
// the nodes store them. Defaults are included, because the two clusters have different ones.
func SettingsToCopy(
	described []kmsg.DescribeConfigsResponseResourceConfig, cluster *multiraftv1.ListMirrorsResponse,
) (map[string]string, error) {
	var changes []*metav1.TopicSetting
	var rules topicsetting.SchemaRules
	for _, c := range described {
		s, ok := settings.FindByName(c.Name)
		if ok && s.Support == settings.TakesEffect && c.Value != nil &&
			!rules.Apply(c.Name, strings.TrimSpace(*c.Value)) {
			changes = append(changes, &metav1.TopicSetting{Name: c.Name, Value: c.Value})
		}
	}

	for name, value := range schemaSettingChanges(rules, nil) {
		changes = append(changes, &metav1.TopicSetting{Name: name, Value: &value})
	}

	_, normalized, err := settings.ApplyChanges(settings.TopicProperties{
		ReplicationFactor: int(cluster.GetDefaultReplicas()),
		RecordBytesMax:    int(cluster.GetRecordBytesMax()),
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

// SettingsChange holds the wanted settings that a topic does not have yet.
type SettingsChange struct {
	TopicSettings
	Names []string // empty if nothing changes
}

// ChangeFrom returns the change that gives a topic the settings s.
func (s TopicSettings) ChangeFrom(current []*multiraftv1.TopicSetting, isCompacting bool) SettingsChange {
	change := SettingsChange{TopicSettings: TopicSettings{Values: maps.Clone(s.Values), IsCompacting: s.IsCompacting}}
	for _, c := range current {
		if s.Values[c.GetName()] == c.GetValue() {
			delete(change.Values, c.GetName())
		}
	}

	maps.DeleteFunc(change.Values, func(name, _ string) bool { return topicsetting.IsSchemaSetting(name) })
	maps.Copy(change.Values, schemaSettingChanges(topicsetting.SchemaRulesOfMap(s.Values), current))

	change.Names = slices.Sorted(maps.Keys(change.Values))
	if s.IsCompacting != isCompacting {
		change.Names = append(change.Names, "compaction")
	}
	return change
}

// CopySettings applies a change to a mirrored topic. It sends no request if the change is empty.
func (c *Pair) CopySettings(ctx context.Context, topicID uint64, change SettingsChange) error {
	if len(change.Names) == 0 {
		return nil
	}
	return c.Local.Mirrors().CopySettings(ctx, topicID, change.Values, &change.IsCompacting)
}
