package registry

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/registry/schema"
)

// Request is the body of a request that registers, looks up or checks a schema.
type Request struct {
	Text       string          `json:"schema"`
	Type       schema.Type     `json:"schemaType"`
	References References      `json:"references"`
	Metadata   json.RawMessage `json:"metadata"`
	RuleSet    json.RawMessage `json:"ruleSet"`
	// ID and Version count only if they are positive. Clients send 0 or -1 for "not set".
	ID      int32 `json:"id"`
	Version int32 `json:"version"`
	// These three count only in an import. IsDuplicateID copies an ID that the source has given to two
	// schemas. For the others, see Version.
	IsDuplicateID    bool   `json:"duplicateId,omitempty"`
	GUID             string `json:"guid,omitempty"`
	CountsMapEntries bool   `json:"countsMapEntries,omitempty"`

	// Normalize is the query parameter of that name.
	Normalize bool   `json:"-"`
	Client    Client `json:"-"`
}

// References stops decoding at the limit, because a reference takes far more memory than its JSON.
type References []Reference

// UnmarshalJSON implements json.Unmarshaler.
func (r *References) UnmarshalJSON(data []byte) error {
	if data[0] != '[' {
		return json.Unmarshal(data, (*[]Reference)(r))
	}

	*r = nil
	decoder := json.NewDecoder(bytes.NewReader(data))
	_, err := decoder.Token()
	for err == nil && decoder.More() {
		if len(*r) == schema.ReferencesMax {
			return tooManyReferences()
		}

		*r = append(*r, Reference{})
		err = decoder.Decode(&(*r)[len(*r)-1])
	}
	return err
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
	case slices.ContainsFunc(r.References, Reference.isTooLong):
		return Errorf(InvalidSchema, "a reference's name or subject exceeds the limit of %d bytes", subjectBytesMax)
	case r.ID > 0 && r.GUID != "" && !guidPattern.MatchString(r.GUID):
		return Errorf(InvalidSchema, "invalid guid %.60q: it is not a UUID", r.GUID)
	case !slices.Contains([]schema.Type{"", schema.Avro, schema.Protobuf, schema.JSON}, r.Type):
		return Errorf(InvalidSchema, "unknown schemaType %.40q; use AVRO, PROTOBUF or JSON", r.Type)
	}
	return nil
}

func (r Reference) isTooLong() bool { return max(len(r.Name), len(r.Subject)) > subjectBytesMax }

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
	client Client
	// isImport is true if the request chooses the ID.
	isImport bool
	// strictErr is set if the schema passes only the relaxed checks for stored schemas. Such a
	// schema can be looked up and imported, but not registered.
	strictErr error
	// unrepairedHash is the normalHash of the schema if another registry had stored it.
	unrepairedHash string
	// withDuplicateID is a version that a search has passed over, because its ID has two schemas.
	withDuplicateID *Version
}

func (s *State) newCandidate(subject string, r Request, parse schema.Parser) (*candidate, error) {
	if err := r.Validate(); err != nil {
		return nil, err
	}

	c := &candidate{state: s, parser: parse, client: r.Client, isImport: r.ID > 0, Version: Version{
		Subject:     subject,
		Type:        cmp.Or(r.Type, schema.Avro),
		Text:        strings.TrimPrefix(r.Text, "\ufeff"),
		References:  slices.Clone(r.References),
		otherFields: Fields{},
	}}
	c.CountsMapEntries = c.isImport && r.CountsMapEntries && c.Type == schema.Protobuf
	c.setContractField(metadataField, cleanMetadata(r.Metadata))
	c.setContractField(ruleSetField, r.RuleSet)

	for i, ref := range c.References {
		target, err := s.Version(ref.Subject, ref.Version, ref.Version != Latest)
		switch {
		case err == nil:
			c.References[i].Version = target.Number
		case !c.isImport || ref.Version < 1: // other registries can delete a referenced version
			return nil, missingReference(ref, c.Type)
		}
	}

	c.setText(c.Text)
	return c, c.respell(r)
}

