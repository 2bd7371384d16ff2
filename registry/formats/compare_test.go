package formats

import (
	"fmt"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/registry/schema"
)

var backward = schema.CompareOptions{ReaderIsNew: true}

// change holds two versions, and a part of the rejection in each direction ("" if compatible).
type change struct{ before, after, backward, forward string }

func enum(rest string) string   { return `{"type":"enum","name":"E","symbols":` + rest + `}` }
func closed(body string) string { return `{"additionalProperties":false,"properties":{` + body + `}}` }

func patterned(pattern, value, body string) string {
	return `{"patternProperties":{"` + pattern + `":` + value + `},` + closed(body)[1:]
}

var changes = map[schema.Type][]change{
	schema.Avro: {
		{`"int"`, `"double"`, "", "from int to double"},
		{`"string"`, `"bytes"`, "", ""},
		{`"int"`, `["null","int"]`, "", "new type null"},
		{`{"type":"map","values":"long"}`, `{"type":"map","values":"int"}`, "[]: the type changed", ""},
		{record(``), record(`{"name":"f","type":["null","long"]}`), "R.f: the field was added without", ""},
		{record(``), record(`{"name":"f","type":["null","R"],"default":null}`), "", ""},
		{record(`{"name":"f","type":"int"}`), record(`{"name":"g","aliases":["f"],"type":"int"}`), "", "R.f"},
		{record(`{"name":"f","type":"int"},{"name":"g","type":"int"}`),
			record(`{"name":"g","aliases":["f"],"type":"int"}`), "two old fields", "removed"},
		{record(``), `{"type":"record","name":"S","aliases":["R"],"fields":[]}`, "", "from R to S"},
		{enum(`["A","B"]`), enum(`["A","C"]`), "B was removed", "C was added"},
		{enum(`["A","B"]`), enum(`["A"],"default":"A"`), "", ""},
		{`{"type":"fixed","name":"F","size":1}`, `{"type":"fixed","name":"F","size":2}`, "1 to 2", "1 to 2"},
	},
	schema.Protobuf: {
		{`package a;`, `package b;`, `"a" to "b"`, `"a" to "b"`},
		{message(`message N {}`), message(``), "M.N: the message was removed", ""},
		{message(`int32 a = 1; map<int32, M> m = 2;`), message(`optional uint64 b = 1; M c = 3;`), "", ""},
		{message(`int32 a = 1;`), message(`sint32 a = 1;`), "M.a: the type", "int32 to sint32"},
		{message(`M a = 1; message N {}`), message(`N a = 1; message N {}`), "to message M.N", "M.a"},
		{message(`map<int32, M> a = 1;`), message(`map<int32, bool> a = 1;`), "M.a.value", "M.a.value"},
		{message(`int32 a = 1;`), message(`repeated int32 a = 1;`), "to repeated", "to repeated"},
		{message(`string a = 1;`), message(`repeated bytes a = 1;`), "", ""},
		{`message M {}`, `message M { required bool a = 1; }`, "field was added", "field was added"},
		{message(`oneof o { M a = 1; M b = 2; }`), message(`oneof o { M a = 1; }`), "M.b: the field was removed", ""},
		{message(`M a = 1;`), message(`oneof o { M a = 1; M b = 2; }`), "", ""},
		{message(`M a = 1; M b = 2;`), message(`oneof o { M a = 1; M b = 2; }`), "moved into", ""},
		{message(`oneof o { M a = 1; } M b = 2;`), message(`oneof o { M a = 1; M b = 2; }`), "moved into", "M.b"},
	},
	schema.JSON: {
		{`{"type":"integer"}`, `{"type":"number","title":"t"}`, "", "integer to number"},
		{`{}`, `{"properties":{"a":{"type":"null"}}}`,
			"additionalProperties: false from the first version on, or set compatibilityPolicy: LENIENT", ""},
		{closed(``), closed(`"a":{"type":"null"}`), "", "a: the property was added"},
		{`{}`, closed(``), "additionalProperties: false", ""},
		{`{}`, `{"required":["a"]}`, "a: the property became required", ""},
		{`{}`, `{"required":["a"],"properties":{"a":{"default":1}}}`, "", ""},
		{`{"allOf":[{"properties":{"a":{}}}],"unevaluatedProperties":false}`, `{"unevaluatedProperties":false}`,
			"unevaluatedProperties", "unevaluatedProperties"},
		{`{"const":1}`, `{"enum":[1.0,2]}`, "", "2 was added"},
		{`{"minimum":1}`, `{"exclusiveMinimum":1}`, "stricter", ""},
		{`{"maximum":1,"exclusiveMaximum":true}`, `{"exclusiveMaximum":1}`, "", ""},
		{`{"maxLength":1}`, `{"maxLength":2,"minLength":0}`, "", "maxLength 1 to maxLength 2"},
		{`{"multipleOf":0.3}`, `{"multipleOf":0.1}`, "", "multipleOf"},
		{`{}`, `{"uniqueItems":true}`, "uniqueItems", ""},
		{`{"items":[{"type":"integer"}]}`, `{"prefixItems":[{"type":"number"}]}`, "", "[0]"},
		{`{"items":{"$ref":"#"}}`, `{"items":{"$ref":"#"},"maxItems":1}`, "maxItems", ""},
		{`{"type":["null","string"]}`, `{"oneOf":[{"type":"string"},{"type":"null"}]}`, "", ""},
		{`{"anyOf":[{"const":1},{"const":2}]}`, `{"anyOf":[{"const":2},{"const":1},{"const":3}]}`, "", "branch"},
		{`{"anyOf":[{"minimum":1},{"maximum":2}]}`, `{"oneOf":[{"minimum":1},{"maximum":2}]}`, "to oneOf", ""},
		// An added branch is accepted although it overlaps, as docs/registry.md describes.
		{`{"oneOf":[{"required":["a"]},{"required":["b"]}]}`,
			`{"oneOf":[{"required":["a"]},{"required":["b"]},{"required":["c"]}]}`, "", "branch"},
		{`{"allOf":[{"minimum":1},{"maximum":2}]}`, `{"allOf":[{"maximum":2}]}`, "", "minimum"},
		{`{"pattern":"^a","not":{"const":1},"dependencies":{"a":["b"]},"contains":{},"if":{},"then":false}`, `{}`,
			"", "the keyword pattern was removed"},
		{`{}`, `{"not":{"const":1}}`, "the keyword not was added", ""},
		{`{"contains":{},"minContains":0}`, `{"contains":{}}`, "minContains", "minContains"},
		{`{"propertyNames":{"enum":["a"]}}`, `{"propertyNames":{"enum":["a","b"],"type":"string"}}`,
			"", `propertyNames: the enum value "b" was added`},
		{`{"dependentRequired":{"a":["b","c"]}}`, `{"dependentRequired":{"a":["b"]}}`, "", "dependentRequired.a"},
		{patterned(`^x-`, `{}`, ``), patterned(`^x-`, `{}`, `"b":{"type":"null"}`), "", "b: the property was added"},
		{patterned(`^x-`, `{}`, ``), patterned(`^x-`, `{}`, `"x-b":{"type":"null"}`), "stricter than pattern", ""},
		{patterned(`^(?!b)`, `{}`, ``), patterned(`^(?!b)`, `{}`, `"b":{"type":"null"}`), "may conflict", "b: the"},
		{patterned(`[[:digit:]]`, `{}`, ``), patterned(`[[:digit:]]`, `{}`, `"d]":false`), "may conflict", ""},
		{patterned(`^k`, closed(``), ``), patterned(`^k`, closed(`"b":{}`), ``),
			"", "patternProperties[^k].b: the property was added"},
		{patterned(`^a`, `{}`, ``), patterned(`^a":{},"^b`, `{"type":"null"}`, ``), "", "the pattern was added"},
		{`{"additionalProperties":{"type":"null"}}`,
			`{"additionalProperties":{"type":"null"},"properties":{"a":{"type":"string"}}}`,
			"a: the property was added", "a: the property was added"},
		{`{"allOf":[{"required":["a"]},{"type":"object","maxProperties":2}]}`,
			`{"type":"object","required":["a"],"maxProperties":1}`, "maxProperties 2 to maxProperties 1", ""},
		{`{"pattern":"(?=a)"}`, `{"pattern":"b"}`, "pattern", "pattern"},
		{`{"not":{"$ref":"#/x"},"x":{"const":1}}`, `{"not":{"$ref":"#/x"},"x":{"const":2}}`, "word not", "word not"},
		{`{"properties":{"a":{}},"unevaluatedProperties":false}`, `{"unevaluatedProperties":false}`,
			"unevaluatedProperties", "unevaluatedProperties"},
	},
}

