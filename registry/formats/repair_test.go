package formats

import (
	"testing"

	"github.com/multiraftd/multiraftd/registry/schema"
)

const fixedS = `{"type":"fixed","name":"S","size":1}`

var repairCases = []struct{ text, want string }{
	{"/*\n * License \"\n */\n{\"type\":/**/\"int\", // why\n\"doc\":\"a//b \\\" /*\"} // end",
		"{\"type\": \"int\", \n\"doc\":\"a//b \\\" /*\"}"},
	{record(`{"name":"a","type":["null","S"]},{"name":"b","type":` + fixedS + `}`),
		record(`{"name":"a","type":["null",` + fixedS + `]},{"name":"b","type":"S"}`)},
	{record(`{"name":"a","type":"n.S"},{"name":"b","type":{"type":"record","name":"n.T","fields":[
		{"name":"c","type":` + fixedS + `}]}}`),
		record(`{"name":"a","type":{"type":"fixed","name":"n.S","size":1}},` +
			`{"name":"b","type":{"type":"record","name":"n.T","fields":[{"name":"c","type":"S"}]}}`)},
	{withDefault(`"double"`, `"0.0"`), withDefault(`"double"`, `0`)},
	{withDefault(`"float"`, `" +1.5e3f"`), withDefault(`"float"`, `1500`)},
	{withDefault(enum(`["A"]`), `"X"`), record(`{"name":"f","type":` + enum(`["A"]`) + `}`)},
	{record(`{"name":"f","type":"int","order":"IGNORE"}`), record(`{"name":"f","type":"int","order":"ignore"}`)},
}

func TestAvroRepairsJavaLeniencies(t *testing.T) {
	for _, c := range repairCases {
		parsed := mustParse(t, schema.Avro, c.text)
		got, err := parsed.Text()
		if err != nil || got != c.want {
			t.Errorf("Text(%s) = %s, %v, want %s", c.text, got, err, c.want)
		}

		stored, err := Parse(schema.Source{Type: schema.Avro, Text: got, IsStored: true})
		if err != nil || stored.NormalForm() != parsed.NormalForm() {
			t.Errorf("Parse(stored %s) = %v, want the normal form %s", got, err, parsed.NormalForm())
		}
	}

	mustParse(t, schema.Avro, `["S"]`, schema.Import{Name: "S", Text: "// License\n" + fixedS})
}

// Earlier releases accepted these texts in an import, and stored the hash of this normal form.
func TestAvroKeepsStoredNormalForm(t *testing.T) {
	const text = `{"fields":[{"default":"0.0","name":"f","order":"IGNORE","type":"double"}],"name":"R","type":"record"}`
	parsed, err := Parse(schema.Source{Type: schema.Avro, Text: text, IsStored: true})
	if err != nil || parsed.NormalForm() != text {
		t.Errorf("Parse(stored %s) = %v, %v, want the text as the normal form", text, parsed, err)
	}
}

func TestAvroRepairKeepsErrors(t *testing.T) {
	const link = `{"type":"record","name":"R¶","fields":[{"name":"f","type":"R§"}]}`
	for _, c := range []struct{ text, want string }{
		{"/*\n*/\n{]", "line 3"}, {`"int" /*`, "text follows"}, {`{"type":"fixed","name":"F","size":1/**/2}`, "JSON"},
		{`["S",` + fixedS + `]`, "twice"},
		{record(`{"name":"a","type":"S"},{"name":"b","type":` + fixedS + `},{"name":"c","type":` + fixedS + `}`),
			"already defined"},
		{withDefault(`"double"`, `"abc"`), "the default"},
		{enum(`["A"],"default":"X"`), "the default"}, {record(`{"name":"f","type":"int","order":"UP"}`), "order"},
		{"[" + series(5000, link, ",") + "]", "100 levels"},
	} {
		_, err := Parse(schema.Source{Type: schema.Avro, Text: c.text})
		checkError(t, c.text, err, c.want)
	}
}
