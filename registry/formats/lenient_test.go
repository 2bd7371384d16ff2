package formats

import (
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/registry/schema"
)

// Confluent's registry accepts these, and Kafka Connect writes them.
func TestProtobufAcceptsJavaSpellings(t *testing.T) {
	const payload = "\x00\x08\x01\x10\x01"
	seen := map[string]bool{}
	for text, want := range map[string]string{
		message(`int32 a = 1 [(confluent.field_meta) = {params: [{key: "connect.type", value: "int16"}]}];`): `"a":1`,
		message(`int32 a = 1 [(other.rule) = {min: 1}, deprecated = true];`):                                 `"a":1`,
		message(`int32 a = 1 [(other.rule) = {min: 2}, deprecated = true];`):                                 `"a":1`,

		message(`option retired_option = true; int32 a = 1 [(.x.y).z = -1];`):          `"a":1`,
		message(`int32 user_id = 1; int32 userId = 2;`):                                `"userId":1`,
		message(`enum A { N = 0; Y = 1; } enum B { N = 0; Y = 1; } A a = 1; B b = 2;`): `"b":"Y"`,

		proto3 + `package my-db.2024_x; message M { int32 a = 1; .my-db.2024_x.M next = 3; }`: `"a":1`,
		proto3 + `package my_db.x; message M { int32 a = 1; .my_db.x.M next = 3; }`:           `"a":1`,
		proto3 + `package my-db.x; message M { int32 a = 1; .my-db.x.M next = 3; }`:           `"a":1`,
	} {
		parsed := mustParse(t, schema.Protobuf, text)
		if seen[parsed.NormalForm()] {
			t.Errorf("NormalForm(%s) equals that of another schema", text)
		}
		seen[parsed.NormalForm()] = true

		if got, err := parsed.Decode([]byte(payload)); !strings.Contains(string(got), want) {
			t.Errorf("Decode with %s = %s, %v, want %s", text, got, err, want)
		}

		encode, err := parsed.(schema.Typed).NewEncoder("")
		checkError(t, text, err, "")
		_, err = encode([]byte("{" + want + "}"))
		checkError(t, want, err, "")

		descriptor, err := parsed.Serialized()
		checkError(t, text, err, "")
		checkReads(t, parsed, mustParse(t, schema.Protobuf, descriptor), backward, "")

		// A normalizing producer's schema is printed.
		explicit := text + `message E { repeated XEntry x = 1;
			message XEntry { option map_entry = true; string key = 1; string value = 2; } }`
		original := mustParse(t, schema.Protobuf, explicit)
		printed, err := original.(schema.Numbered).TextWithMaps()
		checkError(t, explicit, err, "")
		if strings.Contains(printed, "ESCAPED") || !strings.Contains(printed, "map<") ||
			mustParse(t, schema.Protobuf, printed).NormalForm() != original.NormalForm() {
			t.Errorf("TextWithMaps(%s) = %s, want the same schema with a map", explicit, printed)
		}
	}
}

func TestProtobufRejectsWhatJavaCannotLoad(t *testing.T) {
	for text, want := range map[string]string{
		message(`int32 a-b = 1;`):                             `"a-b" has a dash`,
		message(`my-db.X a = 1;`):                             "unknown type my-db.X",
		message(`enum A { N = 0; N = 1; }`):                   "already defined",
		`message M { optional int32 a = 1 [default = "x"]; }`: "default",
	} {
		_, err := Parse(schema.Source{Type: schema.Protobuf, Text: text})
		checkError(t, text, err, want)
	}
}

func TestProtobufNormalFormIgnoresOrderOfFields(t *testing.T) {
	const imports = `import "google/protobuf/any.proto"; import "google/protobuf/empty.proto";`
	written := mustParse(t, schema.Protobuf, proto3+imports+`enum B { X = 0; } enum A { Y = 0; }
		message M { oneof o { int32 b = 3; int32 a = 2; } optional int32 c = 1;
			oneof p { bool d = 4; } reserved 9, 7; }`)
	printed := mustParse(t, schema.Protobuf, proto3+`import "google/protobuf/empty.proto";
		import "google/protobuf/any.proto";
		message M { reserved 7; reserved 9; optional int32 c = 1; oneof p { bool d = 4; }
			oneof o { int32 a = 2; int32 b = 3; } } enum A { Y = 0; } enum B { X = 0; }`)
	if written.NormalForm() != printed.NormalForm() {
		t.Error("the normal forms of two orders differ")
	}
}

// Go counts the map entry, and Java with use.latest.version does not.
func TestDecodeUsesNumberingThatFits(t *testing.T) {
	text := message(`map<string, string> m = 1; message A { int32 a = 1; } message B { string b = 1; }`)
	const number, word = "\x08\x07", "\x0a\x01x"
	for _, countsMapEntries := range []bool{false, true} {
		parsed, err := Parse(schema.Source{Type: schema.Protobuf, Text: text, CountsMapEntries: countsMapEntries})
		checkError(t, text, err, "")

		for payload, want := range map[string]string{
			"\x04\x00\x00" + number: `{"a":7}`, "\x04\x00\x02" + number: `{"a":7}`,
			"\x04\x00\x02" + word: `{"b":"x"}`, "\x04\x00\x04" + word: `{"b":"x"}`,
		} {
			if got, err := parsed.Decode([]byte(payload)); string(got) != want {
				t.Errorf("Decode(%q) = %s, %v, want %s", payload, got, err, want)
			}
			if doubt := parsed.(schema.Numbered).Doubt([]byte(payload)); doubt != "" {
				t.Errorf("Doubt(%q) = %s, want none", payload, doubt)
			}
		}
	}
}

func TestProtobufWithManyImports(t *testing.T) {
	var imports []schema.Import
	for name := range strings.SplitSeq(series(300, "f¶", " "), " ") {
		imports = append(imports, schema.Import{Name: name, Text: proto3 + "package a.b; message " + name + " {}"})
	}

	mustParse(t, schema.Protobuf, proto3+"package a.b;"+series(300, `import "f¶";`, "")+
		"message M {"+series(300, "f¶ x¶ = 1¶;", "")+"}", imports...)
}
