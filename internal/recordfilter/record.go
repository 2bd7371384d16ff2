package recordfilter

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	"fmt"
	"io"
	"unicode/utf8"

	"github.com/multiraftd/multiraftd/internal/jsonshape"
	"github.com/multiraftd/multiraftd/internal/recordtext"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// These limits bound the memory of a parsed key or value.
const (
	dataBytesMax  = 8 << 20
	jsonValuesMax = 500_000
)

const keyField, valueField, headersField = "key", "value", "headers"

var (
	numberFields = []string{"partition", "offset", "timestamp"}
	fieldNames   = append([]string{keyField, valueField, headersField}, numberFields...)
)

// Record is the input of a filter.
type Record struct {
	recordbatch.Record
	Partition uint32
	Offset    int64
	// DecodedKey and DecodedValue hold the result of DecodeValues for data with a schema, or nil.
	DecodedKey, DecodedValue []byte
	// KeyShape and ValueShape are nil without an Avro or Protobuf schema. The records of one schema should
	// share the pointer.
	KeyShape, ValueShape *jsonshape.Shape
}

// toInput returns the object on which a filter runs. It omits the costly fields that are not used.
func (r *Record) toInput(uses map[string]bool) (input map[string]any, err error) {
	input = map[string]any{"partition": int(r.Partition), "offset": int(r.Offset), "timestamp": int(r.TimestampMillis)}
	if uses[headersField] {
		input[headersField] = r.headers()
	}

	if uses[keyField] {
		if input[keyField], err = parseData(keyField, r.Key, r.DecodedKey); err != nil {
			return nil, err
		}
	}
	if uses[valueField] {
		input[valueField], err = parseData(valueField, r.Value, r.DecodedValue)
	}
	return input, err
}

func (r *Record) headers() map[string]any {
	headers := make(map[string]any, len(r.Headers))
	for _, h := range r.Headers {
		headers[h.Key] = textOrNull(h.Value)
	}
	return headers
}

// WriteJSON writes the object on which a filter runs as one line, so that the filter also works in jq.
// That object can lose bytes, so the field "stored" adds the line of recordtext.WriteJSON.
func (r *Record) WriteJSON(w io.Writer) error {
	var stored bytes.Buffer
	if err := recordtext.WriteJSON(&stored, r.Partition, &r.Record); err != nil {
		return err
	}

	encoder := json.NewEncoder(w)
	encoder.SetEscapeHTML(false) // the output is not embedded in HTML
	return encoder.Encode(struct {
		Partition uint32          `json:"partition"`
		Offset    int64           `json:"offset"`
		Timestamp int64           `json:"timestamp"`
		Key       any             `json:"key"`
		Value     any             `json:"value"`
		Headers   map[string]any  `json:"headers"`
		Stored    json.RawMessage `json:"stored"`
	}{r.Partition, r.Offset, r.TimestampMillis, rawData(r.Key, r.DecodedKey), rawData(r.Value, r.DecodedValue),
		r.headers(), stored.Bytes()})
}

// rawData is like parseData, but leaves JSON unparsed.
func rawData(stored, decoded []byte) any {
	if text, isJSON := jsonText(stored, decoded); isJSON && json.Valid(text) {
		return json.RawMessage(bytes.ToValidUTF8(text, []byte(string(utf8.RuneError))))
	}
	return textOrNull(stored)
}

func textOrNull(data []byte) any {
	if data == nil {
		return nil
	}
	return string(data)
}

// jsonText treats stored data as JSON only if it is an object or an array. A key such as 42 therefore
// stays text, like the other keys of its topic.
func jsonText(stored, decoded []byte) (text []byte, isJSON bool) {
	if decoded != nil {
		return decoded, true
	}

	text = bytes.TrimSpace(bytes.TrimPrefix(stored, []byte("\ufeff")))
	return text, len(text) > 0 && (text[0] == '{' || text[0] == '[')
}

func parseData(field string, stored, decoded []byte) (value any, err error) {
	text, isJSON := jsonText(stored, decoded)
	if len(text) > dataBytesMax {
		return nil, fmt.Errorf("the %s exceeds the limit of %d MiB for a filter", field, dataBytesMax>>20)
	}

	if !isJSON {
		return textOrNull(stored), nil
	}
	if len(text) > jsonValuesMax && countValues(text) > jsonValuesMax {
		return nil, fmt.Errorf("the %s exceeds the limit of %d JSON values for a filter", field, jsonValuesMax)
	}

	decoder := jsontext.NewDecoder(bytes.NewBuffer(text), lenientJSON)
	if value, err = readValue(decoder); err != nil || int(decoder.InputOffset()) < len(text) {
		return textOrNull(stored), nil
	}
	return value, nil
}

var lenientJSON = json.DefaultOptionsV1()

// readValue is faster than json.Unmarshal, which reads the text twice and uses reflection.
func readValue(d *jsontext.Decoder) (any, error) {
	token, err := d.ReadToken()
	if err != nil {
		return nil, err
	}

	switch token.Kind() {
	case '{':
		return readObject(d)
	case '[':
		return readArray(d)
	case '"':
		return token.String(), nil
	case '0':
		return json.Number(token.String()), nil // a float64 would round a 64-bit ID
	case 't', 'f':
		return token.Bool(), nil
	}
	return nil, nil
}

func readObject(d *jsontext.Decoder) (any, error) {
	object := map[string]any{}
	for {
		token, err := d.ReadToken()
		if err != nil || token.Kind() == '}' {
			return object, err
		}

		name := token.String()
		if object[name], err = readValue(d); err != nil {
			return nil, err
		}
	}
}

func readArray(d *jsontext.Decoder) (any, error) {
	items := []any{}
	for d.PeekKind() != ']' {
		item, err := readValue(d)
		if err != nil {
			return nil, err
		}
		items = append(items, item)
	}

	_, err := d.ReadToken()
	return items, err
}

// countValues returns an upper bound.
func countValues(text []byte) int {
	return bytes.Count(text, []byte(",")) + bytes.Count(text, []byte("[")) + bytes.Count(text, []byte("{"))
}
