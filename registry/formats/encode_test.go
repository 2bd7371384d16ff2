package formats

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/multiraftd/multiraftd/registry/schema"
	"github.com/multiraftd/multiraftd/test/testkit"
)

const (
	moneyProto = proto3 + `import "confluent/type/decimal.proto"; message M { confluent.type.Decimal d = 1; }`
	timeProto  = proto3 + `import "google/protobuf/timestamp.proto"; message M { google.protobuf.Timestamp t = 1; }`
	twinUnion  = `[{"type":"record","name":"Deposit","fields":[{"name":"cents","type":"int"}]},
		{"type":"record","name":"Withdrawal","fields":[{"name":"cents","type":"int"}]}]`
)

func logical(kind, name string) string { return `{"type":"` + kind + `","logicalType":"` + name + `"}` }

func mustEncoder(t testing.TB, parsed schema.Parsed, message string) schema.Encoder {
	t.Helper()

	encode, err := parsed.(schema.Typed).NewEncoder(message)
	if err != nil {
		t.Fatalf("NewEncoder(%q) failed: %v", message, err)
	}

	return encode
}

// encodeCase holds a schema, a record's JSON, and the payload or a part of the error.
type encodeCase struct{ text, input, want string }

var encodeCases = map[schema.Type][]encodeCase{
	schema.Avro: {
		{record(`{"name":"a","type":"int"},{"name":"b","type":"string"}`), `{ "b": "\ud83d\ude00", "a": 1e1 }`,
			"\x14\x08😀"},
		{`"long"`, `-9223372036854775808`, "\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01"},
		{`"double"`, `"NaN"`, "\x00\x00\x00\x00\x00\x00\xf8\x7f"},
		{`"bytes"`, `"YWJj"`, "abc"},
		{`{"type":"map","values":"boolean"}`, `{"z":true,"a":false}`, "\x04\x02z\x01\x02a\x00\x00"},
		{decimal + `2}`, `-1.28`, "\x80"}, {decimal + `2}`, `1.280`, "\x00\x80"},
		{`{"type":"fixed","name":"F","size":3,"logicalType":"decimal","precision":4}`, `-2`, "\xff\xff\xfe"},
		{logical("int", "time-millis"), `"00:00:00.002"`, "\x04"}, {logical("int", "time-millis"), `2`, "\x04"},
		{logical("long", "timestamp-millis"), `"1970-01-01T01:00:00.001+01:00"`, "\x02"},
		{logical("long", "timestamp-millis"), `"1970-01-01 00:00:00.001Z"`, "\x02"},
		{logical("long", "timestamp-millis"), `"1970-01-01T01:00:00.001+0100"`, "\x02"},
		{logical("long", "local-timestamp-millis"), `"1970-01-01 00:00:00.001"`, "\x02"},
		{`["string",` + logical("long", "timestamp-millis") + `]`, `"1970-01-01 00:00Z"`, "\x00\x221970-01-01 00:00Z"},
		{logical("int", "date"), `"1969-12-31"`, "\x01"},
		{withDefault(`"bytes"`, `"\u00ff"`), `{}`, "\x02\xff"},
		{withDefault(`["null",{"type":"array","items":"float"}]`, `[2.0]`), `{}`, "\x02\x02\x00\x00\x00\x40\x00"},
		{`["null","string"]`, `"a"`, "\x02\x02a"}, {`["null","string"]`, `{"string":"a"}`, "\x02\x02a"},
		{`["string",{"type":"map","values":"string"}]`, `{"string":""}`, "\x02\x02\x0cstring\x00\x00"},
		{`["double","long"]`, `1`, "\x02\x02"},
		{`["float","double"]`, `2`, "\x02\x00\x00\x00\x00\x00\x00\x00\x40"},
		{`[` + logical("long", "timestamp-millis") + `,"int"]`, `1`, "\x02\x02"},
		{twinUnion, `{"Withdrawal":{"cents":1}}`, "\x02\x02"},
		{`[` + withDefault(`"int"`, "1") + `,{"type":"map","values":"int"}]`, `{}`, "\x02\x00"},
	},
	schema.Protobuf: {
		{message(`int32 a = 1; string b_c = 2; optional bool d = 3;`), `{"d":false,"bC":"x","a":0}`,
			"\x00\x12\x01x\x18\x00"},
		{message(`uint64 a = 1; M b = 2;`), `{"a":"18446744073709551615","b":null}`,
			"\x00\x08\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01"},
		{orderProto, `{"counts":[1,2],"notes":{"0":{"rank":-2}}}`,
			"\x00\x1a\x06\x08\x00\x12\x02\x08\x03\x32\x02\x01\x02"},
		{timeProto, `{"t":"1970-01-01 01:00:05+0100"}`, "\x00\x0a\x02\x08\x05"},
		{moneyProto, `{"d":-1.50}`, "\x00\x0a\x08\x0a\x02\xff\x6a\x10\x03\x18\x02"},
		{moneyProto, `{"d":{"value":"AQ==","scale":2}}`, "\x00\x0a\x05\x0a\x01\x01\x18\x02"},
		{`message M { optional group G = 1 { required int32 a = 2; } }`, `{"g":{"a":0}}`, "\x00\x0b\x10\x00\x0c"},
	},
	schema.JSON: {
		{`{}`, `{ "b": 1e999, "a": [9007199254740993] }`, `{"b":1e999,"a":[9007199254740993]}`},
		{`{"format":"date-time","$schema":"urn:custom"}`, `"soon"`, `"soon"`},
		{`{"pattern":"^(?!\\.)\\p{L}+$"}`, `"é"`, `"é"`}, {`{"pattern":"^\\d\\_\\p{L}$"}`, `"1_é"`, `"1_é"`},
		{`{"$ref":"http://json-schema.org/draft-07/schema#"}`, `{"type":"null"}`, `{"type":"null"}`},
	},
}

