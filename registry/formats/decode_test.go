package formats

import (
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/registry/schema"
)

type decodeCase struct{ text, payload, want string }

const decimal = `{"type":"bytes","logicalType":"decimal","precision":4,"scale":`

var decodeCases = map[schema.Type][]decodeCase{
	schema.Avro: {
		{record(`{"name":"s","type":"string"},{"name":"n","type":["null","R"]}`), "\x02\x1b\x02\x02\"\x00",
			`{"s":"\u001b","n":{"s":"\"","n":null}}`},
		{`{"type":"map","values":` + enum(`["A","B"]`) + `}`, "\x01\x06\x02k\x02\x00", `{"k":"B"}`},
		{`{"type":"array","items":"float"}`, "\x04\x00\x00\xc0\x3f\x00\x00\xc0\x7f\x00", `[1.5,"NaN"]`},
		{`[` + decimal + `2}]`, "\x00\x02\xfb", `-0.05`},
		{`[` + decimal + `2000000000}]`, "\x00\x02\xfb", `"+w=="`},
		{`{"type":"long","logicalType":"timestamp-millis"}`, "\x02", `"1970-01-01T00:00:00.001Z"`},
		{`{"type":"int","logicalType":"date"}`, "\x02", `"1970-01-02"`},
		{`"bytes"`, "abc", `"YWJj"`},
	},
	schema.Protobuf: {
		{orderProto, "\x04\x00\x04\x08\x03", `{"rank":-2}`},
		{orderProto, "\x00\x32\x02\x01\x02\x22\x01c\x2a\x01a\x30\x03\x78\x01", `{"token":"YQ==","counts":[1,2,3]}`},
		{orderProto, "\x00\x1a\x02\x08\x02\x1a\x00", `{"notes":{"0":{},"2":{}}}`},
		{orderProto, "\x00\x12\x09\x0a\x07\x0a\x01k\x12\x02\x20\x01", `{"extra_data":{"k":true}}`},
	},
	schema.JSON: {{`{}`, `{ "b": 1e999, "a": [] }`, `{"b":1e999,"a":[]}`}},
}

func TestDecodeWritesJSON(t *testing.T) {
	for language, cases := range decodeCases {
		for _, c := range cases {
			got, err := mustParse(t, language, c.text).Decode([]byte(c.payload))
			if err != nil || string(got) != c.want {
				t.Errorf("Decode(%q) = %s, %v, want %s", c.payload, got, err, c.want)
			}
		}
	}
}

func TestDecodeRejectsBadRecords(t *testing.T) {
	for language, cases := range map[schema.Type][]decodeCase{
		schema.Avro: {
			{`{"type":"array","items":"null"}`, "\xfe\xff\xff\xff\xff\xff\x7f", "8388608 bytes"},
			{record(`{"name":"a","type":"R"},{"name":"b","type":"R"}`), "", "100 levels"},
			{`"string"`, "\xfe\xff\xff\x7f", "truncated"}, {`["int"]`, "\x02", "truncated"},
			{`"int"`, "\x00\x00", "bytes after"},
		},
		schema.Protobuf: {
			{orderProto, "\x02\x02", "indexes"}, {orderProto, "\x00\x20\x01", "wire type"},
			{message(`repeated M m = 1;`), "\x00" + strings.Repeat("\x0a\x00", 600_000), "500000 values"},
			{`edition = "2023"; message M { M m = 1 [features.message_encoding = DELIMITED]; }`,
				"\x00" + nest(200, "\x0b", "\x0c"), "100 levels"},
		},
		schema.JSON: {{`{}`, nest(101, "[", "]"), "100 levels"}, {`{}`, "{", "not valid JSON"}},
	} {
		for _, c := range cases {
			_, err := mustParse(t, language, c.text).Decode([]byte(c.payload))
			checkError(t, c.text, err, c.want)
		}
	}
}

func TestDecodeIgnoresInvalidDecimal(t *testing.T) {
	for _, text := range []string{decimalOf("4", "2.0"), decimalOf("4.0", "2")} {
		got, err := mustParse(t, schema.Avro, text).Decode([]byte{1})
		if string(got) != `"AQ=="` {
			t.Errorf("Decode with %s = %s, %v, want the bytes", text, got, err)
		}
	}
}
