package jsonschema

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"

	library "github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/multiraftd/multiraftd/registry/formats/bounded"
	"github.com/multiraftd/multiraftd/registry/schema"
)

// The library compares the JSON pointer of each subschema with those of all others.
const (
	compiledObjectsMax      = 10_000
	compiledPointerBytesMax = 4 << 20
)

var pointerEscaper = strings.NewReplacer("~", "~0", "/", "~1")

// documentSet holds a schema and its imports for the library. As the library's only loader, it
// keeps a $ref from reading a file or a URL.
type documentSet struct {
	byURI        map[string]any
	importURIs   map[string]string // by the name of the reference
	anchors      []string          // the locations of all $dynamicAnchor keywords
	objects      int
	pointerBytes int
}

// Load implements library.URLLoader.
func (s *documentSet) Load(uri string) (any, error) {
	document, ok := s.byURI[uri]
	if !ok {
		return nil, errors.New("the registry reads no files or URLs")
	}

	return document, nil
}

// compile returns the root schema, followed by the schemas that only $dynamicRef can reach.
func compile(text string, imports []schema.Import, engine library.RegexpEngine) ([]*library.Schema, error) {
	s := &documentSet{byURI: map[string]any{}, importURIs: map[string]string{}}
	for _, imported := range imports {
		uri, err := documentURI(imported.Name)
		if err != nil {
			return nil, err
		}

		s.importURIs[imported.Name] = uri.String()
	}

	for _, imported := range slices.Concat(imports, []schema.Import{{Text: text}}) {
		err := s.add(imported.Name, imported.Text)
		if err != nil {
			return nil, err
		}
	}

	compiled, err := s.compile(append([]string{rootURI.String()}, s.anchors...), engine)
	if err == nil {
		return compiled, nil
	}

	// The library refuses any schema that departs from its metaschema, even in an annotation.
	linked, err := link(text, imports)
	if err != nil {
		return nil, err
	}
	return linked.compile([]string{linkedURI(0)}, engine)
}

func (s *documentSet) compile(locations []string, engine library.RegexpEngine) ([]*library.Schema, error) {
	compiler := library.NewCompiler()
	compiler.DefaultDraft(library.Draft7) // as in Confluent's registry
	compiler.UseLoader(s)
	compiler.UseRegexpEngine(engine)

	var compiled []*library.Schema
	for _, location := range locations {
		next, err := compiler.Compile(location)
		if err != nil {
			return nil, err
		}

		compiled = append(compiled, next)
	}

	return compiled, nil
}

func (s *documentSet) add(name, text string) error {
	document, err := bounded.ParseJSON(text)
	if err != nil {
		return err
	}

	uri, err := documentURI(name)
	if err != nil {
		return err
	}

	object, _ := document.(map[string]any)
	if dialect, _ := object["$schema"].(string); !strings.Contains(dialect, "://json-schema.org/") {
		delete(object, "$schema") // the library would try to load a custom metaschema
	}

	id, _, err := resolveURI(uri, idOf(object))
	if err != nil {
		return err
	}

	s.byURI[id.String()], s.byURI[uri.String()] = document, document
	return s.prepare(document, uri.String()+"#", false)
}

// prepare checks the limits, and makes each $ref that names an import absolute. The library would
// resolve it against $id. isData is true within a value that is compared with records.
func (s *documentSet) prepare(value any, location string, isData bool) error {
	switch value.(type) {
	case bool, map[string]any:
		s.objects++
	}

	s.pointerBytes += len(location)
	if s.objects > compiledObjectsMax {
		return fmt.Errorf("the schema exceeds the limit of %d objects and booleans", compiledObjectsMax)
	}
	if s.pointerBytes > compiledPointerBytesMax {
		return fmt.Errorf("the schema's JSON pointers exceed the limit of %d bytes", compiledPointerBytesMax)
	}

	items, _ := value.([]any)
	for i, item := range items {
		err := s.prepareChild(item, location, strconv.Itoa(i), isData)
		if err != nil {
			return err
		}
	}

	object, _ := value.(map[string]any)
	for key, item := range object { // map order affects only which limit is reported
		_, isObject := item.(map[string]any)
		isValue := key == "const" || (key == "enum" || key == "examples") && !isObject
		err := s.prepareChild(item, location, key, isData || isValue)
		if err != nil {
			return err
		}
	}

	if _, ok := object["$dynamicAnchor"].(string); ok && !isData {
		s.anchors = append(s.anchors, location)
	}

	ref, _ := object["$ref"].(string)
	name, _, _ := strings.Cut(ref, "#")
	if uri, ok := s.importURIs[name]; ok && name != "" && !isData {
		object["$ref"] = uri + ref[len(name):]
	}

	return nil
}

func (s *documentSet) prepareChild(value any, parent, token string, isData bool) error {
	switch value.(type) {
	case bool, map[string]any, []any:
		return s.prepare(value, parent+"/"+url.PathEscape(pointerEscaper.Replace(token)), isData)
	}

	return nil
}
