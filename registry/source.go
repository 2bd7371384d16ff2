package registry

import (
	"github.com/multiraftd/multiraftd/registry/schema"
)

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
	imports, err := s.resolveImports(v, isStored)
	if err != nil {
		return nil, err
	}

	parsed, err := parse(schema.Source{
		Type:             v.Type,
		Text:             v.Text,
		Imports:          imports,
		IsStored:         isStored,
		CountsMapEntries: v.CountsMapEntries,
	})
	if err != nil && CodeOf(err) == 0 {
		return nil, Errorf(InvalidSchema, "invalid schema: %v", err)
	}
	return parsed, err
}

func (s *State) resolveImports(v *Version, isStored bool) ([]schema.Import, error) {
	resolver := importResolver{state: s, isStored: isStored, byName: map[string]*Version{}}
	err := resolver.addReferencesOf(v)
	return resolver.imports, err
}

// importResolver collects transitive references, each after the ones that it depends on. If a name
// has two meanings in a stored schema, its first reference counts. A new schema is rejected,
// because the compatibility check would see only one of them.
type importResolver struct {
	state    *State
	isStored bool
	byName   map[string]*Version
	imports  []schema.Import
	bytes    int
}

func (r *importResolver) addReferencesOf(v *Version) error {
	for _, ref := range v.References {
		target := r.state.get(ref.Subject, ref.Version)
		if first := r.byName[ref.Name]; first != nil {
			if !r.isStored && target != nil && target.ID != first.ID {
				return Errorf(InvalidSchema,
					"invalid reference %.200q: the name stands for both schema %d and schema %d; "+
						"use one version of it in all referenced schemas", ref.Name, first.ID, target.ID)
			}
			continue
		}

		if target == nil || target.Type != v.Type {
			return missingReference(ref, v.Type)
		}

		r.byName[ref.Name] = target
		r.bytes += len(target.Text)
		if len(r.byName) > schema.ReferencesMax || r.bytes > schema.TotalBytesMax {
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
		schema.ReferencesMax, schema.TotalBytesMax>>20)
}
