package clusters

import (
	"maps"
	"strconv"

	"github.com/multiraftd/multiraftd/internal/topicsetting"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// The settings for schema validation are copied by their effect. A source may list a setting under two
// names, of which only one is set, or omit it while it has the default.

// schemaSettings spells out rules with Confluent's names.
func schemaSettings(rules topicsetting.SchemaRules) map[string]string {
	key, value := rules.Parts[topicsetting.RecordKey], rules.Parts[topicsetting.RecordValue]
	mode := topicsetting.RejectMode
	if rules.OnlyReports {
		mode = topicsetting.ReportMode
	}

	return map[string]string{
		topicsetting.KeySchemaValidation:     strconv.FormatBool(key.IsValidated),
		topicsetting.KeySubjectStrategy:      key.Strategy.String(),
		topicsetting.ValueSchemaValidation:   strconv.FormatBool(value.IsValidated),
		topicsetting.ValueSubjectStrategy:    value.Strategy.String(),
		topicsetting.SchemaValidationPayload: strconv.FormatBool(rules.ChecksPayload),
		topicsetting.SchemaValidationMode:    mode,
	}
}

// schemaSettingChanges returns the values that give a topic with the current settings the wanted rules.
func schemaSettingChanges(wanted topicsetting.SchemaRules, current []*multiraftv1.TopicSetting) map[string]string {
	changes, effective := schemaSettings(wanted), schemaSettings(topicsetting.SchemaRulesOf(current))
	maps.DeleteFunc(changes, func(name, value string) bool { return effective[name] == value })

	// The two names of a setting must not contradict each other.
	for _, c := range current {
		for _, names := range topicsetting.SchemaValidationSynonyms {
			if value, isChanged := changes[names[0]]; isChanged && c.GetName() == names[1] {
				changes[names[1]] = value
			}
		}
	}
	return changes
}