func TestEncodeWritesPayload(t *testing.T) {
	for language, cases := range encodeCases {
		for _, c := range cases {
			got, err := mustEncoder(t, mustParse(t, language, c.text), "")([]byte(c.input))
			if err != nil || string(got) != c.want {
				t.Errorf("encode(%s) with %s = %q, %v, want %q", c.input, c.text, got, err, c.want)
			}
		}
	}
}

var misfitCases = map[schema.Type][]encodeCase{
	schema.Avro: {
		{record(`{"name":"a","type":{"type":"array","items":["null","R"]}}`), `{"a":[null,{"a":7}]}`,
			`field "a[1].a": got 7, want an array`},
		{record(`{"name":"a","type":["null","int"]}`), `{}`, `field "a": the field is missing`},
		{record(`{"name":"a","type":["null","int"]}`), `{"a":"1"}`, `field "a": got "1", want null or int`},
		{record(``), `{"\u001b":1}`, `field "\x1b": record R has no such field`},
		{record(``), `{"a":1,"a":2}`, `field "a": the key appears twice`},
		{record(``), "{\n  a}", "invalid JSON at line 2, column 3"}, {`"int"`, ``, "invalid JSON at column 1"},
		{`"int"`, `1 2`, "invalid JSON"}, {`"int"`, `2147483648`, "a 32-bit integer"}, {`"long"`, `1.5`, "integer"},
		{`"float"`, `1e39`, "32-bit floating"}, {`"double"`, `1e9999`, "limit"}, {`"double"`, `"1"`, "floating"},
		{`"string"`, `"\ud800"`, "surrogate"}, {`"string"`, "\"\xff\"", "UTF-8"}, {`"bytes"`, `"a"`, "base64"},
		{`{"type":"fixed","name":"F","size":2}`, `"YQ=="`, "2 bytes"}, {enum(`["A"]`), `"B"`, "symbol of enum E"},
		{decimal + `2}`, `1.234`, "2 digits after"}, {decimal + `2}`, `100`, "at most 4 digits"},
		{decimal + `2}`, `"1250"`, "without quotes"}, {logical("string", "uuid"), `"x"`, "a UUID"},
		{`{"type":"fixed","name":"F","size":1,"logicalType":"decimal"}`, `128`, "fits in 1 bytes"},
		{logical("long", "timestamp-millis"), `"2026-01-31T12:00:00.0001Z"`, "timestamp-millis such as"},
		{logical("long", "timestamp-millis"), `"2026-01-31T12:00:00"`, "timestamp-millis such as"},
		{logical("long", "local-timestamp-millis"), `"2026-01-31 12:00:00Z"`, "local-timestamp-millis such as"},
		{logical("long", "timestamp-nanos"), `"2026-01-31 12:00:00.0000000001Z"`, "timestamp-nanos such as"},
		{logical("long", "timestamp-nanos"), `"2026-01-31T12:00:00.0000000001Z"`, "timestamp-nanos such as"},
		{logical("long", "timestamp-nanos"), `"2300-01-01T00:00:00Z"`, "timestamp-nanos such as"},
		{logical("int", "time-millis"), `86400000`, "from 0 to 86399999"},
		{twinUnion, `{"cents":1}`, `fits both record Deposit and record Withdrawal; name the branch`},
		{twinUnion, `{"Withdrawal":{"cents":""}}`, `field "Withdrawal.cents": got ""`},
		{`[{"type":"map","values":"string"},` + record(`{"name":"a","type":["bytes","string"]}`) + `]`, `{"a":""}`,
			`field "a": the value fits both`},
		{`["bytes","string"]`, `"test"`, `as in {"string": VALUE}`},
		{withDefault(`"R"`, `{}`), `{}`, "100 levels"}, {`"int"`, nest(101, "[", "]"), "100 levels"},
	},
	schema.Protobuf: {
		{orderProto, `{"by_name":{"k":{"item_name":1}}}`, `field "by_name.k.item_name": got 1, want a string`},
		{orderProto, `{"counts":[1,null]}`, `field "counts[1]": got null, want a 32-bit integer`},
		{orderProto, `{"rank":1}`, `field "rank": message shop.Order has no such field`},
		{orderProto, `{"card":"","token":""}`, `field "token": oneof payment already has "card"`},
		{orderProto, `{"by_name":{},"byName":{}}`, "already set"},
		{orderProto, `{"notes":{"1e0":{}}}`, "not a valid int32"},
		{orderProto, `{"extra_data":1}`, `field "extra_data": cannot read a google.protobuf.Struct: unexpected`},
		{message(`uint32 a = 1;`), `{"a":-1}`, "unsigned 32-bit"}, {moneyProto, `{"d":"1.5"}`, "without quotes"},
		{`message M { required int32 a = 1; }`, `{}`, `field "a": the required field is missing`},
		{`enum E { A = 1; } message M { optional E e = 1; }`, `{"e":2}`, "a value of enum E"},
	},
	schema.JSON: {
		{closed(`"a":{"items":{"anyOf":[{"type":"null"},` + closed(`"0":{"maximum":1}`) + `]}}`),
			`{"a":[null,{"0":2}]}`, `field "a[1].0": maximum: got 2, want 1`},
		{`{"required":["a"]}`, `{}`, `field "a": the required field is missing`},
		{closed(``), `{"b":1}`, `field "b": the schema allows no value`},
		{closed(`"a":{"enum":["x"]}`), `{"a":"y"}`, `field "a": value must be 'x'`},
		{`{"pattern":"^(?!\\.).+$"}`, `".a"`, "does not match"}, {`{"pattern":"^\\d$"}`, `"1\n"`, "does not match"},
		{`{"propertyNames":{"maxLength":1}}`, `{"ab":1}`, "'ab'"}, {`{}`, `{"a":1,"a":1}`, "twice"},
	},
}

