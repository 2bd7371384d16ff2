package registry

import (
	"strings"

	"github.com/multiraftd/multiraftd/registry/schema"
)

// This file decides which spellings of a Protobuf schema may have the same ID. A record names a
// nested message by its index, and the clients count map entries differently:
//
//	Writer              Sends                    Counts entries
//	Java                EntryText                yes
//	Java, normalizing   EntryText and normalize  no
//	Python              Descriptor               yes
//	JavaScript          Descriptor               no
//	Go                  MapText, with the maps   yes, at their original places
//	                    moved to the top

// Client identifies the clients whose spelling does not tell how they count.
type Client int

// The clients.
const (
	OtherClient Client = iota
	GoClient
	JavaScriptClient
)

// OrderAdvice is the remedy for all disagreements about message indexes.
const OrderAdvice = "declare each map after the nested messages of its message"

// respell converts the schema of a writer that counts no map entries to the spelling that says so.
func (c *candidate) respell(r Request) error {
	skipsEntries := r.Client == JavaScriptClient || r.Normalize && strings.Contains(c.Text, "map_entry")
	if c.Type != schema.Protobuf || c.isImport || !skipsEntries {
		return nil
	}
	if err := c.parse(); err != nil {
		return err
	}

	n := schema.NumberingOf(c.parsed)
	if n.Spelling != schema.EntryText && (n.IsUniform() || r.Client != JavaScriptClient) {
		return nil
	}

	text, err := c.parsed.(schema.Numbered).TextWithMaps()
	if err != nil {
		return Errorf(InvalidSchema, "cannot normalize the schema: %v", err)
	}

	c.setText(text)
	return nil
}

func isAlike(a, b schema.Numbering) bool {
	return a.Serialized == b.Serialized && a.Declared == b.Declared && a.Compiled == b.Compiled
}

// mayUse reports whether the parsed candidate's writer may use v, which has the same normal form.
func (c *candidate) mayUse(v *Version, other schema.Numbering) bool {
	own := schema.NumberingOf(c.parsed)
	switch {
	case c.client == GoClient && own.Spelling == schema.MapText:
		return true // any other spelling is better evidence of the original order than Go's
	case !v.CountsMapEntries || own.Spelling == schema.EntryText:
		return isAlike(own, other)
	}

	// The applications that have used such an ID with readers of their own kind keep working.
	if own.Spelling == schema.Descriptor {
		return own.Serialized == other.Serialized
	}
	return own.Declared == other.Declared && own.Compiled == other.Compiled
}

// findWithOtherNumbering ends an unsuccessful lookup. With isNormalizing, it finds the .proto file for
// a writer that counts map entries, as Confluent's registry does. Otherwise it explains the miss.
func (c *candidate) findWithOtherNumbering(withDeleted, isNormalizing bool) (*Version, error) {
	notFound := Errorf(SchemaNotFound, "schema not found in subject %q", c.Subject)
	if c.Type != schema.Protobuf {
		return nil, notFound
	}

	own := schema.NumberingOf(c.parsed)
	for v := range c.state.scanSubject(listOf(withDeleted), c.Subject) {
		other, err := c.numberingIfEqual(v)
		if err != nil {
			return nil, err
		}
		if other == nil || !c.hasContractOf(v, true) || c.hasDuplicateID(v) {
			continue
		}

		// Only Go reads the two differently if they differ in nothing else.
		isSafe := own.Serialized == other.Serialized && own.Declared == other.Declared

		// Earlier releases found their versions, and a producer that cannot register must not stop.
		wasFound := v.isFromBeforeNumbering() && own.Compiled == other.Compiled
		if isSafe || wasFound || isNormalizing && other.Declared == other.WithoutEntries {
			return v, nil
		}

		fix := "Turn on auto-registration"
		if own.Spelling == schema.EntryText && other.Declared == other.WithoutEntries {
			fix = "Set normalize.schemas=true, turn on auto-registration"
		}
		notFound = Errorf(SchemaNotFound, "schema not found in subject %q: version %d differs only in the indexes "+
			"of the nested messages that follow a map, so consumers could read a record as another message. "+
			"%s, or %s", c.Subject, v.Number, fix, OrderAdvice)
	}
	return nil, notFound
}

// isFromBeforeNumbering reports whether any spelling may have been given v's ID: by an earlier release,
// which also served the records of other registries, or by such a registry.
func (v *Version) isFromBeforeNumbering() bool {
	return v.Type == schema.Protobuf && (v.CountsMapEntries || v.IsForeign())
}

// MayBeAmbiguous is a quick test, without false negatives, for IsAmbiguous.
func (v *Version) MayBeAmbiguous() bool {
	return v.isFromBeforeNumbering() && (v.IsDescriptor() || strings.Contains(v.Text, "map"))
}

// IsAmbiguous reports whether writers that number the messages differently may have used v's ID.
func (s *State) IsAmbiguous(v *Version, parse schema.Parser) (bool, error) {
	if !v.MayBeAmbiguous() {
		return false, nil
	}

	parsed, err := s.Parse(v, parse)
	if CodeOf(err) == InvalidSchema {
		return false, nil
	}
	return err == nil && !schema.NumberingOf(parsed).IsUniform(), err
}

// IsDescriptor reports whether Text is a Protobuf descriptor in base64.
func (v *Version) IsDescriptor() bool {
	return v.Type == schema.Protobuf && !strings.ContainsAny(v.Text, ";{ ")
}
