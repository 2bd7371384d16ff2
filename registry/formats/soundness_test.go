package formats

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/dlclark/regexp2/v2"
	library "github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/multiraftd/multiraftd/registry/schema"
	"github.com/multiraftd/multiraftd/test/testkit"
)

type object = map[string]any

func (g *generator) propertyName() string { return pick(g, "a", "b", "ab", "x-a") }
func (g *generator) pattern() string      { return pick(g, "^a", "b$", "^x-", "^b", "^(?!a)", "") }

// jsonSchema generates neither oneOf nor default, whose rules are deliberately lenient.
func (g *generator) jsonSchema(depth int) any {
	if g.IntN(8) == 0 {
		return g.IntN(2) == 0
	}

	generated := object{}
	for range g.IntN(2 + depth*2) {
		g.setKeyword(generated, depth)
	}

	return generated
}

func (g *generator) setKeyword(s object, depth int) {
	if depth == 0 || g.IntN(4) == 0 {
		maps.Copy(s, pick(g,
			object{"type": pick(g, "object", "string", "integer", "array")},
			object{"type": []any{"object", "string"}}, object{"enum": []any{"a", pick[any](g, "b", 1, nil)}},
			object{"pattern": g.pattern()}, object{"maxLength": g.IntN(3)}, object{"minimum": g.IntN(3)},
			object{"required": []any{g.propertyName()}}, object{"maxProperties": g.IntN(3)},
			object{pick(g, "minContains", "maxContains"): g.IntN(2)},
			object{"dependentRequired": object{g.propertyName(): []any{g.propertyName()}}},
		))
		return
	}

	child := func() any { return g.jsonSchema(depth - 1) }
	addMember := func(key, name string, value any) {
		members, _ := s[key].(object)
		s[key] = object{name: value}
		for other, member := range members {
			if other != name {
				s[key].(object)[other] = member
			}
		}
	}

	switch g.IntN(12) {
	case 0, 1, 2:
		addMember("properties", g.propertyName(), child())
	case 3, 4:
		addMember("patternProperties", g.pattern(), child())
	case 5:
		s["additionalProperties"] = pick(g, false, child())
	case 6, 7:
		s[pick(g, "allOf", "allOf", "anyOf", "prefixItems")] = []any{child(), child()}
	case 8:
		addMember("dependentSchemas", g.propertyName(), child())
	case 9:
		s["if"], s[pick(g, "then", "else")] = child(), child()
	case 10:
		addMember("properties", g.propertyName(), object{"$ref": "#"})
	default:
		s[pick(g, "not", "items", "contains", "propertyNames", "unevaluatedProperties")] = child()
	}
}

// subschemas lists the schema objects of a generated schema in a fixed order.
func subschemas(value any) (all []object) {
	items, _ := value.([]any)
	if s, ok := value.(object); ok {
		all = append(all, s)
		for _, key := range slices.Sorted(maps.Keys(s)) {
			members, _ := s[key].(object)
			switch key {
			case "properties", "patternProperties", "dependentSchemas", "dependentRequired":
				for _, name := range slices.Sorted(maps.Keys(members)) {
					items = append(items, members[name])
				}
			default:
				items = append(items, s[key])
			}
		}
	}

	for _, item := range items {
		all = append(all, subschemas(item)...)
	}

	return all
}

func (g *generator) jsonValue(depth int) any {
	switch choice := g.IntN(6); {
	case depth == 0 || choice == 0:
		return pick[any](g, nil, 0, 1, 2, 1.5, "", "a", "b", "ab", "x-a")
	case choice == 1:
		return []any{g.jsonValue(depth - 1), g.jsonValue(depth - 1), g.jsonValue(depth - 1)}[:g.IntN(4)]
	}

	value := object{}
	for range g.IntN(3) {
		value[pick(g, g.propertyName(), g.propertyName(), "bb", "aa", "x-b")] = g.jsonValue(g.IntN(depth))
	}

	return value
}