func (c *candidate) setText(text string) {
	c.Text, c.textHash = text, c.hashWith(text)
	c.parsed, c.strictErr = nil, nil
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
	c.unrepairedHash = c.normalHash
	if text, err := c.repairedText(); err != nil || text == c.Text {
		return err
	}

	stored, err := c.state.Parse(&c.Version, c.parser)
	if err == nil {
		c.unrepairedHash = c.hashWith(stored.NormalForm())
	}
	return err
}

// hasSchemaOf reports whether v is a spelling of the candidate's schema that the client can use.
func (c *candidate) hasSchemaOf(v *Version) (bool, error) {
	if v.textHash == c.textHash {
		return true, nil
	}

	other, err := c.numberingIfEqual(v)
	return other != nil && c.mayUse(v, *other), err
}

// numberingIfEqual returns the numbering of v, or nil unless v has the candidate's normal form.
func (c *candidate) numberingIfEqual(v *Version) (*schema.Numbering, error) {
	if err := c.parse(); err != nil {
		return nil, err
	}

	isOwn := func(hash string) bool { return hash == c.normalHash || hash == c.unrepairedHash }
	hash := v.knownNormalHash()
	if v.Type != c.Type || hash != "" && !isOwn(hash) {
		return nil, nil
	}
	if hash != "" && v.Type != schema.Protobuf {
		return &schema.Numbering{}, nil
	}

	parsed, err := c.state.Parse(v, c.parser)
	if CodeOf(err) == InvalidSchema {
		return nil, nil // an invalid schema cannot equal the candidate, which is valid
	}
	if err != nil {
		return nil, err
	}

	hash = v.hashWith(parsed.NormalForm())
	if v.parsedHash != nil {
		v.parsedHash.Store(&hash)
	}
	if !isOwn(hash) {
		return nil, nil
	}
	return new(schema.NumberingOf(parsed)), nil
}

// knownNormalHash returns "" if the schema must be parsed first.
func (v *Version) knownNormalHash() string {
	if v.parsedHash != nil && v.parsedHash.Load() != nil {
		return *v.parsedHash.Load()
	}
	return v.normalHash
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

	return c.findInLists(withDeleted, listByNormalHash(c.normalHash), listByNormalHash(c.unrepairedHash),
		listByNormalHash(""))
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
			if isEqual && (c.isImport || !c.hasDuplicateID(v)) {
				return v, nil
			}
			if isEqual && c.withDuplicateID == nil {
				c.withDuplicateID = v
			}
		}
	}
	return nil, nil
}

func (c *candidate) hasDuplicateID(v *Version) bool { return c.state.isDuplicateID(v.ID, c.parser) }

// findInAnySubject returns a version whose ID the parsed candidate can share, or nil.
func (c *candidate) findInAnySubject() (*Version, error) {
	rejected := map[int]bool{}
	for _, l := range []list{listByTextHash(c.textHash), listByNormalHash(c.normalHash)} {
		for v := range c.state.scan(l) {
			if rejected[v.ID] || !c.hasContractOf(v, false) {
				continue
			}

			other, err := c.numberingIfEqual(v)
			if err != nil {
				return nil, err
			}
			if other != nil && isAlike(*other, schema.NumberingOf(c.parsed)) && !c.hasDuplicateID(v) {
				return v, nil
			}
			rejected[v.ID] = true
		}
	}
	return nil, nil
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
	if v != nil || err != nil {
		return v, err
	}

	// A consumer that does not send the subject gets the first schema of an ID.
	if v := c.withDuplicateID; v != nil {
		if first(s.WithID(v.ID)).textHash == v.textHash {
			return v, nil
		}
		return nil, Errorf(SchemaNotFound, "version %d of subject %q has the ID %d, which also belongs to another "+
			"schema; register the schema again, which gives it a new ID", v.Number, subject, v.ID)
	}

	isNormalizing := r.Normalize || string(s.effectiveConfig(subject)["normalize"]) == "true"
	return c.findWithOtherNumbering(withDeleted, isNormalizing)
}
