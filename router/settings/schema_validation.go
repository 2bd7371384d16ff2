package settings

import (
	"errors"

	"github.com/multiraftd/multiraftd/internal/topicsetting"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

func schemaValidationSetting(name, description string) Setting {
	return Setting{name, "", Boolean, TakesEffect, description, fixedDefault("false"), checkBoolean}
}

func subjectStrategySetting(name, description string) Setting {
	return Setting{name, "", String, TakesEffect, description, fixedDefault(topicsetting.TopicName.String()),
		checkSubjectStrategy}
}

func checkSubjectStrategy(_ TopicProperties, value string) error {
	if _, ok := topicsetting.ParseStrategy(value); !ok {
		return errors.New("the value must be TopicNameStrategy, RecordNameStrategy or TopicRecordNameStrategy")
	}
	return nil
}

// checkSchemaValidation rejects settings that contradict each other.
func checkSchemaValidation(c *metav1.TopicConfig) error {
	for _, names := range topicsetting.SchemaValidationSynonyms {
		var rules [2]topicsetting.SchemaRules
		var values [2]string
		for i, name := range names {
			values[i], _ = metadata.LookupSetting(c, name)
			rules[i].Apply(name, values[i])
		}

		if values[0] != "" && values[1] != "" && rules[0] != rules[1] {
			return newInvalidSettingError(names[0], "cannot be %s while %s is %s, because both name the same "+
				"setting; change both, or delete one of them", values[0], names[1], values[1])
		}
	}

	rules := topicsetting.SchemaRulesOf(c.GetSettings())
	if value, _ := metadata.LookupSetting(c, topicsetting.DeadLetterEnable); value == "true" && rules.IsEnabled() {
		return newInvalidSettingError(topicsetting.DeadLetterEnable, "cannot be true on a topic that validates "+
			"schemas, because a rejected dead letter could never be written")
	}
	return nil
}