func TestEncodeRejectsMisfits(t *testing.T) {
	for language, cases := range misfitCases {
		for _, c := range cases {
			got, err := mustEncoder(t, mustParse(t, language, c.text), "")([]byte(c.input))
			checkError(t, c.input, err, c.want)
			if len(got) > 0 {
				t.Errorf("encode(%s) = %q, want no payload", c.input, got)
			}
		}
	}
}

func TestEncodeSelectsProtobufMessage(t *testing.T) {
	parsed := mustParse(t, schema.Protobuf, orderProto+"message Last {}")
	for name, want := range map[string]string{
		"shop.Order": "\x00", "Last": "\x02\x02", ".shop.Order.Line": "\x04\x00\x00", "Order.Note": "\x04\x00\x02",
	} {
		got, err := mustEncoder(t, parsed, name)([]byte(`{}`))
		if err != nil || string(got) != want {
			t.Errorf("encode as %s = %q, %v, want %q", name, got, err, want)
		}
	}

	for _, name := range []string{"Note", "Order.ByNameEntry", "google.protobuf.Struct"} {
		_, err := parsed.(schema.Typed).NewEncoder(name)
		checkError(t, name, err, "declares no message")
	}

	_, err := mustParse(t, schema.Avro, `"int"`).(schema.Typed).NewEncoder("M")
	checkError(t, "M", err, "only to Protobuf")
}

