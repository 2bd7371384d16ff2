package formats

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/multiraftd/multiraftd/registry/schema"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func checkRecord(parsed schema.Parsed, payload string) error {
	return parsed.(schema.Checkable).Check([]byte(payload), time.Minute)
}

func bytesField(number protowire.Number, data string) string {
	return string(protowire.AppendString(protowire.AppendTag(nil, number, protowire.BytesType), data))
}

func varintField(number protowire.Number, value int64) string {
	return string(protowire.AppendVarint(protowire.AppendTag(nil, number, protowire.VarintType), uint64(value)))
}

// jsonCase is a schema's keywords, with one value that is valid and one that is not.
type jsonCase struct{ keywords, valid, invalid string }

// Most of these depart from the metaschema of at least one draft.
var jsonCases = []jsonCase{
	{`"type":"integer"`, `1`, `"a"`},
	{`"type":["string","string"]`, `"a"`, `1`},
	{`"enum":[1,3,3]`, `3`, `2`},
	{`"type":"object","required":[]`, `{}`, `1`},
	{`"required":["a","a"]`, `{"a":1}`, `{}`},
	{`"minimum":1,"exclusiveMinimum":true`, `2`, `1`},
	{`"exclusiveMaximum":5`, `4`, `5`},
	{`"maximum":5,"exclusiveMinimum":false`, `5`, `6`},
	{`"properties":{"a":false,"b":true}`, `{"b":1}`, `{"a":1}`},
	{`"properties":{"a":{"enum":[]}}`, `{}`, `{"a":1}`},
	{`"items":[{"type":"null"}],"additionalItems":false`, `[null]`, `[null,1]`},
	{`"dependencies":{"a":[],"b":["c","c"]}`, `{"a":1}`, `{"b":1}`},
	{`"pattern":"^\\p{Alnum}+$"`, `"a1"`, `"é"`},
}

func (g *generator) flawedSchema(depth int, definitions *[]string) jsonCase {
	c := pick(g, jsonCases...)
	if depth > 0 {
		inner := g.flawedSchema(depth-1, definitions)
		name := fmt.Sprint(pick(g, "d", "a b", "List«T»"), len(*definitions))
		*definitions = append(*definitions, fmt.Sprintf(`%q:{%s}`, name, inner.keywords))
		child := pick(g, "{"+inner.keywords+"}", `{"$ref":"#/§/`+name+`"}`)
		c = pick(g,
			jsonCase{`"properties":{"id":` + child + `}`, `{"id":` + inner.valid + `}`, `{"id":` + inner.invalid + `}`},
			jsonCase{`"items":` + child, "[" + inner.valid + "]", "[" + inner.invalid + "]"},
			jsonCase{`"allOf":[` + child + `]`, inner.valid, inner.invalid},
			jsonCase{`"not":` + child, inner.invalid, inner.valid})
	}

	c.keywords += pick(g, "", "", `,"examples":3`, `,"readOnly":"yes"`, `,"id":"#same"`, `,"$id":"#/properties/a"`,
		`,"id":7`, `,"$anchor":"1 a"`, `,"deprecated":"soon"`)
	return c
}

