package registryclient

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"

	"github.com/multiraftd/multiraftd/registry"
	"github.com/multiraftd/multiraftd/registry/decoding"
	"github.com/multiraftd/multiraftd/registry/formats"
	"github.com/multiraftd/multiraftd/registry/schema"
)

// Parsed fetches and parses the schema that a record names.
func (c *Client) Parsed(ctx context.Context, ref decoding.SchemaRef) (schema.Parsed, error) {
	path := fmt.Sprintf("/schemas/ids/%d?deleted=true", ref.ID)
	if ref.GUID != "" {
		path = "/schemas/guids/" + url.PathEscape(ref.GUID) + "?deleted=true"
	} else if ref.Subject != "" {
		path += "&subject=" + url.QueryEscape(ref.Subject)
	}

	parsed, _, err := c.parse(ctx, path)
	return parsed, err
}

// ParsedVersion is like Parsed for a version of a subject.
func (c *Client) ParsedVersion(ctx context.Context, subject string, number int) (schema.Parsed, error) {
	parsed, _, err := c.parse(ctx, VersionPath(subject, number)+"?deleted=true")
	return parsed, err
}

// CountsMapEntries reports whether a registry numbers the messages of a version's Protobuf text as
// protoc does. It is false for a schema that cannot be parsed.
func (c *Client) CountsMapEntries(ctx context.Context, subject string, number int) (bool, error) {
	_, source, err := c.parse(ctx, VersionPath(subject, number)+"?deleted=true")
	if _, ok := errors.AsType[decoding.TemporaryError](err); ok {
		return false, err
	}
	return source.CountsMapEntries, nil
}

func (c *Client) parse(ctx context.Context, path string) (schema.Parsed, schema.Source, error) {
	source := schema.Source{IsStored: true}
	root, err := c.fetchWithImports(ctx, path, &source, map[string]bool{})
	if err != nil {
		return nil, source, err
	}

	source.Type = cmp.Or(root.Type, schema.Avro)
	source.Text = root.Text
	parsed, err := formats.Parse(source)
	if err != nil {
		return nil, source, err
	}

	numbering := schema.NumberingOf(parsed)
	if numbering.Serialized == numbering.Compiled {
		return parsed, source, nil
	}

	// Only the descriptor shows how the registry numbers this text.
	var serialized registry.Request
	if err := c.Get(ctx, path+"&format=serialized", &serialized); err != nil {
		return nil, source, markTemporary(err)
	}

	descriptor, err := formats.Parse(schema.Source{Type: source.Type, Text: serialized.Text, Imports: source.Imports})
	if err != nil || schema.NumberingOf(descriptor).Serialized != numbering.Compiled {
		return parsed, source, err
	}

	source.CountsMapEntries = true
	parsed, err = formats.Parse(source)
	return parsed, source, err
}

// fetchWithImports returns one schema, and adds its references to source in dependency order.
func (c *Client) fetchWithImports(
	ctx context.Context, path string, source *schema.Source, seen map[string]bool,
) (fetched registry.Request, err error) {
	if err := c.Get(ctx, path, &fetched); err != nil {
		return fetched, markTemporary(err)
	}
	if err := fetched.Validate(); err != nil {
		return fetched, err
	}

	for _, ref := range fetched.References {
		if seen[ref.Name] {
			continue
		}
		if len(seen) == schema.ReferencesMax {
			return fetched, fmt.Errorf("the schema exceeds the limit of %d references", schema.ReferencesMax)
		}

		seen[ref.Name] = true
		imported, err := c.fetchWithImports(ctx, VersionPath(ref.Subject, ref.Version)+"?deleted=true", source, seen)
		if err != nil {
			return fetched, err
		}

		source.Imports = append(source.Imports, schema.Import{Name: ref.Name, Text: imported.Text})
	}
	return fetched, nil
}

// markTemporary marks a server error, and a request that got no response from a registry.
func markTemporary(err error) error {
	if code := registry.CodeOf(err); code == 0 || code.HTTPStatus() >= http.StatusInternalServerError {
		return decoding.TemporaryError{Err: err}
	}
	return err
}
