package formats

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/registry/schema"
)

func FuzzAvro(f *testing.F) {
	for _, c := range repairCases {
		f.Add(c.text, c.want, []byte{0})
	}

	fuzzLanguage(f, schema.Avro)
}

func FuzzJSONSchema(f *testing.F) { fuzzLanguage(f, schema.JSON) }

func FuzzProtobuf(f *testing.F) {
	descriptor, err := base64.StdEncoding.DecodeString(mustParse(f, schema.Protobuf, orderProto).NormalForm())
	if err != nil {
		f.Fatal(err)
	}

	f.Add("\x00"+string(descriptor), orderProto, []byte{0})
	fuzzLanguage(f, schema.Protobuf)
}

func fuzzLanguage(f *testing.F, language schema.Type) {
	for _, c := range changes[language] {
		f.Add(c.after, c.before, []byte{0})
	}
	for _, c := range decodeCases[language] {
		f.Add(c.text, c.text, []byte(c.payload))
	}

	f.Fuzz(func(t *testing.T, text, other string, payload []byte) {
		reader, writer := parseFuzzed(t, language, text), parseFuzzed(t, language, other)
		if reader == nil {
			return
		}
		if writer != nil {
			checkNoPanic(t, reader.CheckReads(writer, backward))
		}

		_, err := reader.Text()
		checkNoPanic(t, err)

		decoded, err := reader.Decode(payload)
		checkNoPanic(t, err)
		if err == nil && !json.Valid(decoded) {
			t.Fatalf("Decode returned invalid JSON: %s", decoded)
		}

		// The normal form can be longer than the text, so it may exceed a limit.
		text = reader.NormalForm()
		if language == schema.Protobuf {
			text, _ = reader.Serialized() // its normal form is not a valid descriptor
		}

		normal, err := Parse(schema.Source{Type: language, Text: text})
		if isOverLimit(err) {
			return
		}
		if err != nil || language != schema.Protobuf && normal.NormalForm() != text {
			t.Fatalf("the normal form %s is not stable (error: %v)", reader.NormalForm(), err)
		}

		again, err := normal.Decode(payload)
		if !bytes.Equal(again, decoded) && schema.NumberingOf(reader).IsUniform() {
			t.Fatalf("Decode with the normal form = %s, %v, want %s", again, err, decoded)
		}

		// An Avro field whose alias names another field cannot read its own record.
		for _, found := range reader.CheckReads(normal, backward) {
			if !isOverLimit(found) && !strings.Contains(found.Reason, "two old fields") {
				t.Fatalf("the schema cannot read its normal form: %v", found)
			}
		}
	})
}

// parseFuzzed returns nil for an invalid schema. A leading zero byte marks a binary descriptor,
// which the fuzzer mutates more effectively than base64.
func parseFuzzed(t *testing.T, language schema.Type, text string) schema.Parsed {
	if data, ok := strings.CutPrefix(text, "\x00"); ok {
		text = base64.StdEncoding.EncodeToString([]byte(data))
	}

	parsed, err := Parse(schema.Source{Type: language, Text: text})
	checkNoPanic(t, err)
	return parsed
}

func isOverLimit(result any) bool { return strings.Contains(fmt.Sprint(result), "the limit") }

func checkNoPanic(t *testing.T, result any) {
	t.Helper()

	if strings.Contains(fmt.Sprint(result), ": internal error: ") {
		t.Fatalf("the guard caught a panic: %v", result)
	}
}
