package validation

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/internal/topicsetting"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/registry"
	"github.com/multiraftd/multiraftd/registry/decoding"
	"github.com/multiraftd/multiraftd/registry/formats"
	"github.com/multiraftd/multiraftd/registry/schema"
	"github.com/multiraftd/multiraftd/test/testkit"
)

const sampleFields = 20

// sample is a registry with one schema of 20 strings, and a valid value of about 1 KiB.
type sample struct {
	state  *registry.State
	parsed schema.Parsed
	value  []byte
}

func newSample(t testing.TB, format schema.Type) *sample {
	each := func(pattern, separator string) string {
		var parts []string
		for i := 1; i <= sampleFields; i++ {
			parts = append(parts, fmt.Sprintf(pattern, i))
		}
		return strings.Join(parts, separator)
	}

	text := map[schema.Type]string{
		schema.Avro:     `{"type":"record","name":"R","fields":[` + each(`{"name":"f%d","type":"string"}`, ",") + "]}",
		schema.JSON:     `{"title":"R","properties":{` + each(`"f%d":{"type":"string"}`, ",") + "}}",
		schema.Protobuf: `syntax = "proto3"; message R {` + each("string f%d = %[1]d;", "") + "}",
	}[format]
	parsed, err := formats.Parse(schema.Source{Type: format, Text: text})
	testkit.Must(t, err)
	encode, err := decoding.NewEncoder(1, parsed, "")
	testkit.Must(t, err)
	value, err := encode([]byte("{" + each(`"f%d":"`+strings.Repeat("x", 48)+`"`, ",") + "}"))
	testkit.Must(t, err)

	state, err := registry.NewState().Advance([][]byte{batchOf(t, recordbatch.Record{
		Key: []byte(`{"keytype":"SCHEMA","subject":"t-value","version":1,"magic":1}`),
		Value: fmt.Appendf(nil, `{"subject":"t-value","version":1,"id":1,"schemaType":%q,"schema":%q}`, format,
			text),
	})}, 1, 0)
	testkit.Must(t, err)
	return &sample{state, parsed, value}
}

func batchOf(t testing.TB, records ...recordbatch.Record) []byte {
	batch, err := recordbatch.Encode(nil, recordbatch.None, records)
	testkit.Must(t, err)
	return batch
}

func (s *sample) run(
	t testing.TB, batch []byte, strategy topicsetting.Strategy, checksPayload bool,
) topicsetting.ValidationResult {
	c := Check{
		Topic: "t", State: s.state, Rules: topicsetting.SchemaRules{ChecksPayload: checksPayload},
		Parse: func(*registry.Version) (schema.Checkable, error) { return s.parsed.(schema.Checkable), nil },
		CheckPayload: func(s schema.Checkable, payload []byte) (misfit, err error) {
			return s.Check(payload, time.Minute), nil
		},
	}
	c.Rules.Parts[topicsetting.RecordValue] = topicsetting.PartRules{IsValidated: true, Strategy: strategy}

	result, err := c.Run(batch)
	if err != nil {
		t.Fatal(err)
	}
	return result
}

var allFormats = []schema.Type{schema.Avro, schema.Protobuf, schema.JSON}

func TestCheckCountsEveryInvalidRecord(t *testing.T) {
	s := newSample(t, schema.Avro)
	unknown := binary.BigEndian.AppendUint32([]byte{0}, 2)
	records := slices.Repeat([]recordbatch.Record{
		{Value: s.value}, {Value: []byte("text")}, {Value: unknown}, {Value: s.value[:100]}, {},
	}, 50)

	got := s.run(t, batchOf(t, records...), topicsetting.TopicName, true)
	if got.Counts != [...]uint64{50, 50, 0, 50} || len(got.Violations) != topicsetting.ViolationsMax {
		t.Errorf("Run() = the counts %v and %d violations, want 50 of three causes", got.Counts, len(got.Violations))
	}

	const want = `record 3 has a value that does not fit schema 1 of subject t-value in field "f2": `
	if !strings.HasPrefix(got.Violations[2].String(), want) {
		t.Errorf("third violation = %v, want %s", got.Violations[2], want)
	}
}

// FuzzCheck requires that consumers can decode every payload that passes.
func FuzzCheck(f *testing.F) {
	var samples []*sample
	for _, format := range allFormats {
		samples = append(samples, newSample(f, format))
		f.Add(samples[len(samples)-1].value, []byte{})
	}

	f.Fuzz(func(t *testing.T, value, header []byte) {
		record := recordbatch.Record{Value: append([]byte{}, value...),
			Headers: []recordbatch.Header{{Key: decoding.ValueHeader, Value: header}}}
		for _, s := range samples {
			if got := s.run(t, batchOf(t, record), topicsetting.RecordName, false); len(got.Violations) == 0 {
				t.Fatalf("value %q passes, although no subject has a record name", value)
			}

			if len(s.run(t, batchOf(t, record), topicsetting.TopicName, true).Violations) == 0 {
				if _, err := s.parsed.Decode(decoding.ValueOf("t", record.Value, record.Headers).Payload); err != nil {
					t.Fatalf("value %q passes, but Decode() = %v", value, err)
				}
			}
		}
	})
}

// BenchmarkCheck reports the time per record of 1 KiB, alone in its batch and as one of 16.
func BenchmarkCheck(b *testing.B) {
	run := func(name string, s *sample, count int, checksPayload bool) {
		batch := batchOf(b, slices.Repeat([]recordbatch.Record{{Value: s.value}}, count)...)
		b.Run(fmt.Sprintf("%s/records=%d", name, count), func(b *testing.B) {
			for b.Loop() {
				if got := s.run(b, batch, topicsetting.TopicName, checksPayload); len(got.Violations) > 0 {
					b.Fatalf("Run() = %v, want no violation", got.Violations[0])
				}
			}
			b.ReportMetric(float64(b.Elapsed())/float64(b.N*count), "ns/record")
		})
	}

	run("ID", newSample(b, schema.Avro), 1, false)
	run("ID", newSample(b, schema.Avro), 16, false)
	for _, format := range allFormats {
		run(string(format), newSample(b, format), 16, true)
	}
}
