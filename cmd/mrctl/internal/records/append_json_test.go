package records

import (
	"bytes"
	"reflect"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/recordtext"
)

// invalidJSONLines maps each line to a part of its error.
var invalidJSONLines = map[string]string{
	`hello`:                                    "not a JSON object",
	`[{"value":"v"}]`:                          "not a JSON object",
	`null`:                                     "not a JSON object",
	`{`:                                        "jq -c",
	`{"value":"v`:                              "incomplete",
	`{"value":"v"},`:                           "invalid JSON at byte 14",
	`{"value":"a","value":"b"}`:                "duplicate",
	`{"value":"\ud800x23456"}`:                 "surrogate",
	`{"key":"k"}`:                              `"value" is missing`,
	`{"value_base64":null}`:                    `"value" is missing`,
	`{"Value":"v"}`:                            `unknown field "Value"`,
	`{"value":{"a":1}}`:                        `"value" must be a string or null`,
	`{"value":"v","key":1}`:                    `"key" must be a string or null`,
	`{"value":"v","value_base64":"dg=="}`:      "cannot be used together",
	`{"value_base64":"!"}`:                     `"value_base64" is invalid`,
	`{"value":"v","timestamp_ms":1.5}`:         `"timestamp_ms" must be an integer`,
	`{"value":"v","partition":-1}`:             `"partition" must be an integer of 0 or more`,
	`{"value":"v","headers":{"a":"b"}}`:        `"headers" must be an array`,
	`{"value":"v","headers":["a"]}`:            `"headers" must be an array`,
	`{"value":"v","headers":[{"value":"b"}]}`:  `header 1: the field "key" is missing`,
	`{"value":"","headers":[{"name":"a"}]}`:    `unknown field "headers/0/name"`,
	`{"value":"","headers":[{"value":["b"]}]}`: `"headers/0/value" must be a string`,
}

func TestParseJSONRecordNamesTheCause(t *testing.T) {
	t.Parallel()
	for line, want := range invalidJSONLines { // map order does not matter
		if _, err := parseJSONRecord([]byte(line)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("parseJSONRecord(%s) = %v, want an error with %q", line, err, want)
		}
	}
}

func TestParseJSONRecordIgnoresAddedFields(t *testing.T) {
	t.Parallel()
	want := client.Record{Key: []byte("k"), Value: []byte{0, 0xff}, TimestampMillis: 5}
	var decoded, job bytes.Buffer
	if err := recordtext.WriteDecodedJSON(&decoded, 1, &want, []byte("7"), []byte(`{"a":[1]}`)); err != nil {
		t.Fatal(err)
	}

	fields := recordtext.JobFields{Topic: "t", Attempt: 2, DeadCause: "rejected"}
	if err := recordtext.WriteJobJSON(&job, fields, 1, &want); err != nil {
		t.Fatal(err)
	}

	for _, line := range [][]byte{decoded.Bytes(), job.Bytes()} {
		if got, err := parseJSONRecord(line); err != nil || !reflect.DeepEqual(got.Record, want) {
			t.Errorf("parseJSONRecord(%s) = %+v, %v, want %+v", line, got, err, want)
		}
	}
}

// FuzzParseJSONRecord checks that a record is no larger than its line, and that it is unchanged
// after it is printed and parsed again.
func FuzzParseJSONRecord(f *testing.F) {
	f.Add([]byte(`{"partition":1,"offset":2,"timestamp_ms":0,"key":"","value":null}`))
	f.Add([]byte(`{"key_base64":"/w==","value_base64":"","headers":[{"key":"","value":"\u0000"}]}`))
	for line := range invalidJSONLines { // map order does not matter
		f.Add([]byte(line))
	}

	f.Fuzz(func(t *testing.T, line []byte) {
		first, err := parseJSONRecord(line)
		if err != nil {
			return
		}
		if first.Bytes() > len(line) {
			t.Errorf("parseJSONRecord(%q) has %d bytes, want at most the size of the line", line, first.Bytes())
		}

		printed := printRecord(t, writeJSON, &first.Record)
		second, err := parseJSONRecord(printed)
		if err != nil || !reflect.DeepEqual(second.Record, first.Record) {
			t.Errorf("parseJSONRecord(%s) = %+v, %v, want %+v", printed, second, err, first)
		}
	})
}