func TestRegisteredSchemaAcceptsItsRecords(t *testing.T) {
	g := &generator{Rand: testkit.Rand()}
	wantValid := func(language schema.Type, text, payload string) schema.Parsed {
		parsed := mustParse(t, language, text)
		if err := checkRecord(parsed, payload); err != nil {
			t.Fatalf("Check(%q) = %v, want success\nschema: %s", payload, err, text)
		}
		if got, err := parsed.Decode([]byte(payload)); err != nil || !json.Valid(got) {
			t.Fatalf("Decode(%q) = %s, %v, want JSON\nschema: %s", payload, got, err, text)
		}
		return parsed
	}

	for range testkit.ShortOrFull(300, 3000) {
		var definitions []string
		c := g.flawedSchema(g.IntN(4), &definitions)
		draft := pick(g, "", "http://json-schema.org/draft-04/schema#", "https://json-schema.org/draft-07/schema",
			"http://json-schema.org/draft-7/schema#/", "https://json-schema.org/draft/2019-09/schema",
			"https://json-schema.org/draft/2020-12/schema", "http://json-schema.org/draft-03/schema#")
		text := fmt.Sprintf(`{"$schema":%q,%s,"§":{%s}}`, draft, c.keywords, strings.Join(definitions, ","))
		text = strings.ReplaceAll(text, "§", pick(g, "definitions", "$defs", "components"))
		if checkRecord(wantValid(schema.JSON, text, c.valid), c.invalid) == nil {
			t.Fatalf("Check(%s) succeeded, want an error\nschema: %s", c.invalid, text)
		}

		avro := g.avroRecord(3)
		text = strings.ReplaceAll(avro.text, `"a.N`, pick(g, `"shop-db.public.N`, `"a.2025_b.N`, `"a.Outer$.N`))
		text = strings.ReplaceAll(text, `"name":"f1",`, `"name":"f1","default":`+pick(g, "null", `"1"`, "1.5")+",")
		wantValid(schema.Avro, text, string(avro.value()))
	}

	for range testkit.ShortOrFull(30, 300) {
		text := pick(g, proto3, "") + strings.ReplaceAll(allTypesProto, "§", pick(g, "optional", "repeated"))
		filled := dynamicpb.NewMessage(firstMessage(t, mustParse(t, schema.Protobuf, text)))
		g.fill(filled, 3)
		payload, err := proto.Marshal(filled)
		testkit.Must(t, err)

		// Most of these timestamps have no JSON form.
		wantValid(schema.Protobuf, text, "\x00"+string(payload)+bytesField(18, varintField(1, g.long())))
	}
}

func TestJSONSchemaToleratesRepeatedIDs(t *testing.T) {
	parsed := mustParse(t, schema.JSON, `{"$id":"http://example.org/r","properties":{
		"a":{"$id":"http://example.org/x","type":"string"},"b":{"$id":"http://example.org/x","$ref":"x"},
		"c":{"$id":"http://example.org/x","type":"null"},"d":{"$ref":"other"},"e":{"$ref":"#"}}}`,
		schema.Import{Name: "other", Text: `{"enum":[1,1]}`})
	for payload, want := range map[string]string{
		`{"a":"","c":null,"d":1}`: "", `{"a":1}`: "want string", `{"e":{"c":1}}`: "want null", `{"d":2}`: "must be",
	} {
		checkError(t, payload, checkRecord(parsed, payload), want)
	}
}

func TestJSONSchemaRunsJavaPatterns(t *testing.T) {
	for _, c := range [][3]string{
		{`^\p{Alnum}+$`, "a1", "a_"}, {`^[\p{Upper}_-]+$`, "A_-", "a"}, {`^\P{Digit}$`, "a", "1"},
		{`^[a-z&&[^b]]+$`, "ac", "ab"}, {`^[^a-z&&[def]]$`, "a", "d"}, {`^\Qa.[\E$`, "a.[", "ab["},
		{`^\p{javaLowerCase}$`, "é", "É"}, {`^\p{IsLatin}+$`, "é", "я"}, {`^a\hb$`, "a b", "ahb"},
		{`^[.\p{Alnum}-_]+$`, "a-b_c.", "a@b"}, {`^[_\p{Alnum}-.]+$`, "a-b_c.", "a@b"}, {`^a\Rb$`, "a\r\nb", "aRb"},
		{`^\p{IsAlphabetic}$`, "я", "1"}, {`\Aa\z`, "a", "Aaz"}, {`^a++b$`, "aab", "b"}, {`(?i)^a$`, "A", "b"},
		{`^[a&&b]$`, "&", "c"}, {`^\\Q$`, `\Q`, "Q"}, {`^\p{Punct}$`, "^", "a"},
	} {
		parsed := mustParse(t, schema.JSON, fmt.Sprintf(`{"pattern":%q}`, c[0]))
		checkError(t, c[0], checkRecord(parsed, fmt.Sprintf("%q", c[1])), "")
		checkError(t, c[0], checkRecord(parsed, fmt.Sprintf("%q", c[2])), "does not match")
	}
}

