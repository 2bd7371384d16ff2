package registry

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"maps"
	"math"
	"strings"
	"sync/atomic"
	"unicode/utf8"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/registry/schema"
)

// Topic is the name of the topic that holds the registry's data.
const Topic = "_schemas"

// ExternalGroup is the consumer group in which other registries elect their primary.
const ExternalGroup = "schema-registry"

const (
	schemaKey        = "SCHEMA"
	configKey        = "CONFIG"
	modeKey          = "MODE"
	deleteSubjectKey = "DELETE_SUBJECT"
	clearSubjectKey  = "CLEAR_SUBJECT"
	noopKey          = "NOOP"
)

// These record headers hold the hash of a schema's normal form, so that replay can index the schema
// without parsing it. A change to a normal form needs a new header name.
const (
	normalHashHeader         = "multiraftd.normal.2"
	protobufNormalHashHeader = "multiraftd.normal.3"
)

// countedEntriesHeader stands for Version.CountsMapEntries. So does normalHashHeader on a Protobuf
// schema, which is written only for the releases with that numbering.
const countedEntriesHeader = "multiraftd.counts-map-entries"

func normalHashHeaderOf(t schema.Type) string {
	if t == schema.Protobuf {
		return protobufNormalHashHeader
	}
	return normalHashHeader
}

var errInvalidRecord = errors.New("invalid registry record")

// recordKey is the decoded key of a record. Global settings have an empty subject.
type recordKey struct {
	Type    string `json:"keytype"`
	Subject string `json:"subject"`
	Version int    `json:"version"`
}

func compareRecordKeys(a, b recordKey) int {
	return cmp.Or(cmp.Compare(a.Type, b.Type), cmp.Compare(a.Subject, b.Subject), cmp.Compare(a.Version, b.Version))
}

// encode returns the bytes that Confluent's registry uses, because compaction compares key bytes.
func (k recordKey) encode() string {
	start := `{"keytype":"` + k.Type + `",`
	subject := `"subject":` + string(encodeJSON(k.Subject))
	switch {
	case k.Type == noopKey:
		return start + `"magic":0}`
	case k.Type == schemaKey:
		return start + subject + `,"version":` + string(encodeJSON(k.Version)) + `,"magic":1}`
	case k.Subject == "":
		return start + `"subject":null,"magic":0}`
	default:
		return start + subject + `,"magic":0}`
	}
}

// Fields is a JSON object whose values are kept verbatim.
type Fields map[string]json.RawMessage

// Text returns the value of a field, or "" if the field is not a string.
func (f Fields) Text(name string) (text string) {
	if text, ok := unquoteSimple(f[name]); ok {
		return text
	}
	if json.Unmarshal(f[name], &text) != nil {
		return ""
	}
	return text
}

