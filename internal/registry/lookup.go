package registry

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/internal/registry/schema"
)

const (
	metadataField    = "metadata"
	ruleSetField     = "ruleSet"
	contractBytesMax = 64 << 10
)

// contractFields are the fields that belong to a schema's identity, besides its text and
// references.
var contractFields = []string{metadataField, ruleSetField}

// Request is the body of a request that registers, looks up or checks a schema.
type Request struct {
	Text       string          `json:"schema"`
	Type       schema.Type     `json:"schemaType"`
	References []Reference     `json:"references"`
	Metadata   json.RawMessage `json:"metadata"`
	RuleSet    json.RawMessage `json:"ruleSet"`
	// ID and Version count only if they are positive. Clients send 0 or -1 for "not set".
	ID      int32 `json:"id"`
	Version int32 `json:"version"`
}

// Validate checks the limits that do not depend on the registry's state.
func (r Request) Validate() error {
	switch {
	case r.Text == "":
		return Errorf(InvalidSchema, `the request has no schema; send its text as a string in the field "schema"`)
	case len(r.Text) > schema.TextBytesMax:
		return Errorf(SchemaTooLarge, "the schema has %d bytes, which exceeds the limit of %d MiB",
			len(r.Text), schema.TextBytesMax>>20)
	case len(r.Metadata)+len(r.RuleSet) > contractBytesMax:
		return Errorf(SchemaTooLarge, "metadata and ruleSet exceed the limit of %d KiB", contractBytesMax>>10)
	case len(r.References) > schema.ReferencesMax:
		return tooManyReferences()
	case !slices.Contains([]schema.Type{"", schema.Avro, schema.Protobuf, schema.JSON}, r.Type):
		return Errorf(InvalidSchema, "unknown schemaType %.40q; use AVRO, PROTOBUF or JSON", r.Type)
	}
	return nil
}

// hashWith hashes one form of the schema together with its type and references.
func (v *Version) hashWith(form string) string {
	references := slices.SortedStableFunc(slices.Values(v.References), func(a, b Reference) int {
		return cmp.Compare(a.Name, b.Name)
	})

	hash := sha256.New()
	fmt.Fprintf(hash, "%q%s%s", v.Type, encodeJSON(references), form)
	return hex.EncodeToString(hash.Sum(nil))
}

// candidate is the schema of a request. It is parsed only if its exact text is not registered.
type candidate struct {
	Version
	state  *State
	parser schema.Parser
	parsed schema.Parsed
	// strictErr is set if the schema passes only the relaxed checks for stored schemas. Such a
	// schema can be looked up and imported, but not registered.
	strictErr error
}

func (s *State) newCandidate(subject string, r Request, parse schema.Parser) (*candidate, error) {
	if err := r.Validate(); err != nil {
		return nil, err
	}

	c := &candidate{state: s, parser: parse, Version: Version{
		Subject:     subject,
		Type:        cmp.Or(r.Type, schema.Avro),
		Text:        strings.TrimPrefix(r.Text, "\ufeff"),
		References:  slices.Clone(r.References),
		otherFields: Fields{},
	}}
	c.setContractField(metadataField, r.Metadata)
	c.setContractField(ruleSetField, r.RuleSet)

	for i, ref := range c.References {
		target, err := s.Version(ref.Subject, ref.Version, ref.Version != Latest)
		if err != nil {
			return nil, missingReference(ref, c.Type)
		}
		c.References[i].Version = target.Number
	}

	c.textHash = c.hashWith(c.Text)
	return c, nil
}

// setContractField sets a field, unless it is already set or the value is empty.
func (c *candidate) setContractField(name string, value json.RawMessage) {
	if c.otherFields[name] == nil && canonicalJSON(value) != "" {
		c.otherFields[name] = value
	}
}

func (c *candidate) parse() (err error) {
	if c.parsed != nil {
		return nil
	}

	c.parsed, err = c.state.parseVersion(&c.Version, false, c.parser)
	if CodeOf(err) == InvalidSchema {
		c.strictErr = err
		c.parsed, err = c.state.parseVersion(&c.Version, true, c.parser)
	}
	if err != nil {
		return err
	}

	c.normalHash = c.hashWith(c.parsed.NormalForm())
	return nil
}

// hasSchemaOf reports whether v is a spelling of the candidate's schema.
func (c *candidate) hasSchemaOf(v *Version) (bool, error) {
	if v.textHash == c.textHash {
		return true, nil
	}
	if err := c.parse(); err != nil {
		return false, err
	}
	if v.normalHash != "" || v.Type != c.Type {
		return v.normalHash == c.normalHash, nil
	}

	parsed, err := c.state.Parse(v, c.parser)
	if CodeOf(err) == InvalidSchema {
		return false, nil // an invalid schema cannot equal the candidate, which is valid
	}
	return err == nil && v.hashWith(parsed.NormalForm()) == c.normalHash, err
}

// hasContractOf compares the metadata and rule sets. With ignoreUnset, a field that the request
// omits matches any value.
func (c *candidate) hasContractOf(v *Version, ignoreUnset bool) bool {
	return !slices.ContainsFunc(contractFields, func(name string) bool {
		return (c.otherFields[name] != nil || !ignoreUnset) && !c.hasFieldOf(v, name)
	})
}

func (c *candidate) hasFieldOf(v *Version, name string) bool {
	return canonicalJSON(c.otherFields[name]) == canonicalJSON(v.otherFields[name])
}

// findInSubject returns the version of the subject that equals the candidate, or nil.
func (c *candidate) findInSubject(withDeleted bool) (*Version, error) {
	v, err := c.findInLists(withDeleted, listByTextHash(c.textHash))
	if v != nil || err != nil {
		return v, err
	}
	if err := c.parse(); err != nil {
		return nil, err
	}

	return c.findInLists(withDeleted, listByNormalHash(c.normalHash), listByNormalHash(""))
}

func (c *candidate) findInLists(withDeleted bool, lists ...list) (*Version, error) {
	for _, l := range lists {
		for v := range c.state.scanSubject(l, c.Subject) {
			if v.IsDeleted && !withDeleted || !c.hasContractOf(v, true) {
				continue
			}

			isEqual, err := c.hasSchemaOf(v)
			if err != nil {
				return nil, err
			}
			if isEqual {
				return v, nil
			}
		}
	}
	return nil, nil
}

// findInAnySubject returns a version whose ID the parsed candidate can share, or nil.
func (c *candidate) findInAnySubject() *Version {
	for _, l := range []list{listByTextHash(c.textHash), listByNormalHash(c.normalHash)} {
		for v := range c.state.scan(l) {
			// Another registry may have given one ID to two schemas. Only the first is served.
			if c.hasContractOf(v, false) && first(c.state.WithID(v.ID)).textHash == v.textHash {
				return v
			}
		}
	}
	return nil
}

// Lookup returns the version of a subject that has the request's schema, in any spelling.
func (s *State) Lookup(subject string, r Request, withDeleted bool, parse schema.Parser) (*Version, error) {
	if s.latest(subject, withDeleted) == nil {
		return nil, subjectNotFound(subject)
	}

	c, err := s.newCandidate(subject, r, parse)
	if err != nil {
		return nil, err
	}

	v, err := c.findInSubject(withDeleted)
	if v == nil && err == nil {
		return nil, Errorf(SchemaNotFound, "schema not found in subject %q", subject)
	}
	return v, err
}
