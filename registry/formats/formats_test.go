package formats

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/registry/schema"
)

const proto3 = `syntax = "proto3"; `

func mustParse(t testing.TB, language schema.Type, text string, imports ...schema.Import) schema.Parsed {
	t.Helper()

	parsed, err := Parse(schema.Source{Type: language, Text: text, Imports: imports})
	if err != nil {
		t.Fatalf("Parse(%.300s) failed: %v", text, err)
	}

	return parsed
}

// checkError requires an error that contains want, or no error if want is empty.
func checkError(t *testing.T, input string, err error, want string) {
	t.Helper()

	if (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("error for %.200q = %v, want %q", input, err, want)
	}
}

func record(fields string) string { return `{"type":"record","name":"R","fields":[` + fields + `]}` }
func message(body string) string  { return proto3 + "message M {" + body + "}" }

func withDefault(fieldType, value string) string {
	return record(`{"name":"f","type":` + fieldType + `,"default":` + value + `}`)
}

func decimalOf(precision, scale string) string {
	return `{"type":"bytes","logicalType":"decimal","precision":` + precision + `,"scale":` + scale + `}`
}

func TestNormalFormIdentifiesSchema(t *testing.T) {
	// Each inner list holds the spellings of one schema.
	for language, schemas := range map[schema.Type][][]string{
		schema.Avro: {
			{`"long"`, `{ "type": "long" }`}, {`{"type":"long","logicalType":"timestamp-millis"}`},
			{`["null","int"]`}, {`["int","null"]`},
			{
				`{"type":"record","name":"a.R","aliases":["a.Q"],"fields":[{"name":"f","type":"a.R"}]}`,
				`{"name":"R","namespace":"a","aliases":["Q"],"type":"record","fields":[{"type":"R","name":"f"}]}`,
			},
			{`{"type":"fixed","name":"a.F","size":1}`}, {`{"type":"fixed","name":"F","namespace":"b","size":1}`},
			{record(`{"name":"f","type":"long","default":9007199254740992}`)},
			{record(`{"name":"f","type":"long","default":9007199254740993}`)},
			{decimalOf("16", "2")}, {decimalOf("16.0", "2"), decimalOf("1.6E1", "2")}, {decimalOf("16", "2.0")},
			{withDefault(`"double"`, "16"), withDefault(`"double"`, "16.0")},
			{withDefault(`["int","double"]`, "16")}, {withDefault(`["int","double"]`, "16.0")},
			{`{"type":"int","custom":16}`, `{"type":"int","custom":16.0}`},
		},
		schema.JSON: {
			{`{"minimum":1.50,"required":["a","b"]}`, `{"required":["b","\u0061"],"minimum":15e-1}`},
			{`{"const":["a","b"]}`}, {`{"const":["b","a"]}`}, {`{"pattern":"\ud800"}`}, {`{"pattern":"\ud801"}`},
		},
		schema.Protobuf: {
			{`message A {} message B {}`, `syntax = "proto2"; /* { */ message A {} message B {}`},
			{`message B {} message A {}`},
			{
				message(`map<string, M> by_id = 1;`),
				message(`repeated ByIdEntry by_id = 1;
					message ByIdEntry { option map_entry = true; string key = 1; .M value = 2; }`),
			},
		},
	} {
		seen := map[string]bool{}
		for _, spellings := range schemas {
			want := mustParse(t, language, spellings[0]).NormalForm()
			if seen[want] {
				t.Errorf("NormalForm(%s) equals that of another schema", spellings[0])
			}
			seen[want] = true

			if language != schema.Protobuf { // its normal form is not a valid descriptor
				spellings = append(spellings, want)
			}
			for _, text := range spellings {
				if got := mustParse(t, language, "\ufeff\r\n"+text+"\r\n").NormalForm(); got != want {
					t.Errorf("NormalForm(%s) = %s, want %s", text, got, want)
				}
			}
		}
	}
}

func TestParseRejectsInvalidSchemas(t *testing.T) {
	for _, c := range []struct {
		language        schema.Type
		text, want      string
		isValidIfStored bool
	}{
		{"XML", `<a/>`, "unknown schema type", false},
		{schema.Avro, `"int" x`, "text follows", false},
		{schema.Avro, `["int","int"]`, "twice", false},
		{schema.Avro, record(`{"name":"f","type":"X"}`), `field "f": unknown type "X"`, false},
		{schema.Avro, `{"type":"fixed","name":"a.F-G","size":1}`, `invalid name "F-G"`, true},
		{schema.JSON, `{"pattern":"\\p{InNoSuchBlock}"}`, "cannot validate records with the pattern", true},
		{schema.JSON, `{"$ref":"http://json-schema.org/geo"}`, "cannot validate records", true},
		{schema.JSON, closed(series(10_000, `"p§":{}`, ",")), "10000 objects", true},
		{schema.Avro, `{"type":"fixed","name":"F","size":16.0}`, "without a point", false},
		{schema.JSON, `{"properties":{"a":{"type":"text"}}}`, `"a": type: the value must be`, true},
		{schema.JSON, `{"required":true}`, "required", true},
		{schema.JSON, `{"pattern":"(["}`, `pattern: "([" is not a valid regular expression`, true},
		{schema.JSON, `{"patternProperties":{"*":{}}}`, "nothing to repeat", true},
		{schema.JSON, `{"$ref":"#"}`, "leads back to itself", true},
		{schema.JSON, `{"anyOf":[{"type":"null"},{"$ref":"#"}]}`, "leads back to itself", true},
		{schema.JSON, `{"$ref":"#/a"}`, "does not exist", false},
		{schema.Protobuf, `edition = "2024";`, "2024", false},
		{schema.Protobuf, `import "default";`, "cycle", false},
		{schema.Protobuf, message(`int32 a = 1; int32 b = 1;`), "same tag", false},
	} {
		_, err := Parse(schema.Source{Type: c.language, Text: c.text})
		checkError(t, c.text, err, c.want)

		_, err = Parse(schema.Source{Type: c.language, Text: c.text, IsStored: true})
		if (err == nil) != c.isValidIfStored {
			t.Errorf("Parse(stored %s) = %v, want valid: %t", c.text, err, c.isValidIfStored)
		}
	}
}

func TestParseReadsNoFileOrURL(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		t.Error("the parser sent a request")
	}))
	defer server.Close()

	path := filepath.Join(t.TempDir(), "schema")
	err := os.WriteFile(path, []byte("{}"), 0o600)
	if err != nil {
		t.Fatal(err)
	}

	for _, target := range []string{server.URL, path, "file://" + path} {
		_, err = Parse(schema.Source{Type: schema.JSON, Text: fmt.Sprintf(`{"$ref":%q}`, target)})
		checkError(t, target, err, "add a reference")

		_, err = Parse(schema.Source{Type: schema.Protobuf, Text: fmt.Sprintf(`import %q;`, target)})
		checkError(t, target, err, "add a reference")
	}
}

func TestGuardConvertsPanics(t *testing.T) {
	var broken guarded
	_, err := broken.Decode(nil)
	checkError(t, "Decode", err, "internal error")

	_, err = broken.Text()
	checkError(t, "Text", err, "internal error")
	checkReads(t, broken, broken, backward, "internal error")
}