func TestAvroIgnoresInvalidDefaults(t *testing.T) {
	for _, text := range []string{
		withDefault(`"string"`, "null"), withDefault(`"int"`, "16.0"), withDefault(`"int"`, `"0"`),
		withDefault(`["double"]`, `"abc"`), withDefault(`{"type":"array","items":"long"}`, "[1e1]"),
	} {
		_, err := mustEncoder(t, mustParse(t, schema.Avro, text), "")([]byte(`{}`))
		checkError(t, text, err, "missing")
	}
}

const envelopeProto = proto3 + `package shop; import "google/protobuf/any.proto";
	import "google/protobuf/field_mask.proto"; import "google/protobuf/struct.proto";
	import "google/protobuf/duration.proto";
	message Envelope { google.protobuf.Any body = 1; google.protobuf.FieldMask mask = 2;
		google.protobuf.Struct data = 3; google.protobuf.Duration wait = 4; }
	message Shipped { string parcel = 1; }`

func packAny(name, value string) string { return bytesField(1, "t/"+name) + bytesField(2, value) }

func TestProtobufDecodesEveryWellKnownValue(t *testing.T) {
	parsed := mustParse(t, schema.Protobuf, envelopeProto)
	encode := mustEncoder(t, parsed, "")
	shipped := packAny("shop.Shipped", bytesField(1, "P-7"))
	for _, c := range []struct {
		payload, want string
		isLossy       bool
	}{
		{bytesField(1, shipped), `{"body":{"@type":"t/shop.Shipped","parcel":"P-7"}}`, false},
		{bytesField(1, packAny("google.protobuf.Any", shipped)),
			`{"body":{"@type":"t/google.protobuf.Any","value":{"@type":"t/shop.Shipped","parcel":"P-7"}}}`, false},
		{bytesField(1, packAny("google.protobuf.BoolValue", varintField(1, 1))),
			`{"body":{"@type":"t/google.protobuf.BoolValue","value":true}}`, false},
		{bytesField(1, packAny("other.M", "a")), `{"body":{"type_url":"t/other.M","value":"YQ=="}}`, false},
		{bytesField(1, packAny("shop.Shipped", "a")), `{"body":{"type_url":"t/shop.Shipped","value":"YQ=="}}`, false},
		{bytesField(2, bytesField(1, "a_b")), `{"mask":"aB"}`, false},
		{bytesField(2, bytesField(1, "line_1")), `{"mask":{"paths":["line_1"]}}`, false},
		{bytesField(4, varintField(1, 1)+varintField(2, -1)), `{"wait":{"seconds":1,"nanos":-1}}`, false},
		{bytesField(3, bytesField(1, bytesField(1, "a")+bytesField(2, ""))+
			bytesField(1, bytesField(1, "b")+bytesField(2, bytesField(3, "x")))), `{"data":{"a":null,"b":"x"}}`, true},
	} {
		payload := "\x00" + c.payload
		checkError(t, c.want, checkRecord(parsed, payload), "")
		if got, err := parsed.Decode([]byte(payload)); string(got) != c.want {
			t.Errorf("Decode(%q) = %s, %v, want %s", payload, got, err, c.want)
		}
		if got, err := encode([]byte(c.want)); err != nil || string(got) != payload && !c.isLossy {
			t.Errorf("encode(%s) = %q, %v, want %q", c.want, got, err, payload)
		}
	}

	checkError(t, "truncated mask", checkRecord(parsed, "\x00"+bytesField(2, "\x0a\x05a")), "invalid")
	_, err := encode([]byte(`{"body":{"@type":"t/other.M"}}`))
	checkError(t, "unknown type", err, "type URL")
}
