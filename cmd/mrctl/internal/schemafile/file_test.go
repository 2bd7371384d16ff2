package schemafile

import (
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/multiraftd/multiraftd/registry/schema"
)

func TestReadTextNormalizesEncoding(t *testing.T) {
	for input, want := range map[string]string{
		"\ufeffé\r\n":                       "é\n",
		"\xff\xfe\xe9\x00\r\x00\n\x00":      "é\n",
		"\xfe\xff\x00\xe9\x00\n":            "é\n",
		"\xe9\n":                            "",
		"a\x00":                             "",
		strings.Repeat("a", fileBytesMax+1): "",
	} {
		got, err := readText(strings.NewReader(input))
		if got != want || (err != nil) != (want == "") {
			t.Errorf("readText(%.20q) = %.20q, %v, want %q", input, got, err, want)
		}
	}
}

func TestInferTypeDoesNotGuess(t *testing.T) {
	for text, want := range map[string]schema.Type{
		`{"type":"record"}`:  schema.Avro,
		`{"type":"object"}`:  schema.JSON,
		`syntax = "proto3";`: schema.Protobuf,
		`{"type":"string"}`:  "",
	} {
		if got := inferType("a.json", text); got != want {
			t.Errorf("inferType(%s) = %q, want %q", text, got, want)
		}
	}
}

func FuzzRegisterInput(f *testing.F) {
	f.Add("\ufeff\xff")
	f.Add("a=b:c:1")
	f.Fuzz(func(t *testing.T, input string) {
		text, err := readText(strings.NewReader(input))
		if !utf8.ValidString(text) || strings.ContainsAny(text, "\r\x00") {
			t.Errorf("readText(%q) = %q, %v", input, text, err)
		}

		references, err := ParseReferences([]string{input})
		if err == nil && references[0].Version < 1 {
			t.Errorf("ParseReferences(%q) = %v", input, references)
		}
	})
}
