package clusters

import (
	"maps"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

func TestChangeFromComparesSchemaRules(t *testing.T) {
	const confluent, redpanda = "confluent.value.schema.validation", "redpanda.value.schema.id.validation"
	current := []*multiraftv1.TopicSetting{{Name: redpanda, Value: new("true")}}

	for _, test := range []struct{ source, want map[string]string }{
		{map[string]string{confluent: "true"}, nil},
		{map[string]string{}, map[string]string{confluent: "false", redpanda: "false"}},
	} {
		if got := (TopicSettings{Values: test.source}).ChangeFrom(current, false); !maps.Equal(got.Values, test.want) {
			t.Errorf("ChangeFrom() with the source %v = %v, want %v", test.source, got.Values, test.want)
		}
	}
}

func TestSchemaSettingsAreCopied(t *testing.T) {
	const name = "confluent.value.schema.validation"
	described := []kmsg.DescribeConfigsResponseResourceConfig{{Name: name, Value: new("true")}}

	cluster := &multiraftv1.ListMirrorsResponse{RecordBytesMax: 1 << 20, ClusterVersion: 11}
	if got, err := SettingsToCopy(described, cluster); err != nil || got[name] != "true" {
		t.Errorf("SettingsToCopy() = %v, %v, want %s=true", got, err, name)
	}
}
