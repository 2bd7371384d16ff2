package recordfilter

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

var order = &Record{Partition: 2, Offset: 7, Record: recordbatch.Record{
	Key: []byte("42"),
	Value: []byte("\ufeff" + `{"status": "PAID", "id": 9007199254740993, "note": "a` + "\u00a0" +
		`b", "items": [{"price": 3.5}, {"price": 12}]}` + "\r\n"),
	Headers:         []recordbatch.Header{{Key: "trace-id", Value: []byte("a")}, {Key: "trace-id", Value: []byte("b")}},
	TimestampMillis: 1000,
}}

var conditions = map[string]bool{
	`.value.status == "PAID"`:                                  true,
	`.value.status == "paid"`:                                  false,
	"\ufeff.value.note\u00a0== \"a\u00a0b\"\r\n":               true,
	`select(.value.status == "PAID") | .key == "42"`:           true,
	`.value.id == 9007199254740993`:                            true,
	`.value.id == 9007199254740992`:                            false,
	`.value.items[].price > 10`:                                true,
	`all(.value.items[]; .price > 10)`:                         false,
	`.value.items | any(.price == 3.5) and length == 2`:        true,
	`.value.items[-1].price == 12`:                             true,
	`.value.status | IN("NEW", "PAID")`:                        true,
	`.value.status | test("^pa"; "i") and (test("^pa") | not)`: true,
	`.value.missing < 1 and .value.status >= "PAID"`:           true,
	`.key == "1" | not`:                                        true,
	`.. | numbers > 9000000000000000`:                          true,
	`(.value.missing, 0) == 0`:                                 true,
	`.value.missing`:                                           false,
	`(.value.missing // 0) == 0`:                               true,
	`.key | tonumber > 41`:                                     true,
	`.headers["trace-id"] == "b"`:                              true,
	`."headers"."trace-id" == "a"`:                             false,
	`.partition == 2 and .offset == 7 and .timestamp == 1000`:  true,
	`.. == "PAID"`:                                             true,
	`tostring | contains("PAID")`:                              true,
	`.key.field? == 1`:                                         false,
}

func TestFilterMatches(t *testing.T) {
	for text, want := range conditions {
		f, err := Parse(text)
		if err != nil {
			t.Errorf("Parse(%q) = %v", text, err)
			continue
		}
		if got, err := f.Match(t.Context(), order); got != want || err != nil {
			t.Errorf("Match(%q) = %v, %v, want %v", text, got, err, want)
		}
	}
}

func TestFilterReadsData(t *testing.T) {
	for _, test := range []struct {
		stored, decoded, filter, wantErr string
	}{
		{"\x00\x00\x00\x00\x01\x0e", "7", `.value == 7`, ""},
		{`[INFO] started`, "", `.value | startswith("[INFO]")`, ""},
		{`{} {}`, "", `.value == "{} {}"`, ""},
		{`{"at":"2026-01-01"}`, "", `.value.at > 1900000000000`, "cannot compare the types string and number"},
		{"plain", "", `.value.status == 1`, "expected an object but got: string"},
		{"[" + strings.Repeat("0,", jsonValuesMax) + "0]", "", `.value`, "limit of 500000 JSON values"},
		{strings.Repeat("a", dataBytesMax+1), "", `.value`, "limit of 8 MiB"},
		{strings.Repeat("a", 1<<20), "", `.value | test("a{1000}b")`, "too long for this regular expression"},
	} {
		f, err := Parse(test.filter)
		if err != nil {
			t.Fatal(err)
		}

		r := &Record{Record: recordbatch.Record{Value: []byte(test.stored)}}
		if test.decoded != "" {
			r.DecodedValue = []byte(test.decoded)
		}
		got, err := f.Match(t.Context(), r)
		if got != (test.wantErr == "") || !got && (err == nil || !strings.Contains(err.Error(), test.wantErr)) {
			t.Errorf("Match(%q, %.20q) = %v, %v, want the error %q", test.filter, test.stored, got, err, test.wantErr)
		}
	}
}

func TestParseExplainsInvalidFilters(t *testing.T) {
	for text, want := range map[string]string{
		``:                                    "position 1: the filter is empty",
		`.value.a ==`:                         "position 12: unexpected EOF",
		`.value.a == "é" && .key`:             `position 17: unexpected token "&"; join conditions`,
		`.value.a == 'x'`:                     "position 13: unexpected token \"'\"; put text in straight",
		`"status":"PAID"`:                     `position 9: unexpected token ":"; write a condition like`,
		`.key and .value | IN(1)`:             "position 17: | applies to the whole condition",
		`.value.a > 1,000`:                    "position 13: a comma starts a second condition",
		`.value.a > 1,000 and .key`:           "a comma starts",
		`1,000 < .value.a`:                    "a comma starts",
		`.key and .value | not`:               "| applies to the whole",
		`.key | IN(["a"])`:                    "without brackets",
		`.timestamp < "2020-01-01"`:           "position 1: .timestamp is a number",
		`.key AND .value`:                     "join conditions with and",
		`.value.größe`:                        "in quotes",
		`.value.a = 1`:                        "position 10: compare with ==",
		`.key and .status == 1`:               `position 10: a record has no field "status"; write .value.status,`,
		`value.a == 1`:                        "position 1: a field starts with a dot",
		`.value.a == PAID`:                    "position 13: unknown name PAID",
		`.headers.trace-id`:                   "position 15: a filter cannot subtract",
		`.key | test("(")`:                    "position 8: error parsing regexp",
		`.key | test(.)`:                      "position 8: the arguments of test",
		`"*" * 1e9`:                           "position 5: a filter cannot use the operator *",
		`.key | [.,.]`:                        "position 8: a filter cannot build values",
		`.key | "\(.)\(.)"`:                   "a filter cannot build values",
		`.key | def f: f; f`:                  "position 8: a filter cannot define",
		`.key as $k | $k`:                     "position 6: a filter cannot define",
		`.key | repeat(.)`:                    "position 8: unknown name repeat",
		`$ENV.HOME`:                           "position 1: unknown name $ENV",
		`.key | _test(9)`:                     "unknown name _test",
		`.value[range(1e9)]`:                  "position 7: an index must be",
		strings.Repeat("tostring|", 17) + ".": "limit of 16 conversions",
		strings.Repeat(" ", BytesMax+1):       "limit of 4096 bytes",
	} {
		if _, err := Parse(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Parse(%.40q) = %v, want %q", text, err, want)
		}
	}
}

func TestFilterStopsAtTimeLimit(t *testing.T) {
	f, err := Parse(".key" + strings.Repeat("|(.,.)", 60) + "|false")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.Match(t.Context(), order); !errors.Is(err, ErrTooSlow) {
		t.Errorf("Match() = %v, want %v", err, ErrTooSlow)
	}
}

func FuzzParse(f *testing.F) {
	for text := range conditions {
		f.Add(text)
	}

	f.Fuzz(func(t *testing.T, text string) {
		filter, err := Parse(text)
		if err != nil {
			if e, ok := errors.AsType[*SyntaxError](err); !ok || e.Position < 1 || e.Position > len(text)+1 {
				t.Fatalf("Parse(%q) = %v, want a position in the text", text, err)
			}
			return
		}

		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()

		// Omitting the unused fields must not change the result.
		got, _ := filter.Match(ctx, order)
		(&subset{uses: filter.uses}).useAllFields()
		if want, _ := filter.Match(ctx, order); got != want && ctx.Err() == nil {
			t.Fatalf("Match(%q) = %v, want %v", text, got, want)
		}
	})
}
