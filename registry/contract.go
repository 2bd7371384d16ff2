package registry

import (
	"encoding/json"
	"errors"
	"fmt"
)

const (
	metadataField    = "metadata"
	ruleSetField     = "ruleSet"
	contractBytesMax = 64 << 10
)

// contractFields are the fields that belong to a schema's identity, besides its text and
// references.
var contractFields = []string{metadataField, ruleSetField}

// metadata is the form that clients expect. They fail to fetch a schema with any other.
type metadata struct {
	Tags       map[string][]string      `json:"tags,omitempty"`
	Properties map[string]propertyValue `json:"properties,omitempty"`
	Sensitive  []string                 `json:"sensitive,omitempty"`
}

// propertyValue also accepts a number or a boolean, as Confluent's registry does.
type propertyValue string

func (p *propertyValue) UnmarshalJSON(data []byte) error {
	switch data[0] {
	case '{', '[':
		return errors.New("a property is not a string")
	case '"', 'n':
		return json.Unmarshal(data, (*string)(p))
	}

	*p = propertyValue(data)
	return nil
}

// parseMetadata returns nil for an absent value.
func parseMetadata(raw json.RawMessage) (m *metadata, err error) {
	if len(raw) == 0 {
		return nil, nil
	}
	if err := json.Unmarshal(raw, &m); err != nil {
		return nil, Errorf(InvalidSchema, `invalid metadata: %.200v; use the form `+
			`{"tags": {"PATH": ["TAG"]}, "properties": {"KEY": "VALUE"}, "sensitive": ["KEY"]}`, describeMisfit(err))
	}
	return m, nil
}

func describeMisfit(err error) error {
	if e, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		return fmt.Errorf("unexpected %s at %q", e.Value, e.Field)
	}
	return err
}

// cleanMetadata returns a value with only strings as properties, or raw if it is invalid. It keeps
// unknown fields.
func cleanMetadata(raw json.RawMessage) json.RawMessage {
	var fields Fields
	m, err := parseMetadata(raw)
	if m == nil || err != nil || len(m.Properties) == 0 || json.Unmarshal(raw, &fields) != nil {
		return raw
	}

	fields["properties"] = encodeJSON(m.Properties)
	return encodeJSON(fields)
}

func checkRuleSet(raw json.RawMessage) error {
	var ruleSet struct {
		MigrationRules, DomainRules, EncodingRules []struct{ Name, Kind, Mode, Type string }
	}
	if err := json.Unmarshal(raw, &ruleSet); err != nil && len(raw) > 0 {
		return Errorf(InvalidSchema, "invalid ruleSet: %.200v", describeMisfit(err))
	}
	return nil
}

// inheritContract copies the metadata and rule set of the previous version. If a new version lost
// an encryption rule, producers would send plain text.
func (c *candidate) inheritContract() error {
	if _, err := parseMetadata(c.otherFields[metadataField]); err != nil {
		return err
	}

	previous := c.state.latest(c.Subject, false)
	if previous == nil {
		previous = &Version{}
	}

	c.setContractField(ruleSetField, previous.otherFields[ruleSetField])
	if _, err := parseMetadata(previous.otherFields[metadataField]); err == nil { // earlier releases stored any value
		c.setContractField(metadataField, cleanMetadata(previous.otherFields[metadataField]))
	}

	if !c.hasFieldOf(previous, ruleSetField) {
		return Errorf(Unsupported, "new rule sets are not supported; remove the field ruleSet")
	}

	config := c.state.effectiveConfig(c.Subject)
	for _, name := range []string{"defaultRuleSet", "overrideRuleSet"} {
		if canonicalJSON(config[name]) != "" {
			return Errorf(Unsupported, "cannot apply the imported setting %s to a new version of subject %q; "+
				"to register without those rules, delete the configuration", name, c.Subject)
		}
	}
	return nil
}

// LatestWithMetadata returns the newest version of a subject whose metadata has all the properties.
func (s *State) LatestWithMetadata(subject string, properties map[string]string, withDeleted bool) (*Version, error) {
	if s.latest(subject, withDeleted) == nil {
		return nil, subjectNotFound(subject)
	}

	for v := range s.scanSubject(listOf(withDeleted), subject) {
		m, err := parseMetadata(v.otherFields[metadataField])
		if m != nil && err == nil && m.hasProperties(properties) {
			return v, nil
		}
	}
	return nil, Errorf(SchemaNotFound, "no version of subject %q has that metadata", subject)
}

func (m *metadata) hasProperties(properties map[string]string) bool {
	for key, want := range properties { // map order does not matter
		if got, ok := m.Properties[key]; !ok || string(got) != want {
			return false
		}
	}
	return true
}
