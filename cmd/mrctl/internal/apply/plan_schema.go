package apply

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"net/http"
	"slices"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/registryclient"
	"github.com/multiraftd/multiraftd/internal/usertext"
	"github.com/multiraftd/multiraftd/registry"
)

// The keys of schemaSpec.values.
const (
	keySchemaHash    = "schema"
	keyCompatibility = "compatibility"
)

// values returns the form that the record has. A schema can be as large as a record, so it is hashed.
func (s *schemaSpec) values() map[string]string {
	hash := sha256.Sum256(fmt.Appendf(nil, "%s %q %q", s.request.Type, s.request.Text, s.references))
	return map[string]string{keySchemaHash: fmt.Sprintf("%x", hash), keyCompatibility: s.compatibility}
}

// planSchemas keeps the order of the file, so that a schema can reference an earlier one.
func (p *planner) planSchemas() (items []*item) {
	removed := maps.Clone(p.record.schemas)
	isPending := map[string]bool{}
	for _, s := range p.file.schemas {
		it := p.planSchema(s, isPending)
		isPending[s.subject] = len(it.steps) > 0
		items = append(items, it)
		delete(removed, s.subject)
	}
	return append(items, planKept(kindSchema, removed)...)
}

// planSchema plans one subject. isPending has the subjects that earlier items change.
func (p *planner) planSchema(s *schemaSpec, isPending map[string]bool) *item {
	it := &item{kind: kindSchema, name: s.subject, previous: encodeEntry(p.record.schemas[s.subject])}
	if s.err != nil {
		it.refuse(s.err)
		return it
	}

	entry := cmp.Or(p.record.schemas[s.subject], &topicEntry{})
	changed := entry.changedKeys(s.values())
	it.intent = encodeEntry(&topicEntry{Values: entry.Values, Unconfirmed: changed})
	it.final = encodeEntry(&topicEntry{Values: s.values()})

	live := p.cluster.subjects[s.subject]
	if p.isAdopting() && live.latest > 0 {
		changed = nil
	}

	switch {
	case s.compatibility == "" || s.compatibility == live.compatibility:
	case p.enforces || slices.Contains(changed, keyCompatibility):
		it.steps = append(it.steps, p.setCompatibility(s))
	default:
		it.noteDifference(keyCompatibility, cmp.Or(live.compatibility, "not set"), s.compatibility)
	}

	// A new level or a new reference can make the schema compatible.
	mayBecomeCompatible := len(it.steps) > 0 ||
		slices.ContainsFunc(s.request.References, func(r registry.Reference) bool { return isPending[r.Subject] })

	switch {
	case live.version > 0 && live.version < live.latest:
		it.notef("the schema is version %d, but the latest version is %d", live.version, live.latest)
	case live.version > 0:
	case !p.enforces && !slices.Contains(changed, keySchemaHash):
		it.notef("the schema is not in the registry, and is not registered without --enforce")
	case live.incompatibility != "" && !mayBecomeCompatible:
		it.refuse(fmt.Errorf("the schema is incompatible with the subject: %s", live.incompatibility))
	default:
		it.steps = append(it.steps, p.register(s))
	}
	return it
}

func (p *planner) setCompatibility(s *schemaSpec) step {
	return step{
		changes: []string{"set compatibility to " + s.compatibility},
		run: func(ctx context.Context, _ *client.Client) error {
			level := map[string]string{"compatibility": s.compatibility}
			return p.registry.Change(ctx, http.MethodPut, registryclient.ConfigPath(s.subject), level, nil)
		},
	}
}

func (p *planner) register(s *schemaSpec) step {
	return step{
		changes: []string{"register a new version"},
		run: func(ctx context.Context, _ *client.Client) error {
			_, warnings, err := p.registry.Register(ctx, s.subject, s.request)
			for _, warning := range warnings {
				fmt.Fprintf(p.stderr, "mrctl: schema %s: warning: %s\n", usertext.Printable(s.subject),
					usertext.Printable(warning))
			}
			return err
		},
	}
}
