package topicsetting

import (
	"strings"
)

// Strategy derives a subject from a topic and a record name.
type Strategy uint8

// The subject name strategies.
const (
	TopicName Strategy = iota
	RecordName
	TopicRecordName
)

const strategyPackage = "io.confluent.kafka.serializers.subject."

var strategyNames = [...]string{"TopicNameStrategy", "RecordNameStrategy", "TopicRecordNameStrategy"}

func (s Strategy) String() string { return strategyNames[s] }

// ParseStrategy accepts the name of a strategy's Java class, with or without its package.
func ParseStrategy(text string) (_ Strategy, ok bool) {
	for s, name := range strategyNames {
		if name == strings.TrimPrefix(text, strategyPackage) {
			return Strategy(s), true
		}
	}
	return TopicName, false
}

// IsCustomStrategy reports whether a topic setting of another system selects a strategy that
// ParseStrategy rejects. SchemaRules.Apply ignores such a setting.
func IsCustomStrategy(name, value string) bool {
	switch name {
	case KeySubjectStrategy, RedpandaKeySubjectStrategy,
		ValueSubjectStrategy, RedpandaValueSubjectStrategy:
		_, ok := ParseStrategy(strings.TrimSpace(value))
		return !ok
	}
	return false
}

// Part is the key or the value of a record.
type Part uint8

// The parts of a record.
const (
	RecordKey Part = iota
	RecordValue
)

func (p Part) String() string { return [...]string{"key", "value"}[p] }

// Subject returns the subject of a part. TopicName ignores recordName.
func (s Strategy) Subject(topic string, part Part, recordName string) string {
	switch s {
	case RecordName:
		return recordName
	case TopicRecordName:
		return topic + "-" + recordName
	}
	return topic + "-" + part.String()
}

// The values of SchemaValidationMode.
const (
	RejectMode = "reject"
	ReportMode = "report"
)

// PartRules holds the rules for keys or for values.
type PartRules struct {
	IsValidated bool
	Strategy    Strategy
}

// SchemaRules holds a topic's settings for schema validation. The zero value has the defaults.
type SchemaRules struct {
	Parts         [2]PartRules // indexed by Part
	ChecksPayload bool
	OnlyReports   bool
}

// IsEnabled reports whether keys or values are validated.
func (r *SchemaRules) IsEnabled() bool {
	return r.Parts[RecordKey].IsValidated || r.Parts[RecordValue].IsValidated
}

// Apply adds a valid topic setting to r, and reports whether it concerns schema validation.
// A default value changes nothing, so a setting is in effect if either of its names sets it.
func (r *SchemaRules) Apply(name, value string) bool {
	switch name {
	case KeySchemaValidation, RedpandaKeySchemaValidation:
		r.Parts[RecordKey].applyValidation(value)
	case ValueSchemaValidation, RedpandaValueSchemaValidation:
		r.Parts[RecordValue].applyValidation(value)
	case KeySubjectStrategy, RedpandaKeySubjectStrategy:
		r.Parts[RecordKey].applyStrategy(value)
	case ValueSubjectStrategy, RedpandaValueSubjectStrategy:
		r.Parts[RecordValue].applyStrategy(value)
	case SchemaValidationPayload:
		r.ChecksPayload = isTrue(value)
	case SchemaValidationMode:
		r.OnlyReports = value == ReportMode
	default:
		return false
	}
	return true
}

func (p *PartRules) applyValidation(value string) { p.IsValidated = p.IsValidated || isTrue(value) }

func isTrue(value string) bool { return strings.EqualFold(strings.TrimSpace(value), "true") }

func (p *PartRules) applyStrategy(value string) {
	if s, _ := ParseStrategy(value); s != TopicName {
		p.Strategy = s
	}
}

// Setting is a topic setting in one of the protobuf APIs.
type Setting interface {
	GetName() string
	GetValue() string
}

// SchemaRulesOf returns the rules that a topic's settings impose.
func SchemaRulesOf[S Setting](settings []S) (r SchemaRules) {
	for _, s := range settings {
		r.Apply(s.GetName(), s.GetValue())
	}
	return r
}

// SchemaRulesOfMap is like SchemaRulesOf, for values by name.
func SchemaRulesOfMap(settings map[string]string) (r SchemaRules) {
	for name, value := range settings {
		r.Apply(name, value)
	}
	return r
}

// IsSchemaSetting reports whether a topic setting concerns schema validation.
func IsSchemaSetting(name string) bool { return new(SchemaRules).Apply(name, "") }

// RequiredSubjects returns the subjects without which a topic accepts no record. Only TopicName
// determines a subject before a record arrives.
func (r *SchemaRules) RequiredSubjects(topic string) (subjects []string) {
	for part, rules := range r.Parts {
		if rules.IsValidated && rules.Strategy == TopicName {
			subjects = append(subjects, TopicName.Subject(topic, Part(part), ""))
		}
	}
	return subjects
}

// TopicSchemas reports which of a topic's two subjects exist.
type TopicSchemas interface {
	GetHasKeySchema() bool
	GetHasValueSchema() bool
}

// MissingSubjects returns the required subjects that do not exist.
func (r SchemaRules) MissingSubjects(topic string, found TopicSchemas) []string {
	r.Parts[RecordKey].IsValidated = r.Parts[RecordKey].IsValidated && !found.GetHasKeySchema()
	r.Parts[RecordValue].IsValidated = r.Parts[RecordValue].IsValidated && !found.GetHasValueSchema()
	return r.RequiredSubjects(topic)
}
