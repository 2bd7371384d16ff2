package registry

import (
	"bytes"
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"
)

// In this file, the empty subject stands for the global settings.

const (
	levelField  = "compatibilityLevel"
	policyField = "compatibilityPolicy"
	modeField   = "mode"
	// lastIDField reserves the IDs of an import's source, also those that it does not copy.
	lastIDField = "lastId"

	modeReadWrite        = "READWRITE"
	modeReadOnly         = "READONLY"
	modeReadOnlyOverride = "READONLY_OVERRIDE"
	modeImport           = "IMPORT"
)

var modes = []string{modeReadWrite, modeReadOnly, modeReadOnlyOverride, modeImport}

func (s *State) settings(keyType, subject string) Fields {
	_, stored, _ := s.records.Get(recordKey{Type: keyType, Subject: subject})
	return stored.settings
}

func (s *State) effectiveConfig(subject string) Fields {
	config := Fields{levelField: encodeJSON(defaultLevel)}
	for _, scope := range []string{"", subject} {
		for name, value := range s.settings(configKey, scope) { // map order does not matter
			if string(value) != "null" {
				config[name] = value
			}
		}
	}
	return config
}

// Level returns the compatibility level that applies to a subject.
func (s *State) Level(subject string) string { return s.effectiveConfig(subject).Text(levelField) }

// Config returns the configuration of a subject. The caller must not change it.
func (s *State) Config(subject string, defaultToGlobal bool) (Fields, error) {
	if subject == "" || defaultToGlobal {
		return s.effectiveConfig(subject), nil
	}
	if config := s.settings(configKey, subject); config != nil {
		return config, nil
	}
	return nil, Errorf(ConfigNotFound, "subject %q has no compatibility level of its own", subject)
}

// ParseConfig converts the body of a request to the fields that it changes.
func ParseConfig(body Fields) (update Fields, err error) {
	update = Fields{}
	for _, name := range slices.Sorted(maps.Keys(body)) {
		switch value := string(body[name]); {
		case name == "normalize" && (value == "true" || value == "false"):
			update[name] = body[name]
		case canonicalJSON(body[name]) == "":
		case name == "compatibility" || name == levelField:
			update[levelField], err = parseChoice(body, name, levels, InvalidLevel)
		case name == policyField:
			update[name], err = parseChoice(body, name, []string{"STRICT", "LENIENT"}, InvalidLevel)
		default:
			err = Errorf(Unsupported, "the setting %.80q is not supported; remove it from the request", name)
		}

		if err != nil {
			return nil, err
		}
	}

	if len(update) == 0 {
		return nil, Errorf(InvalidLevel, `the request changes nothing; set the field "compatibility"`)
	}
	return update, nil
}

func parseChoice(body Fields, name string, choices []string, code Code) ([]byte, error) {
	choice := strings.ToUpper(body.Text(name))
	if !slices.Contains(choices, choice) {
		return nil, Errorf(code, "invalid %s %.40q; use one of %s", name, choice, strings.Join(choices, ", "))
	}
	return encodeJSON(choice), nil
}

// IsInEffect reports whether a result of ParseConfig already applies to a subject.
func (s *State) IsInEffect(subject string, update Fields) bool {
	return s.effectiveConfig(subject).contains(update)
}

func (f Fields) contains(other Fields) bool {
	for name, value := range other { // map order does not matter
		if !bytes.Equal(f[name], value) {
			return false
		}
	}
	return true
}

// SetConfig applies a result of ParseConfig.
func (s *State) SetConfig(subject string, update Fields) (Change, error) {
	if err := s.checkWritable(subject); err != nil {
		return Change{}, err
	}
	return s.updateSettings(configKey, subject, update)
}

