package formats

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/registry/schema"
)

func FuzzEncodeAvro(f *testing.F)       { fuzzEncoder(f, schema.Avro) }
func FuzzEncodeProtobuf(f *testing.F)   { fuzzEncoder(f, schema.Protobuf) }
func FuzzEncodeJSONSchema(f *testing.F) { fuzzEncoder(f, schema.JSON) }

// fuzzEncoder checks that a payload decodes, and that the result survives another round trip.
func fuzzEncoder(f *testing.F, language schema.Type) {
	for _, c := range slices.Concat(encodeCases[language], misfitCases[language]) {
		f.Add(c.text, []byte(c.input))
	}

	f.Fuzz(func(t *testing.T, text string, input []byte) {
		parsed := parseFuzzed(t, language, text)
		if parsed == nil {
			return
		}

		encode, err := parsed.(schema.Typed).NewEncoder("")
		checkNoPanic(t, err)
		if err != nil {
			return
		}

		payload, err := encode(input)
		checkNoPanic(t, err)
		if err != nil {
			return
		}

		decoded, err := parsed.(schema.Typed).DecodeTyped(payload)
		if isOverLimit(err) {
			return
		}
		if err != nil {
			t.Fatalf("DecodeTyped(%x) failed: %v", payload, err)
		}

		// An Avro default can violate its logical type, such as "" for a UUID.
		payload, err = encode(decoded)
		hasLogicalDefault := strings.Contains(text, "logicalType") && strings.Contains(text, "default")
		if isOverLimit(err) || err != nil && hasLogicalDefault {
			return
		}
		if err != nil {
			t.Fatalf("encode(%s) failed: %v", decoded, err)
		}

		again, err := parsed.(schema.Typed).DecodeTyped(payload)
		if !bytes.Equal(again, decoded) {
			t.Fatalf("the second round trip = %s, %v, want %s", again, err, decoded)
		}
	})
}
