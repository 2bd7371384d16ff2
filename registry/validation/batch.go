package validation

import (
	"errors"
	"fmt"

	"github.com/multiraftd/multiraftd/internal/topicsetting"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/registry"
	"github.com/multiraftd/multiraftd/registry/decoding"
	"github.com/multiraftd/multiraftd/registry/formats/bounded"
	"github.com/multiraftd/multiraftd/registry/schema"
)

var headerNames = [...]string{topicsetting.RecordKey: decoding.KeyHeader,
	topicsetting.RecordValue: decoding.ValueHeader}

// Check is the validation of one batch against one state of the registry.
type Check struct {
	Topic string
	Rules topicsetting.SchemaRules
	State *registry.State
	// Parse returns a stored schema. It is called for a record name or a payload. An error with the
	// code registry.InvalidSchema makes the record invalid, and any other error ends the check.
	Parse func(*registry.Version) (schema.Checkable, error)
	// CheckPayload returns the result of s.Check as misfit, or an error that ends the check.
	CheckPayload func(s schema.Checkable, payload []byte) (misfit, err error)

	// The records of a batch usually share their schema, so each part remembers its latest lookups.
	named  [2]lookup
	passed [2]lookup
}

// lookup is a version that was found for a schema ID or GUID and a record name.
type lookup struct {
	ref        decoding.SchemaRef
	recordName string
	version    *registry.Version
	parsed     schema.Checkable // nil until it is needed
}

// fault is the reason why a key or value is invalid. Its text is built only if it is shown, because
// every record of a large batch can have one.
type fault struct {
	cause   topicsetting.Cause
	ref     decoding.SchemaRef
	subject string // empty if it depends on a record name that is not known
	err     error
}

// Run checks an uncompressed batch that has passed recordbatch.Validate.
func (c *Check) Run(batch []byte) (result topicsetting.ValidationResult, err error) {
	visitErr := recordbatch.Visit(batch, func(record recordbatch.RecordView) bool {
		for part, data := range [...][]byte{topicsetting.RecordKey: record.Key,
			topicsetting.RecordValue: record.Value} {
			if data == nil || !c.Rules.Parts[part].IsValidated {
				continue
			}

			var found *fault
			found, err = c.checkPart(topicsetting.Part(part), data, record.LastHeader(headerNames[part]))
			if found != nil {
				result.Counts[found.cause]++
				if result.HasRoom() {
					result.Violations = append(result.Violations, c.describe(record.Index, topicsetting.Part(part),
						found))
				}
			}
			if found != nil || err != nil {
				break
			}
		}
		return err == nil
	})
	return result, errors.Join(err, visitErr)
}

func (c *Check) checkPart(part topicsetting.Part, data, header []byte) (*fault, error) {
	framed, ok := decoding.Split(data, header)
	if !ok {
		return &fault{cause: topicsetting.NoSchemaID}, nil
	}

	found, err := c.findVersion(part, framed)
	if found != nil || err != nil || !c.Rules.ChecksPayload {
		return found, err
	}

	passed := &c.passed[part]
	if found, err := c.parse(passed); found != nil || err != nil {
		return found, err
	}

	misfit, err := c.CheckPayload(passed.parsed, framed.Payload)
	if misfit != nil {
		return &fault{topicsetting.InvalidPayload, framed.Schema, passed.version.Subject, misfit}, nil
	}
	return nil, err
}

// findVersion sets c.passed[part] to the version of the part's subject that has the record's schema.
func (c *Check) findVersion(part topicsetting.Part, framed decoding.Framed) (*fault, error) {
	ref, strategy := framed.Schema, c.Rules.Parts[part].Strategy
	names := []string{""}
	if strategy != topicsetting.TopicName {
		named := &c.named[part]
		if named.ref != ref {
			*named = lookup{ref: ref, version: c.anyVersion(ref)}
		}
		if named.version == nil {
			return &fault{cause: topicsetting.UnknownSchema, ref: ref}, nil
		}
		if found, err := c.parse(named); found != nil || err != nil {
			return found, err
		}

		var err error
		if names, err = named.parsed.RecordNames(framed.Payload); err != nil {
			return &fault{cause: topicsetting.WrongSubject, ref: ref, err: err}, nil
		}
	}

	passed := &c.passed[part]
	for _, name := range names {
		if passed.ref == ref && passed.recordName == name {
			return nil, nil
		}
		if v := c.State.InSubject(strategy.Subject(c.Topic, part, name), ref.ID, ref.GUID); v != nil {
			*passed = lookup{ref: ref, recordName: name, version: v}
			return nil, nil
		}
	}

	found := &fault{cause: topicsetting.WrongSubject, ref: ref, subject: strategy.Subject(c.Topic, part, names[0])}
	if c.anyVersion(ref) == nil {
		found.cause = topicsetting.UnknownSchema
	}
	return found, nil
}

func (c *Check) anyVersion(ref decoding.SchemaRef) *registry.Version {
	if ref.GUID != "" {
		return c.State.WithGUID(ref.GUID)
	}
	for v := range c.State.WithID(ref.ID) {
		return v
	}
	return nil
}

func (c *Check) parse(l *lookup) (_ *fault, err error) {
	if l.parsed == nil {
		l.parsed, err = c.Parse(l.version)
	}
	if registry.CodeOf(err) == registry.InvalidSchema {
		return &fault{cause: topicsetting.InvalidPayload, ref: l.ref, err: err}, nil
	}
	return nil, err
}

func (c *Check) describe(index int32, part topicsetting.Part, f *fault) topicsetting.Violation {
	strategy := c.Rules.Parts[part].Strategy
	required := fmt.Sprintf("a %s with a schema that is registered under %s", part, strategy)
	if f.subject == "" && strategy == topicsetting.TopicName {
		f.subject = strategy.Subject(c.Topic, part, "")
	}
	if f.subject != "" {
		required = fmt.Sprintf("a %s of subject %s", part, bounded.Printable(f.subject))
	}

	v := topicsetting.Violation{RecordIndex: index, Part: part, Cause: f.cause}
	switch f.cause {
	case topicsetting.NoSchemaID:
		v.Summary = fmt.Sprintf("has no schema ID, but topic %s requires %s", c.Topic, required)
	case topicsetting.UnknownSchema:
		v.Summary = fmt.Sprintf("has %v, which this cluster's registry does not have; topic %s requires %s",
			f.ref, c.Topic, required)
	case topicsetting.WrongSubject:
		v.Summary = fmt.Sprintf("has %v, but topic %s requires %s", f.ref, c.Topic, required)
	default:
		v.Summary = fmt.Sprintf("has a %s that does not fit %v", part, f.ref)
		if f.subject != "" {
			v.Summary += " of subject " + bounded.Printable(f.subject)
		}
	}

	if misfit, ok := errors.AsType[*bounded.Misfit](f.err); ok && misfit.Depth() > 0 {
		v.Summary += fmt.Sprintf(" in field %.200q", misfit.Field())
		v.Detail = bounded.Printable(misfit.Reason())
	} else if f.err != nil {
		v.Detail = bounded.Printable(f.err.Error())
	}
	return v
}