func (s *State) updateSettings(keyType, subject string, update Fields) (c Change, err error) {
	old := s.settings(keyType, subject)
	if old.contains(update) {
		return c, nil
	}

	value := Fields{}
	maps.Copy(value, old)
	maps.Copy(value, update)
	if subject != "" {
		value["subject"] = encodeJSON(subject)
	}

	c.put(s, recordKey{Type: keyType, Subject: subject}, encodeJSON(value))
	if old != nil || subject == "" {
		return c, nil // a full registry must be able to leave READONLY mode
	}
	return c, s.checkCapacity(c)
}

// DeleteConfig removes the configuration of a subject, and returns it.
func (s *State) DeleteConfig(subject string) (old Fields, c Change, err error) {
	old, err = s.Config(subject, false)
	if err != nil {
		return nil, c, Errorf(SubjectNotFound, "%v", err)
	}

	c.put(s, recordKey{Type: configKey, Subject: subject}, nil)
	return old, c, s.checkWritable(subject)
}

func (s *State) effectiveMode(subject string) string {
	global := s.settings(modeKey, "").Text(modeField)
	if global == modeReadOnlyOverride {
		return global
	}
	return cmp.Or(s.settings(modeKey, subject).Text(modeField), global, modeReadWrite)
}

// IsImporting reports whether the global mode is IMPORT.
func (s *State) IsImporting() bool { return s.effectiveMode("") == modeImport }

func (s *State) checkWritable(subject string) error {
	if mode := s.effectiveMode(subject); mode != modeReadWrite && mode != modeImport {
		return Errorf(NotPermitted, "cannot make changes in %s mode; set the mode to READWRITE", mode)
	}
	return nil
}

// Mode returns the mode of a subject, as a response body.
func (s *State) Mode(subject string, defaultToGlobal bool) (Fields, error) {
	if subject != "" && !defaultToGlobal && s.settings(modeKey, subject) == nil {
		return nil, Errorf(ModeNotFound, "subject %q has no mode of its own", subject)
	}
	return Fields{modeField: encodeJSON(s.effectiveMode(subject))}, nil
}

// SetMode sets the mode that a request body names, and returns the response body.
func (s *State) SetMode(subject string, body Fields, isForced bool) (update Fields, c Change, err error) {
	mode, err := parseChoice(body, modeField, modes, InvalidMode)
	if err != nil {
		return nil, c, err
	}

	update = Fields{modeField: mode}
	hasSchemas := s.latest(subject, false) != nil || subject == "" && first(s.All(false)) != nil
	if update.Text(modeField) == modeImport && s.effectiveMode(subject) != modeImport && hasSchemas && !isForced {
		return nil, c, Errorf(NotPermitted,
			"cannot enter IMPORT mode: schemas exist; to import anyway, set force=true, or --force in mrctl")
	}

	var lastID int32
	if err := maps.Clone(body).take(lastIDField, &lastID); err != nil || lastID != 0 && subject != "" {
		return nil, c, Errorf(InvalidMode, "%s must be a schema ID, and applies only to the global mode", lastIDField)
	}

	c, err = s.updateSettings(modeKey, subject, update)
	c.importedID = int(lastID)
	if update.Text(modeField) != modeImport {
		s.skipIDsAfterImport(subject, &c)
	}
	return update, c, err
}

// skipIDsAfterImport is called for a change that may end the global IMPORT mode. The other registry
// may have assigned higher IDs, to schemas that are deleted or newer.
func (s *State) skipIDsAfterImport(subject string, c *Change) {
	if subject == "" && s.effectiveMode("") == modeImport {
		c.importedID = min(max(s.highestID, c.importedID)+skippedIDs, math.MaxInt32)
	}
}

// DeleteMode removes the mode of a subject, and returns it.
func (s *State) DeleteMode(subject string) (old Fields, c Change, err error) {
	old, err = s.Mode(subject, false)
	if err != nil {
		return nil, c, Errorf(SubjectNotFound, "%v", err)
	}

	c.put(s, recordKey{Type: modeKey, Subject: subject}, nil)
	s.skipIDsAfterImport(subject, &c)
	return old, c, nil
}
