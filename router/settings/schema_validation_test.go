package settings

import (
	"fmt"
	"strings"
	"testing"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
)

func TestSchemaValidationSettings(t *testing.T) {
	apply := func(line string) string {
		var changes []*metav1.TopicSetting
		for setting := range strings.FieldsSeq(line) {
			name, value, _ := strings.Cut(setting, "=")
			changes = append(changes, &metav1.TopicSetting{Name: name, Value: &value})
		}

		_, _, err := ApplyChanges(TopicProperties{ReplicationFactor: 3}, changes)
		return fmt.Sprint(err)
	}

	const on = "confluent.value.schema.validation=TRUE "
	for line, want := range map[string]string{
		on + "redpanda.value.schema.id.validation=true":        "<nil>",
		on + "redpanda.value.schema.id.validation=false":       "both name the same setting",
		on + "errors.deadletterqueue.group.enable=true":        "a rejected dead letter",
		on + "schema.validation.mode=warn":                     "report",
		"confluent.key.subject.name.strategy=com.example.Mine": "must be TopicNameStrategy",
		"confluent.key.subject.name.strategy=RecordNameStrategy redpanda.key.subject.name.strategy=" +
			"io.confluent.kafka.serializers.subject.RecordNameStrategy": "<nil>",
	} {
		if got := apply(line); !strings.Contains(got, want) {
			t.Errorf("ApplyChanges(%s) = %s, want %q", line, got, want)
		}
	}
}
