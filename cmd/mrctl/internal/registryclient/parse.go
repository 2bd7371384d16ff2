package registryclient

import (
	"cmp"
	"context"
	"fmt"
	"net/http"

	"github.com/multiraftd/multiraftd/internal/registry"
	"github.com/multiraftd/multiraftd/internal/registry/decoding"
	"github.com/multiraftd/multiraftd/internal/registry/formats"
	"github.com/multiraftd/multiraftd/internal/registry/schema"
)

// Parsed fetches and parses a schema with its transitive references.
func (c *Client) Parsed(ctx context.Context, id int) (schema.Parsed, error) {
	source := schema.Source{IsStored: true}
	root, err := c.fetchWithImports(ctx, fmt.Sprint("/schemas/ids/", id), &source, map[string]bool{})
	if err != nil {
		return nil, err
	}

	source.Type = cmp.Or(root.Type, schema.Avro)
	source.Text = root.Text
	return formats.Parse(source)
}

// fetchWithImports returns one schema, and adds its references to source in dependency order.
func (c *Client) fetchWithImports(
	ctx context.Context, path string, source *schema.Source, seen map[string]bool,
) (fetched registry.Request, err error) {
	if err := c.Get(ctx, path+"?deleted=true", &fetched); err != nil {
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
		imported, err := c.fetchWithImports(ctx, VersionPath(ref.Subject, ref.Version), source, seen)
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
