package jsonschema

import (
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"strings"

	"github.com/multiraftd/multiraftd/registry/formats/bounded"
)

var rootURI = &url.URL{Scheme: "registry", Path: "/"}

var referenceKeywords = []string{"$ref", "$dynamicRef", "$recursiveRef"}

// resource is a JSON value that a URI identifies, with the base URI for the references in it.
type resource struct {
	value any
	base  *url.URL
}

// reference is a $ref. Its node lacks its target until it is resolved.
type reference struct {
	text string
	base *url.URL
	node *node

	owner   map[string]any // the subschema that has the keyword
	keyword string
	target  any // nil for a metaschema
}

func resolveURI(base *url.URL, text string) (uri *url.URL, fragment string, err error) {
	location, fragment, _ := strings.Cut(text, "#")
	fragment, err = url.PathUnescape(fragment)
	if err != nil || location == "" {
		return base, fragment, err
	}

	err = bounded.CheckName(location)
	if err != nil {
		return nil, "", err
	}

	uri, err = base.Parse(location)
	if err != nil {
		return nil, "", err
	}

	return uri, fragment, bounded.CheckName(uri.String())
}

// documentURI returns the base URI of an import, or of the schema itself for the name "".
func documentURI(name string) (*url.URL, error) {
	uri, _, err := resolveURI(rootURI, name)
	return uri, err
}

func idOf(object map[string]any) string {
	id, ok := object["$id"].(string)
	if !ok {
		id, _ = object["id"].(string)
	}

	return id
}

// registerIDs records the ID and anchors of a schema, and returns its base URI.
func (p *parser) registerIDs(object map[string]any, base *url.URL) (*url.URL, error) {
	uri, fragment, err := resolveURI(base, idOf(object))
	if err != nil {
		return nil, err
	}
	if uri != base && uri.String() != base.String() {
		p.resources[uri.String()] = resource{object, uri}
	}

	for _, value := range []any{fragment, object["$anchor"], object["$dynamicAnchor"]} {
		if anchor, _ := value.(string); anchor != "" {
			p.resources[uri.String()+"#"+anchor] = resource{object, uri}
		}
	}

	return uri, nil
}

// resolveAll uses a loop, which keeps long chains off the stack. Resolving a reference can append more.
func (p *parser) resolveAll() error {
	for i := 0; i < len(p.references); i++ {
		if err := p.resolve(i); err != nil {
			return fmt.Errorf("$ref %.200q: %w", p.references[i].text, err)
		}
	}

	return nil
}

func (p *parser) resolve(index int) error {
	ref := p.references[index]
	uri, fragment, err := resolveURI(ref.base, ref.text)
	if err != nil {
		return err
	}

	target, ok := p.resources[uri.String()]
	if !ok {
		name, _, _ := strings.Cut(ref.text, "#")
		target, ok = p.imports[name]
	}
	if !ok && uri.Host == "json-schema.org" {
		// A metaschema never changes, so comparing its URI is enough.
		ref.node.keywords = map[string]any{"$ref": ref.text}
		return nil
	}
	if !ok {
		return errors.New("the registry reads no files or URLs; add a reference with that name")
	}

	if pointer, ok := strings.CutPrefix(fragment, "/"); ok {
		target.value = followPointer(target.value, pointer)
	} else if fragment != "" {
		target = p.resources[target.base.String()+"#"+fragment]
	}
	if target.value == nil {
		return errors.New("the target does not exist")
	}

	p.references[index].target = target.value
	n, err := p.parseSchema(target.value, target.base)
	ref.node.all = []*node{n}
	return err
}

// followPointer returns nil if the JSON pointer has no target.
func followPointer(value any, pointer string) any {
	for token := range strings.SplitSeq(pointer, "/") {
		switch parent := value.(type) {
		case map[string]any:
			value = parent[strings.ReplaceAll(strings.ReplaceAll(token, "~1", "/"), "~0", "~")]
		case []any:
			index, err := strconv.Atoi(token)
			if err != nil || index < 0 || index >= len(parent) {
				return nil
			}

			value = parent[index]
		default:
			return nil
		}
	}

	return value
}
