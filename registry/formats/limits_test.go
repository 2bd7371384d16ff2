package formats

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/registry/schema"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// series joins copies of a pattern, in which § counts from 1 and ¶ counts from 0.
func series(count int, pattern, separator string) string {
	items := make([]string, count)
	for i := range items {
		items[i] = strings.ReplaceAll(strings.ReplaceAll(pattern, "§", strconv.Itoa(i+1)), "¶", strconv.Itoa(i))
	}

	return strings.Join(items, separator)
}

func nest(depth int, opening, closing string) string {
	return strings.Repeat(opening, depth) + strings.Repeat(closing, depth)
}

func TestLimitsOnLargeSchemas(t *testing.T) {
	testkit.Integration(t)

	const first = `[{"type":"record","name":"R0","fields":[]},`
	const doubling = `{"type":"record","name":"R§","fields":[{"name":"a","type":"R¶","default":{}},
		{"name":"b","type":"R¶","default":{}}]}`

	for language, cases := range map[schema.Type][]struct{ name, text, parseError, compareError string }{
		schema.Avro: {
			{"size", strings.Repeat(" ", 1<<20) + `"int"`, "1048576", ""},
			{"nesting", nest(500_000, "[", "]"), "100 levels", ""},
			{"name", `{"type":"fixed","name":"` + strings.Repeat("a.", 300) + `F"}`, "512 bytes", ""},
			{"fields", record(series(33_000, `{"name":"f§","type":"int"}`, ",")), "", ""},
			{"symbols", enum("[" + series(110_000, `"s§"`, ",") + "]"), "", ""},
			{"union", "[" + series(24_000, `{"type":"fixed","name":"F§","size":1}`, ",") + "]", "", "2000000 steps"},
			{"defaults", first + series(1000, doubling, ",") + "]", "", ""},
			{"backtracking", record(`{"name":"a","type":["R",{"type":"record","name":"S","fields":
				[{"name":"a","type":["R","S"]}]}],"default":` + strings.Repeat(`{"a":`, 60) + "1" + nest(61, "", "}")),
				"2000000 steps", ""},
		},
		schema.JSON: {
			{"properties", closed(series(40_000, `"p§":{"$ref":"#"}`, ",")), "", ""},
			{"chain", `{"$ref":"#/d0",` + series(35_000, `"d¶":{"$ref":"#/d§"}`, ",") + `,"d35000":{}}`,
				"", "1000 nested types"},
			{"subschemas", `{"anyOf":[` + series(60_000, `{}`, ",") + `]}`, "50000 subschemas", ""},
			{"enum", `{"enum":[` + series(90_000, `§e400`, ",") + `]}`, "", ""},
			{"exponent", `{"minimum":1e999999999}`, "limit of 400", ""},
			{"pattern", `{"pattern":"` + strings.Repeat(`(a{999})`, 130_000) + `"}`, "", ""},
		},
		schema.Protobuf: {
			{"nesting", nest(101, "message M { /* } */ // }\n", "}"), "100 levels", ""},
			{"option", "option a" + strings.Repeat(".a", 200) + " = 1;", "100 levels", ""},
			{"tokens", message(series(50_000, "a.b.c.d.e f=§;", "")), "250000 tokens", ""},
			{"fields", message(series(2001, "M f§=§;", "")), "limit is 2000", ""},
			{"maps", message(series(2000, "map<int32,M> f§=§;", "")), "", ""},
			{"symbols", "enum E {" + series(19_000, "/* comment */ S§=§;", "") + "}", "", ""},
			{"comments", message(strings.Repeat("/**/ ;", 100_000) + "M m = 1;"), "", ""},
			{"long line", message(strings.Repeat(" ", 600_000) + series(2000, `reserved "r§"; repeated F§Entry f§ = §;`+
				`message F§Entry { option map_entry = true; string key = 1; M value = 2; }`, "")), "", ""},
			{"declarations", "enum E {" + series(20_001, "S§=§;", "") + "}", "20000 declarations", ""},
		},
	} {
		for _, c := range cases {
			t.Run(string(language)+"/"+c.name, func(t *testing.T) {
				// The limits on validation are lower, and apply only to a new JSON Schema.
				parsed, err := Parse(schema.Source{Type: language, Text: c.text, IsStored: language == schema.JSON})
				checkError(t, c.name, err, c.parseError)
				if err == nil {
					checkReads(t, parsed, parsed, backward, c.compareError)
				}
			})
		}
	}
}

func TestLimitsOnImports(t *testing.T) {
	var diamonds []schema.Import
	for i := range 60 {
		text := proto3 + series(i, `import public "¶";`, "")
		diamonds = append(diamonds, schema.Import{Name: strconv.Itoa(i), Text: text})
	}

	for want, imports := range map[string][]schema.Import{
		"limit is 500":  make([]schema.Import, 501),
		"4194304 bytes": slices.Repeat([]schema.Import{{Text: strings.Repeat(";", 1<<20)}}, 4),
		"100 levels":    {{Name: "59", Text: nest(101, "{", "}")}},
		"limit of 600":  diamonds,
	} {
		_, err := Parse(schema.Source{Type: schema.Protobuf, Text: `import "59";`, Imports: imports})
		checkError(t, want, err, want)
	}
}
