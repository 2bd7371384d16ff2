package jsonschema

import (
	"errors"
	"fmt"
	"maps"
	"reflect"
	"regexp"

	"github.com/multiraftd/multiraftd/registry/schema"
)

const (
	draft7    = "http://json-schema.org/draft-07/schema"
	draft2020 = "https://json-schema.org/draft/2020-12/schema"
)

var draftPattern = regexp.MustCompile(`(?i)json-schema\.org/(?:draft[-/]?0?([3467])\b|draft[-/](2019|2020)|schema)`)

// subschema is a JSON object that the parser has read as a schema.
type subschema struct {
	object    map[string]any
	malformed []string // the keywords that the parser has ignored
}

// linkedURI is below json-schema.org, because the library applies no metaschema to such a document.
func linkedURI(number int) string { return fmt.Sprint("http://json-schema.org/linked/", number) }

// link returns documents for the library in which this package's parser has made every decision about
// the schema's form. The root and the target of each reference become documents of their own, so no ID
// or anchor is left.
func link(text string, imports []schema.Import) (*documentSet, error) {
	p, _, err := parseAll(schema.Source{Text: text, Imports: imports, IsStored: true})
	if err == nil {
		err = p.resolveAll()
	}
	if err == nil {
		err = checkStaticScope(p.subschemas)
	}
	if err != nil {
		return nil, err
	}

	drafts := map[uintptr]string{}
	for _, document := range p.documents {
		markDraft(document, draft7, drafts)
	}
	for _, s := range p.subschemas {
		s.simplify(drafts[addressOf(s.object)])
	}

	targets := []any{p.documents[len(p.documents)-1]}
	for _, ref := range p.references {
		if ref.target != nil {
			targets = append(targets, ref.target)
			ref.owner[ref.keyword] = linkedURI(len(targets) - 1)
		}
	}

	linked := &documentSet{byURI: map[string]any{}}
	firstURIs := map[uintptr]string{}
	for i, target := range targets {
		if object, ok := target.(map[string]any); ok {
			address := addressOf(object)
			if first, ok := firstURIs[address]; ok {
				object = map[string]any{"$ref": first}
			} else {
				firstURIs[address], object = linkedURI(i), maps.Clone(object)
			}

			object["$schema"] = drafts[address]
			target = object
		}
		linked.byURI[linkedURI(i)] = target
	}

	// A target within another target is compiled twice, so the limits apply again.
	for uri, document := range linked.byURI { // map order affects only which limit is reported
		if err := linked.prepare(document, uri+"#", true); err != nil {
			return nil, err
		}
	}
	return linked, nil
}

func addressOf(object map[string]any) uintptr { return reflect.ValueOf(object).Pointer() }

// checkStaticScope fails if the target of a dynamic reference can depend on the path to it.
func checkStaticScope(subschemas []subschema) error {
	seen := map[string]bool{}
	for _, s := range subschemas {
		name, isAnchor := s.object["$dynamicAnchor"].(string)
		if !isAnchor && s.object["$recursiveAnchor"] != true {
			continue
		}
		if seen[name] {
			return errors.New("a schema that repeats a dynamic or recursive anchor must conform to its metaschema")
		}
		seen[name] = true
	}

	return nil
}

// markDraft records the draft of every object. It accepts any spelling of a draft's URI.
func markDraft(value any, draft string, drafts map[uintptr]string) {
	items, _ := value.([]any)
	for _, item := range items {
		markDraft(item, draft, drafts)
	}

	object, ok := value.(map[string]any)
	if !ok {
		return
	}

	uri, _ := object["$schema"].(string)
	switch match := draftPattern.FindStringSubmatch(uri); {
	case match == nil:
	case match[1] != "":
		draft = "http://json-schema.org/draft-0" + max(match[1], "4") + "/schema"
	case match[2] == "2019":
		draft = "https://json-schema.org/draft/2019-09/schema"
	default:
		draft = draft2020
	}

	drafts[addressOf(object)] = draft
	for _, item := range object { // the order does not matter
		markDraft(item, draft, drafts)
	}
}

// simplify removes the keywords that only identify the subschema, or that are malformed.
func (s subschema) simplify(draft string) {
	for _, key := range append(s.malformed, "$schema", "$id", "id", "$anchor", "$dynamicAnchor", "$recursiveAnchor",
		"contentSchema", "definitions", "$defs") {
		delete(s.object, key)
	}

	if tuple, ok := s.object["items"].([]any); ok && draft == draft2020 {
		s.object["prefixItems"], s.object["items"] = tuple, true
		if rest, ok := s.object["additionalItems"]; ok {
			s.object["items"] = rest
		}
	}
}
