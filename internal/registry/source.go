package registry

import (
	"slices"

	"github.com/multiraftd/multiraftd/internal/registry/schema"
)

// importBytesMax limits the total size of a schema's transitive references.
const importBytesMax = 8 << 20

// Parse parses a stored version with its references.
func (s *State) Parse(v *Version, parse schema.Parser) (schema.Parsed, error) {
	parsed, err := s.parseVersion(v, true, parse)
	if CodeOf(err) == InvalidSchema {
		return nil, Errorf(InvalidSchema, "cannot parse the stored schema %d: %v", v.ID, err)
	}
	return parsed, err
}

// parseVersion returns an *Error of the parser unchanged, so that the parser can report overload.
func (s *State) parseVersion(v *Version, isStored bool, parse schema.Parser) (schema.Parsed, error) {
	resolver := importResolver{state: s}
	if err := resolver.addReferencesOf(v); err != nil {
		return nil, err
	}

	parsed, err := parse(schema.Source{Type: v.Type, Text: v.Text, Imports: resolver.imports, IsStored: isStored})
	if err != nil && CodeOf(err) == 0 {
		return nil, Errorf(InvalidSchema, "invalid schema: %v", err)
	}
	return parsed, err
}

// importResolver collects transitive references, each after the ones that it depends on. If a name
// occurs more than once, its first reference counts.
type importResolver struct {
	state   *State
	names   []string
	imports []schema.Import
	bytes   int
}

func (r *importResolver) addReferencesOf(v *Version) error {
	for _, ref := range v.References {
		if slices.Contains(r.names, ref.Name) {
			continue
		}

		target := r.state.get(ref.Subject, ref.Version)
		if target == nil || target.Type != v.Type {
			return missingReference(ref, v.Type)
		}

		r.names = append(r.names, ref.Name)
		r.bytes += len(target.Text)
		if len(r.names) > schema.ReferencesMax || r.bytes > importBytesMax {
			return tooManyReferences()
		}
		if err := r.addReferencesOf(target); err != nil {
			return err
		}

		r.imports = append(r.imports, schema.Import{Name: ref.Name, Text: target.Text})
	}
	return nil
}

func missingReference(ref Reference, t schema.Type) error {
	return Errorf(InvalidSchema, "invalid reference %.200q: subject %.200q has no version %d of type %s",
		ref.Name, ref.Subject, ref.Version, t)
}

func tooManyReferences() error {
	return Errorf(InvalidSchema, "the schema's transitive references exceed the limit of %d schemas or %d MiB",
		schema.ReferencesMax, importBytesMax>>20)
}