func checkReads(t *testing.T, reader, writer schema.Parsed, options schema.CompareOptions, want string) {
	t.Helper()

	found := reader.CheckReads(writer, options)
	if (len(found) == 0) != (want == "") || !strings.Contains(fmt.Sprint(found), want) {
		t.Errorf("CheckReads(%+v) = %v, want %q", options, found, want)
	}
}

func TestCheckReadsRules(t *testing.T) {
	for language, list := range changes {
		for _, c := range list {
			t.Run(string(language)+"/"+c.after, func(t *testing.T) {
				before, after := mustParse(t, language, c.before), mustParse(t, language, c.after)
				checkReads(t, after, before, backward, c.backward)
				checkReads(t, before, after, schema.CompareOptions{}, c.forward)
			})
		}
	}

	checkReads(t, mustParse(t, schema.JSON, `{}`), mustParse(t, schema.Avro, `"int"`), backward, "type AVRO")
}

func TestCheckReadsLenient(t *testing.T) {
	parse := func(property string) schema.Parsed {
		return mustParse(t, schema.JSON, `{"allOf":[{"required":["z"]},{"properties":{`+property+`}}]}`)
	}

	lenient := schema.CompareOptions{ReaderIsNew: true, IsLenient: true}
	checkReads(t, parse(`"a":{"type":"null"}`), parse(``), lenient, "")
	checkReads(t, parse(`"a":{"type":"null"}`), parse(`"a":{"type":"string"}`), lenient, "a: the type changed")

	split := mustParse(t, schema.JSON, `{"allOf":[{"properties":{"a":{"type":"string"}}},{"properties":{"b":{}}}]}`)
	checkReads(t, mustParse(t, schema.JSON, `{"properties":{"a":{"type":"string"},"b":{}}}`), split, lenient, "")
	changed := mustParse(t, schema.JSON, `{"properties":{"a":{"type":"null"},"b":{}}}`)
	checkReads(t, changed, split, lenient, "a: the type")

	// One declaration of a property is enough, also if it is compared as a whole.
	const twice = `{"allOf":[{"properties":{"a":{}}}],"properties":{"a":{"unevaluatedProperties":false}`
	checkReads(t, mustParse(t, schema.JSON, twice+`,"b":false}}`), mustParse(t, schema.JSON, twice+`}}`), lenient, "")
}

func TestCheckReadsFollowsImports(t *testing.T) {
	for language, c := range map[schema.Type]struct{ text, imported, otherType string }{
		schema.Avro:     {`["null","R"]`, record(`{"name":"f","type":"string"}`), "int"},
		schema.Protobuf: {proto3 + `import "dep"; message N { M m = 1; }`, message(`string f = 1;`), "bool"},
		schema.JSON: {`{"$id":"urn:a","$ref":"dep#/properties/x"}`,
			closed(`"x":` + closed(`"f":{"type":"string"}`)), "null"},
	} {
		changed := strings.ReplaceAll(c.imported, "string", c.otherType)
		before := mustParse(t, language, c.text, schema.Import{Name: "dep", Text: c.imported})
		after := mustParse(t, language, c.text, schema.Import{Name: "dep", Text: changed})
		checkReads(t, after, before, backward, "f: the type changed from string")
	}
}
