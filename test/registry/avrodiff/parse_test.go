package avrodiff

import (
	"testing"

	"github.com/multiraftd/multiraftd/registry/formats"
	"github.com/multiraftd/multiraftd/registry/schema"
)

// A file must be valid if Java accepts it without checking defaults, as in Confluent's registry. It
// must be the same schema as the text that Java's clients send for it. Otherwise they could not
// find the registered file.
func TestLenienciesMatchApacheAvro(t *testing.T) {
	const enum = `{"type":"enum","name":"E","symbols":["A"]}`

	var texts []string
	for _, fields := range []string{
		`/* a */ {"name":"a",/**/"type":"int","doc":"// b"}`,
		`{"name":"a","type":["null","E"],"default":null},{"name":"b","type":` + enum + `}`,
		`{"name":"a","type":{"type":"map","values":"m.E"}},{"name":"b","type":` +
			`{"type":"record","name":"m.S","fields":[{"name":"c","type":` + enum + `}]}}`,
		`{"name":"a","type":"S"},{"name":"b","type":` + enum + `},{"name":"c","type":` +
			`{"type":"record","name":"S","fields":[{"name":"d","type":["E","R"]}]}}`,
		`{"name":"a","type":["E",` + enum + `]}`, `{"name":"a","type":"E"}`,
		`{"name":"a","type":"double","default":"0.0"}`, `{"name":"a","type":"float","default":" +1.5e3f "}`,
		`{"name":"a","type":"double","default":"abc"}`, `{"name":"a","type":["double"],"default":"0.0"}`,
		`{"name":"a","type":"int","default":"0"}`,
		`{"name":"a","type":` + enum + `,"default":"X"}`, `{"name":"a","type":[` + enum + `],"default":"X"}`,
		`{"name":"a","type":` + enum + `,"default":1}`,
		`{"name":"a","type":"int","order":"IGNORE"}`, `{"name":"a","type":"int","order":"UP"}`,
	} {
		texts = append(texts, `{"type":"record","name":"n.R","fields":[`+fields+`]}`)
	}

	for i, sent := range runJava(t, "Print", texts) {
		parsed, err := formats.Parse(schema.Source{Type: schema.Avro, Text: texts[i]})
		if (err != nil) != (sent == "INVALID") {
			t.Errorf("Parse(%s) = %v, but Java returns %s", texts[i], err, sent)
		} else if err == nil && parsed.NormalForm() != parse(t, sent).NormalForm() {
			t.Errorf("NormalForm(%s) = %s, want that of %s", texts[i], parsed.NormalForm(), sent)
		}
	}
}
