package records

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"reflect"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/recordtext"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// jsonLineBytesMax limits a line of --input json. JSON needs up to 6 bytes for each byte of a record.
const jsonLineBytesMax = 8 * recordbatch.InflatedBytesMax

const printedRecordWarning = "mrctl: warning: stdin looks like the output of consume --print json, and each line is " +
	"stored as a value; to store the records that the lines describe, use --input json"

// jsonLine is a line of recordtext.WriteJSON, WriteDecodedJSON or WriteJobJSON.
type jsonLine struct {
	jsonPair
	Headers         []jsonPair `json:"headers"`
	TimestampMillis *int64     `json:"timestamp_ms"`
	Partition       *uint32    `json:"partition"`

	// These fields are declared so that they are not rejected as unknown.
	recordtext.JobFields
	Offset       jsontext.Value `json:"offset"`
	KeyDecoded   jsontext.Value `json:"key_decoded"`
	ValueDecoded jsontext.Value `json:"value_decoded"`
}

// jsonPair is the key and the value of a record or a header.
type jsonPair struct {
	Key         jsonText `json:"key"`
	KeyBase64   jsonText `json:"key_base64"`
	Value       jsonText `json:"value"`
	ValueBase64 jsonText `json:"value_base64"`
}

// jsonText is a string that can also be null or missing.
type jsonText struct {
	isPresent bool
	text      *string
}

var _ json.UnmarshalerFrom = (*jsonText)(nil)

// UnmarshalJSONFrom implements json.UnmarshalerFrom.
func (t *jsonText) UnmarshalJSONFrom(d *jsontext.Decoder) error {
	t.isPresent = true
	return json.UnmarshalDecode(d, &t.text)
}

func (a *appendOptions) validateJSONFlags(f *pflag.FlagSet) error {
	switch {
	case a.keepsPartition && a.inputFormat != inputFormatJSON:
		return errors.New("--same-partition requires --input json")
	case a.keepsPartition && f.Changed("partition"):
		return errors.New("--same-partition and --partition cannot be used together")
	case a.inputFormat != inputFormatJSON:
		return nil
	}

	for _, flag := range []string{"key", "key-separator", "encode", "encode-key", "at"} {
		if f.Changed(flag) {
			return fmt.Errorf("--input json and --%s cannot be used together", flag)
		}
	}
	return nil
}

// recordFromJSON parses a line of --input json and applies the flags to it.
func (a *appendOptions) recordFromJSON(line []byte) (inputRecord, error) {
	record, err := parseJSONRecord(line)
	switch {
	case err != nil:
		return inputRecord{}, err
	case !a.keepsPartition:
		record.partition = a.partition
	case record.partition == client.AnyPartition:
		return inputRecord{}, errors.New(`the field "partition" is missing, but --same-partition requires it`)
	}

	record.Headers = append(record.Headers, a.headers...)
	return record, nil
}

// isPrintedRecord reports whether line is a record as "mrctl consume --print json" prints it.
func isPrintedRecord(line []byte) bool {
	if !bytes.HasPrefix(line, []byte(`{"partition":`)) {
		return false
	}

	_, err := parseJSONRecord(line)
	return err == nil
}

// parseJSONRecord is the inverse of recordtext.WriteJSON, except that it drops the offset. The
// defaults are the current time and client.AnyPartition.
func parseJSONRecord(line []byte) (inputRecord, error) {
	// Files that were joined with cat can have a byte-order mark in any line.
	line = bytes.TrimSpace(bytes.TrimPrefix(line, bomUTF8))
	if !bytes.HasPrefix(line, []byte("{")) {
		return inputRecord{}, fmt.Errorf("%.40q is not a JSON object; put one object on each line, "+
			"for example with jq -c '.[]' for an array", line)
	}

	var parsed jsonLine
	err := json.Unmarshal(line, &parsed, json.RejectUnknownMembers(true))
	if err != nil {
		return inputRecord{}, explainJSONError(err)
	}

	record := inputRecord{partition: client.AnyPartition}
	record.Key, record.Value, err = parsed.decode()
	if err != nil {
		return inputRecord{}, err
	}

	for i, header := range parsed.Headers {
		key, value, err := header.decode()
		if err == nil && key == nil {
			err = errors.New(`the field "key" is missing or null`)
		}
		if err != nil {
			return inputRecord{}, fmt.Errorf("header %d: %w", i+1, err)
		}
		record.Headers = append(record.Headers, client.Header{Key: string(key), Value: value})
	}

	record.TimestampMillis = *cmp.Or(parsed.TimestampMillis, new(time.Now().UnixMilli()))
	if parsed.Partition != nil {
		record.partition = int(*parsed.Partition)
	}
	return record, nil
}

// decode requires a value, so that a line does not become a tombstone by accident.
func (p *jsonPair) decode() (key, value []byte, err error) {
	if !p.Value.isPresent && p.ValueBase64.text == nil {
		return nil, nil, errors.New(`the field "value" is missing; for a null value, write "value":null`)
	}

	key, keyErr := decodeTextOrBase64("key", p.Key.text, p.KeyBase64.text)
	value, valueErr := decodeTextOrBase64("value", p.Value.text, p.ValueBase64.text)
	return key, value, cmp.Or(keyErr, valueErr)
}

func decodeTextOrBase64(field string, text, encoded *string) ([]byte, error) {
	switch {
	case text != nil && encoded != nil:
		return nil, fmt.Errorf(`the fields "%s" and "%[1]s_base64" cannot be used together`, field)
	case text != nil:
		return []byte(*text), nil
	case encoded == nil:
		return nil, nil
	}

	data, err := base64.StdEncoding.DecodeString(*encoded)
	if err != nil {
		return nil, fmt.Errorf(`the field "%s_base64" is invalid: %w`, field, err)
	}
	return data, nil
}

// explainJSONError replaces the names of Go types in an error of json.Unmarshal.
func explainJSONError(err error) error {
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return errors.New("the JSON object is incomplete; put each record on one line, for example with jq -c")
	}
	if syntax, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		return fmt.Errorf("invalid JSON at byte %d: %w", syntax.ByteOffset+1, syntax.Err)
	}

	semantic, ok := errors.AsType[*json.SemanticError](err)
	if !ok || semantic.GoType == nil {
		return err
	}

	field := strings.TrimPrefix(string(semantic.JSONPointer), "/")
	if errors.Is(err, json.ErrUnknownName) {
		return fmt.Errorf("unknown field %.80q; a record has key, key_base64, value, value_base64, headers, "+
			"timestamp_ms and partition", field)
	}

	switch semantic.GoType.Kind() {
	case reflect.String:
		return fmt.Errorf("the field %q must be a string or null", field)
	case reflect.Int, reflect.Int64:
		return fmt.Errorf("the field %q must be an integer", field)
	case reflect.Uint32:
		return fmt.Errorf("the field %q must be an integer of 0 or more", field)
	case reflect.Slice, reflect.Struct:
		return errors.New(`the field "headers" must be an array such as [{"key":"NAME","value":"VALUE"}]`)
	}
	return err
}