type oraclePattern struct{ *regexp2.Regexp }

func (p oraclePattern) MatchString(text string) bool {
	isMatch, err := p.Regexp.MatchString(text)
	if err != nil {
		panic(err)
	}

	return isMatch
}

// version is a generated schema as the registry and the validator library read it.
type version struct {
	text   string
	parsed schema.Parsed
	oracle *library.Schema
}

func newVersion(t *testing.T, generated any) *version {
	text, err := json.Marshal(generated)
	testkit.Must(t, err)
	return &version{text: string(text), parsed: mustParse(t, schema.JSON, string(text))}
}

func (v *version) accepts(t *testing.T, value any) bool {
	if v.oracle == nil {
		document, err := library.UnmarshalJSON(strings.NewReader(v.text))
		testkit.Must(t, err)

		compiler := library.NewCompiler()
		compiler.UseRegexpEngine(func(source string) (library.Regexp, error) {
			compiled, err := regexp2.Compile(source, regexp2.ECMAScript)
			return oraclePattern{compiled}, err
		})
		testkit.Must(t, compiler.AddResource("urn:schema", document))
		v.oracle, err = compiler.Compile("urn:schema")
		testkit.Must(t, err)
	}

	return v.oracle.Validate(value) == nil
}

func (g *generator) rootSchema() object {
	root := object{}
	for range 1 + g.IntN(5) {
		g.setKeyword(root, 2)
	}

	return root
}

// If the check passes, the validator library must accept with the reader what it accepts with the
// writer.
func TestJSONCompatibilityIsSound(t *testing.T) {
	g := &generator{Rand: testkit.Rand()}
	rounds, accepted := testkit.ShortOrFull(500, 5_000), 0
	for range rounds {
		root := g.rootSchema()
		before := newVersion(t, root)
		for range 1 + g.IntN(2) {
			target := pick(g, root, pick(g, subschemas(root)...))
			if len(target) > 0 && g.IntN(3) == 0 {
				delete(target, pick(g, slices.Sorted(maps.Keys(target))...))
			} else {
				g.setKeyword(target, 1)
			}
		}

		after := newVersion(t, root)
		for _, pair := range [][2]*version{{after, before}, {before, after}} {
			reader, writer := pair[0], pair[1]
			if reader.text == writer.text || len(reader.parsed.CheckReads(writer.parsed, backward)) > 0 {
				continue
			}

			accepted++
			for range 200 {
				if value := g.jsonValue(3); writer.accepts(t, value) && !reader.accepts(t, value) {
					t.Fatalf("CheckReads passed, but only the writer accepts %#v\nreader: %s\nwriter: %s",
						value, reader.text, writer.text)
				}
			}
		}
	}

	if accepted < rounds/2 || accepted > rounds*3/2 {
		t.Errorf("%d of %d checks passed, want between a quarter and three quarters", accepted, 2*rounds)
	}
}

// After one bound is added, a reason must name that bound or only report that a part has changed.
func TestJSONReasonsNameRealChanges(t *testing.T) {
	g := &generator{Rand: testkit.Rand()}
	for range testkit.ShortOrFull(2_000, 20_000) {
		root := g.rootSchema()
		before := newVersion(t, root)
		pick(g, subschemas(root)...)["maxItems"] = 1
		after := newVersion(t, root)

		found := after.parsed.CheckReads(before.parsed, backward)
		found = append(found, before.parsed.CheckReads(after.parsed, schema.CompareOptions{})...)
		for _, f := range found {
			isTrue := strings.Contains(f.Reason, "maxItems") || strings.Contains(f.Reason, "changed, which") ||
				strings.Contains(f.Reason, "branch of anyOf")
			if !isTrue {
				t.Fatalf("CheckReads = %v, want no other change than maxItems\nafter: %s", f, after.text)
			}
		}
	}
}
