package registryapi

import (
	"context"
	"strings"

	"github.com/multiraftd/multiraftd/registry"
	"github.com/multiraftd/multiraftd/registry/schema"
)

// These are the formats other than source text.
const (
	formatSerialized = "serialized" // a Protobuf descriptor
	formatResolved   = "resolved"   // Avro with the references inlined
	formatWithMaps   = "maps"       // Protobuf without explicit map entries
	formatEarlier    = "earlier"    // the text that an earlier release served, if it has stored the version
)

// converterOf returns the function that converts v to a format, or nil if v is already in it.
func converterOf(v *registry.Version, format string) func(schema.Parsed) (string, error) {
	isProtobuf := v.Type == schema.Protobuf
	switch {
	case format == formatSerialized:
		if isProtobuf && !v.IsDescriptor() {
			return schema.Parsed.Serialized
		}
	case format == formatWithMaps && isProtobuf && (v.IsDescriptor() || strings.Contains(v.Text, "map_entry")),
		format == formatEarlier && v.CountsMapEntries && v.IsDescriptor():
		return func(p schema.Parsed) (string, error) { return p.(schema.Numbered).TextWithMaps() }
	case format == formatResolved && v.Type == schema.Avro && len(v.References) > 0:
		return func(p schema.Parsed) (string, error) { return p.(schema.Resolvable).Resolved() }
	case v.IsDescriptor():
		return schema.Parsed.Text
	}
	return nil
}

// render returns v with its text in a format.
func (p *parserPool) render(
	ctx context.Context, state snapshot, v *registry.Version, format string,
) (*registry.Version, error) {
	convert := converterOf(v, format)
	if convert == nil {
		return v, nil
	}

	parse, release := p.open(ctx)
	defer release()

	parsed, err := state.Parse(v, parse)
	if registry.CodeOf(err) == registry.InvalidSchema && format != formatSerialized && format != formatResolved {
		return v, nil // the client may be able to parse an imported schema
	}
	if err != nil {
		return nil, err
	}

	rendered := *v
	if format == formatResolved && v.Type == schema.Avro {
		rendered.References = nil // a client that loaded them would find each type twice
	}
	if rendered.Text, err = convert(parsed); err != nil {
		return nil, registry.Errorf(registry.Internal, "cannot convert schema %d: %v", v.ID, err)
	}
	return &rendered, nil
}