// unquoteSimple decodes a valid JSON value if it is a string that escapes only quotes. Most schemas
// are such strings, and json.Unmarshal would spend a quarter of a replay on them.
func unquoteSimple(value []byte) (text string, ok bool) {
	if len(value) < 2 || value[0] != '"' || !utf8.Valid(value) {
		return "", false
	}

	var unquoted strings.Builder
	unquoted.Grow(len(value) - len(`""`) - bytes.Count(value, []byte(`\`)))
	for i := 1; i < len(value)-1; i++ {
		if value[i] != '\\' {
			unquoted.WriteByte(value[i])
		} else if value[i+1] != '"' {
			return "", false
		}
	}
	return unquoted.String(), true
}

// take decodes and removes a field, if it is present.
func (f Fields) take(name string, into any) error {
	value, ok := f[name]
	if !ok {
		return nil
	}

	delete(f, name)
	return json.Unmarshal(value, into)
}

// Reference names a version that a schema imports.
type Reference struct {
	Name    string `json:"name"`
	Subject string `json:"subject"`
	Version int    `json:"version"`
}

// Version is one version of a subject. It is immutable.
type Version struct {
	Subject    string
	Number, ID int
	Type       schema.Type
	Text       string // as registered, so a Protobuf schema can be a descriptor in base64
	References []Reference
	IsDeleted  bool // soft-deleted
	// CountsMapEntries is true for a Protobuf schema of an earlier release, whose ID may be in use with
	// several numberings. See schema.Source.
	CountsMapEntries bool

	otherFields Fields // such as metadata and ruleSet
	textHash    string
	normalHash  string // empty if another registry wrote the record, or with an earlier normal form
	earlierHash string // the normalHashHeader that an earlier release stored with a Protobuf schema
	guid        string
	derivedGUID string // differs from guid if another registry has assigned that
	// parsedHash remembers the missing normalHash once a search has parsed the schema.
	parsedHash *atomic.Pointer[string]
}

func (v *Version) key() recordKey { return recordKey{schemaKey, v.Subject, v.Number} }

// HasRuleSet reports whether clients must run rules for this version.
func (v *Version) HasRuleSet() bool { return canonicalJSON(v.otherFields[ruleSetField]) != "" }

// Object returns a new JSON object for the version, in the form that records and responses share.
func (v *Version) Object() map[string]any {
	object := map[string]any{"subject": v.Subject, "version": v.Number, "id": v.ID, "schema": v.Text}
	for name, value := range v.otherFields { // map order does not matter
		object[name] = value
	}

	if v.Type != schema.Avro {
		object["schemaType"] = v.Type
	}
	if len(v.References) > 0 {
		object["references"] = v.References
	}
	if v.IsDeleted {
		object["deleted"] = true
	}
	return object
}

func decodeVersion(key recordKey, fields Fields, headers []recordbatch.Header) (*Version, error) {
	v := &Version{Subject: key.Subject, Number: key.Version, Text: fields.Text("schema")}
	err := errors.Join(fields.take("id", &v.ID), fields.take("schemaType", &v.Type),
		fields.take("references", &v.References), fields.take("deleted", &v.IsDeleted))
	if err != nil || v.Subject == "" || v.Text == "" || v.ID < 0 || v.Number < 1 ||
		max(v.ID, v.Number) > math.MaxInt32 {
		return nil, errInvalidRecord
	}

	delete(fields, "schema")
	delete(fields, "version")
	if len(fields) > 0 {
		v.otherFields = maps.Clone(fields)
	}

	v.Type = cmp.Or(v.Type, schema.Avro)
	v.textHash = v.hashWith(v.Text)
	for _, h := range headers {
		if h.Key == normalHashHeaderOf(v.Type) && len(h.Value) == len(v.textHash) {
			v.normalHash = string(h.Value)
		}
		if v.Type == schema.Protobuf && (h.Key == normalHashHeader || h.Key == countedEntriesHeader) {
			v.CountsMapEntries = true
		}
		if v.Type == schema.Protobuf && h.Key == normalHashHeader && len(h.Value) == len(v.textHash) {
			v.earlierHash = string(h.Value)
		}
	}

	if v.normalHash == "" {
		v.parsedHash = new(atomic.Pointer[string])
	}

	v.setGUIDs()
	return v, nil
}

// Change holds the records that carry out a request. It is empty if there is nothing to change.
type Change struct {
	// Warnings are for the author of a schema.
	Warnings []string

	records []recordbatch.Record
	// assignedID is the ID that the change reserves, or gives to a version.
	assignedID int
	// importedID is the highest ID that an import uses or skips.
	importedID int

	reservation           *reservation
	requiredHighWatermark int64
}

// IsEmpty reports whether there is nothing to append.
func (c Change) IsEmpty() bool { return len(c.records) == 0 && !c.IsReservation() }

// put adds a record for each stored spelling of a key. A nil value is a tombstone.
func (c *Change) put(s *State, key recordKey, value []byte, headers ...recordbatch.Header) {
	_, stored, _ := s.records.Get(key)
	spellings := stored.keySpellings
	if len(spellings) == 0 && value != nil {
		spellings = []string{key.encode()}
	}

	for _, spelling := range spellings {
		c.records = append(c.records, recordbatch.Record{Key: []byte(spelling), Value: value, Headers: headers})
	}
}

func (c *Change) putVersion(s *State, v *Version) {
	var headers []recordbatch.Header
	if v.normalHash != "" {
		headers = []recordbatch.Header{{Key: normalHashHeaderOf(v.Type), Value: []byte(v.normalHash)}}
	}
	if v.earlierHash != "" {
		headers = append(headers, recordbatch.Header{Key: normalHashHeader, Value: []byte(v.earlierHash)})
	} else if v.CountsMapEntries {
		headers = append(headers, recordbatch.Header{Key: countedEntriesHeader})
	}

	object := v.Object()
	object["deleted"] = v.IsDeleted
	c.put(s, v.key(), encodeJSON(object), headers...)
}

// encodeJSON encodes strings, numbers and values that were decoded from JSON, which cannot fail.
func encodeJSON(value any) []byte {
	var b bytes.Buffer
	encoder := json.NewEncoder(&b)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(value); err != nil {
		panic("registry: encode JSON: " + err.Error())
	}
	return bytes.TrimSpace(b.Bytes())
}

// canonicalJSON returns one spelling for equal values, and "" for an empty value. Clients differ in
// whether they omit an unset field, or send it as null or empty.
func canonicalJSON(raw json.RawMessage) string {
	var value any
	if json.Unmarshal(raw, &value) != nil {
		return string(raw)
	}

	isEmpty := pruneEmpty(value)
	if isEmpty {
		return ""
	}
	return string(encodeJSON(value))
}

// pruneEmpty removes the empty fields of all objects in value.
func pruneEmpty(value any) (isEmpty bool) {
	switch v := value.(type) {
	case map[string]any:
		maps.DeleteFunc(v, func(_ string, field any) bool { return pruneEmpty(field) })
		return len(v) == 0
	case []any:
		for _, item := range v {
			pruneEmpty(item)
		}
		return len(v) == 0
	default:
		return v == nil || v == "" || v == false
	}
}