func TestDecodeTypedKeepsPlainForm(t *testing.T) {
	for _, c := range []struct {
		language                    schema.Type
		text, payload, plain, typed string
	}{
		{schema.Avro, logical("int", "time-millis"), "\x04", `2`, `"00:00:00.002"`},
		{schema.Avro, logical("long", "time-micros"), "\x01", `-1`, `-1`},
		{schema.Avro, twinUnion, "\x02\x02", `{"cents":1}`, `{"Withdrawal":{"cents":1}}`},
		{schema.Avro, `["null","string","long"]`, "\x04\x02", `1`, `1`},
		{schema.Protobuf, moneyProto, "\x00\x0a\x05\x0a\x01\xff\x18\x02", `{"d":{"value":"/w==","scale":2}}`,
			`{"d":-0.01}`},
		{schema.Protobuf, moneyProto, "\x00\x0a\x05\x0a\x01\x7b\x10\x02", `{"d":{"value":"ew==","precision":2}}`,
			`{"d":{"value":"ew==","precision":2}}`},
	} {
		parsed := mustParse(t, c.language, c.text)
		plain, plainErr := parsed.Decode([]byte(c.payload))
		typed, typedErr := parsed.(schema.Typed).DecodeTyped([]byte(c.payload))
		if string(plain) != c.plain || string(typed) != c.typed {
			t.Errorf("Decode(%q) = %s, %v, and typed %s, %v, want %s and %s",
				c.payload, plain, plainErr, typed, typedErr, c.plain, c.typed)
		}
	}
}

func TestEncodeFollowsJSONReferences(t *testing.T) {
	imports := []schema.Import{
		{Name: "dir/b.json", Text: `{"$id":"https://example.com/b","type":"string"}`},
		{Name: "dir/a.json", Text: `{"definitions":{"x":{"$ref":"b.json"}}}`},
	}
	for _, text := range []string{
		`{"$ref":"dir/a.json#/definitions/x"}`, `{"$ref":"https://example.com/b"}`,
		`{"$id":"urn:root","allOf":[{"$ref":"dir/b.json"}]}`,
	} {
		_, err := mustEncoder(t, mustParse(t, schema.JSON, text, imports...), "")([]byte(`1`))
		checkError(t, text, err, "want string")
	}
}

// The registry's parser ignores a nested $schema, so only the validator could load it.
func TestEncodeReadsNoFileOrURL(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		t.Error("the validator sent a request")
	}))
	defer server.Close()

	path := filepath.Join(t.TempDir(), "schema")
	testkit.Must(t, os.WriteFile(path, []byte("{}"), 0o600))

	for _, target := range []string{server.URL, "file://" + path} {
		text := fmt.Sprintf(`{"items":{"$id":"urn:inner","$schema":%q,"type":"string"}}`, target)
		_, err := mustEncoder(t, mustParse(t, schema.JSON, text), "")([]byte(`[1]`))
		checkError(t, target, err, "want string")
	}
}

