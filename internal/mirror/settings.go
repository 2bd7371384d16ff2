package mirror

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/settings"
)

// describeSettings returns all settings of a source topic, including the defaults of the broker.
func (s *sourceCluster) describeSettings(
	ctx context.Context, topic string,
) ([]kmsg.DescribeConfigsResponseResourceConfig, error) {
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Resources = []kmsg.DescribeConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic,
		ResourceName: topic,
	}}

	resp, err := req.RequestWith(ctx, s.client)
	if err == nil && len(resp.Resources) != 1 {
		err = fmt.Errorf("the response describes %d topics", len(resp.Resources))
	}
	if err == nil {
		err = kerr.ErrorForCode(resp.Resources[0].ErrorCode)
	}
	if err != nil {
		return nil, fmt.Errorf("read the settings of the source topic: %w", err)
	}
	return resp.Resources[0].Configs, nil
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

// changedSettings returns the wanted values that a topic does not have yet.
func changedSettings(wanted map[string]string, current []*multiraftv1.TopicSetting) map[string]string {
	changed := maps.Clone(wanted)
	maps.DeleteFunc(changed, func(name, value string) bool {
		return slices.ContainsFunc(current, func(s *multiraftv1.TopicSetting) bool {
			return s.GetName() == name && s.GetValue() == value
		})
	})
	return changed
}
