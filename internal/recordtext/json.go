package recordtext

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"unicode/utf8"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// jsonRecord is the JSON form of one record. A key or value that is valid UTF-8 goes in the plain
// field. Any other goes in the "_base64" field, and the plain field is omitted. A nil key or value
// is printed as null. Headers follow the same rules.
type jsonRecord struct {
	Partition   uint32       `json:"partition"`
	Offset      int64        `json:"offset"`
	Timestamp   int64        `json:"timestamp_ms"`
	Key         any          `json:"key,omitempty"`
	KeyBase64   string       `json:"key_base64,omitempty"`
	Value       any          `json:"value,omitempty"`
	ValueBase64 string       `json:"value_base64,omitempty"`
	Headers     []jsonHeader `json:"headers,omitempty"`
}

type jsonHeader struct {
	Key         any    `json:"key,omitempty"`
	KeyBase64   string `json:"key_base64,omitempty"`
	Value       any    `json:"value,omitempty"`
	ValueBase64 string `json:"value_base64,omitempty"`
}

// jsonNull makes an omitempty field print as JSON null. It is a typed nil pointer, because
// omitempty would drop a nil interface.
var jsonNull *string

// encodeAsTextOrBase64 converts a record's key or value to JSON. If b is nil or valid UTF-8, it
// returns JSON null or a string as its first result. Otherwise it returns the base64 encoding of b
// as its second result. The unused result is the zero value.
func encodeAsTextOrBase64(b []byte) (any, string) {
	switch {
	case b == nil:
		return jsonNull, ""
	case utf8.Valid(b):
		return string(b), ""
	}
	return nil, base64.StdEncoding.EncodeToString(b)
}

// WriteJSON writes r to w as one line of JSON.
func WriteJSON(w io.Writer, partition uint32, r *recordbatch.Record) error {
	j := jsonRecord{Partition: partition, Offset: r.Offset, Timestamp: r.TimestampMillis}
	j.Key, j.KeyBase64 = encodeAsTextOrBase64(r.Key)
	j.Value, j.ValueBase64 = encodeAsTextOrBase64(r.Value)
	for _, h := range r.Headers {
		var jh jsonHeader
		jh.Key, jh.KeyBase64 = encodeAsTextOrBase64([]byte(h.Key))
		jh.Value, jh.ValueBase64 = encodeAsTextOrBase64(h.Value)
		j.Headers = append(j.Headers, jh)
	}

	enc := json.NewEncoder(w)
	enc.SetEscapeHTML(false) // the output is not embedded in HTML
	return enc.Encode(&j)
}

// WriteDecodedJSON is like WriteJSON, and adds the fields key_decoded and value_decoded. key and value must
// each be one line of JSON, or nil to omit the field.
func WriteDecodedJSON(w io.Writer, partition uint32, r *recordbatch.Record, key, value []byte) error {
	if key == nil && value == nil {
		return WriteJSON(w, partition, r)
	}

	var line bytes.Buffer
	if err := WriteJSON(&line, partition, r); err != nil {
		return err
	}

	line.Truncate(line.Len() - len("}\n"))
	if key != nil {
		fmt.Fprintf(&line, `,"key_decoded":%s`, key)
	}
	if value != nil {
		fmt.Fprintf(&line, `,"value_decoded":%s`, value)
	}

	line.WriteString("}\n")
	_, err := line.WriteTo(w)
	return err
}