func TestLimitsOnEncoding(t *testing.T) {
	testkit.Integration(t)

	const timeLimit = "limit of 5s"
	const doubling = `{"name":"f§","default":{},"type":{"type":"record","name":"R§","fields":[
		{"name":"a","type":"R¶","default":{}},{"name":"b","type":"R¶","default":{}}]}}`
	const first = `{"name":"f0","default":{},"type":{"type":"record","name":"R0","fields":[]}},`
	zeros := func(count int) string { return "[" + series(count, "0", ",") + "]" }
	definitions := func(count int, pattern, last string) string {
		return `{"$ref":"#/definitions/d0","definitions":{` + series(count, pattern, ",") +
			fmt.Sprintf(`,"d%d":%s}}`, count, last)
	}

	for language, cases := range map[schema.Type][]encodeCase{
		schema.Avro: {
			{`"string"`, `"` + strings.Repeat("a", 8<<20) + `"`, "8388608"},
			{`{"type":"array","items":"int"}`, zeros(499_999), ""}, {`"int"`, zeros(500_000), "500000 values"},
			{record(first + series(60, doubling, ",")), `{}`, "10000000 steps"},
			{`{"type":"array","items":` + withDefault(`"string"`, `"`+strings.Repeat("a", 1<<19)+`"`) + `}`,
				"[" + series(100, "{}", ",") + "]", "8388608 bytes"},
			{record(`{"name":"a","type":["R",{"type":"record","name":"S","fields":[{"name":"a","type":["R","S"]}]}]}`),
				strings.Repeat(`{"a":`, 60) + "1" + nest(60, "", "}"), "10000000 steps"},
		},
		schema.Protobuf: {{moneyProto, `{"d":1e-1001}`, "exponent limit"}},
		schema.JSON: {
			{`{"items":{"type":"integer"}}`, zeros(290_000), ""},
			{`{"items":{"type":"null"}}`, zeros(400_000), "300000 steps"},
			{definitions(60, `"d¶":{"anyOf":[{"$ref":"#/definitions/d§"},{"$ref":"#/definitions/d§"}]}`, "false"),
				`1`, "300000 steps"},
			{definitions(1000, `"d¶":{"$ref":"#/definitions/d§"}`, `{"items":{"$ref":"#"}}`), nest(20, "[", "]"),
				"20000 nested calls"},
			{`{"pattern":"^(a|aa|a?a)+\\1(?=b)"}`, `"` + strings.Repeat("a", 200) + `"`, timeLimit},
			{`{"pattern":"` + strings.Repeat("a", 20_000) + `"}`, `""`, "16384 bytes"},
			{closed(series(9_990, `"p§":{}`, ",")), `{}`, ""},
			{closed(series(10_000, `"p§":{}`, ",")), `{}`, "10000 objects"},
			{closed(`"` + strings.Repeat("a", 500_000) + `":` + closed(series(1000, `"p§":{}`, ","))),
				`{}`, "pointers"},
		},
	} {
		for i, c := range cases {
			t.Run(fmt.Sprint(language, "/", i), func(t *testing.T) {
				// A new schema above these limits does not register.
				parsed, err := Parse(schema.Source{Type: language, Text: c.text, IsStored: true})
				testkit.Must(t, err)

				encode, err := parsed.(schema.Typed).NewEncoder("")
				if err == nil && c.want == timeLimit {
					_, err = encode([]byte(c.input))
				} else if err == nil {
					// The fake clock stands still, so that a slow machine does not reach the time limit first.
					synctest.Test(t, func(*testing.T) { _, err = encode([]byte(c.input)) })
				}

				checkError(t, c.text, err, c.want)
			})
		}
	}
}

func TestEncodeDoesNotRoundIntegerInUnion(t *testing.T) {
	encode, err := mustParse(t, schema.Avro, `["null","int","float"]`).(schema.Typed).NewEncoder("")
	checkError(t, "NewEncoder", err, "")
	for text, want := range map[string]string{
		"3000000001": "would be rounded", `{"float":3000000001}`: "", "3000000000": "", "0.1": "",
	} {
		_, err := encode([]byte(text))
		checkError(t, text, err, want)
	}
}

func TestTypedRecordKeepsItsMessageAndBytes(t *testing.T) {
	parsed := mustParse(t, schema.Protobuf, `message A { optional int32 n = 1; optional string s = 2; }
		message B { optional int32 n = 1; }`)
	const payload = "\x02\x02\x08\x07"
	typed, err := parsed.(schema.Typed).DecodeTyped([]byte(payload))
	checkError(t, payload, err, "")

	for name, want := range map[string]string{"": "", "B": "", "A": "another message"} {
		encode, err := parsed.(schema.Typed).NewEncoder(name)
		checkError(t, name, err, "")
		got, err := encode(typed)
		if checkError(t, name, err, want); err == nil && string(got) != payload {
			t.Errorf("encode(%s) = %q, want %q", typed, got, payload)
		}
	}

	_, err = parsed.(schema.Typed).DecodeTyped([]byte("\x00\x12\x01\xff"))
	checkError(t, "Protobuf string", err, "not valid UTF-8")
	_, err = mustParse(t, schema.Avro, `"string"`).(schema.Typed).DecodeTyped([]byte("\x02\xff"))
	checkError(t, "Avro string", err, "not valid UTF-8")
}
