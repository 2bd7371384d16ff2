package recordfilter

import (
	"bytes"
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

func TestFilterComparesValues(t *testing.T) {
	for _, c := range []struct {
		values, filter, want, wantErr string
	}{
		{`"2026-01-31T12:00:00Z" "2026-01-31T12:00:00.5Z"`, `.value > "2026-01-31T13:00+01:00"`, "01", ""},
		{`"2026-01-30T23:00:00Z" "2026-01-31T01:00:00Z"`, `.value > "2026-01-31"`, "01", ""},
		{`"2025-12-31T23:00:00Z" "2026-01-31T01:00:00Z"`, `.value >= "2026-01"`, "01", ""},
		{`"2026-01-31T12:00:00.5" "2026-01-31"`, `.value >= "2026-01-31 12:00:00.500"`, "10", ""},
		{`"2026-01-31T12:00:00Z" "2026-01-31T12:00:00"`, `.value | IN("2026-01-31 13:00+01:00")`, "10", ""},
		{`"2026-01-31" "2026-01-31T00:00:00Z"`, `.value == "2026-01-31"`, "10", ""},
		{`"7s" "007s" "7.0s"`, `.value == "7s"`, "100", ""},
		{`"2026-02-01T00:30:00+01:00" "2026-01-31T23:30:00-01:00"`, `.value >= "2026-02"`, "01", ""},
		{`"2026-01-01T00:30:00+01:00"`, `.value < "2026" and .value >= "2025-12-31T23"`, "1", ""},
		{`"2026-01-31"`, `.value < "2026-13"`, "1", `"2026-13" is not a time`},
		{`"2026-01-31" ""`, `.value >= "" and .value < "2026-1-15"`, "11", `"2026-1-15" is not a time`},
		{`"2026-01-31"`, `.value >= "2026-01-01" and .value < "2026-1-15"`, "1", `"2026-1-15" is not a time`},
		{`"2026-01-31T12:00:00Z" "80s"`, `.value != "" and .value != "unknown"`, "11", ""},
		{`7`, `.value > 0 and .value != "7"`, "1", "types number and string"},
		{`7 8`, `.value | IN(7, "8")`, "10", "types number and string"},
		{`7 8`, `.value | IN("7", 7)`, "10", ""},
		{`"12:30:00.5" "12:30:00"`, `.value <= "12:30"`, "01", ""},
		{`"9s" "10.500s" "-20s"`, `.value < "10s"`, "101", ""},
		{`"Infinity" "NaN" 1 "-Infinity"`, `.value > 0`, "1010", ""},
		{`"NaN" 1`, `.value == "NaN"`, "10", ""},
		{`5 6`, `.value == "5"`, "00", "types number and string"},
		{`5 null`, `.value != "5"`, "11", "types number and string"},
		{`5`, `.value | IN("5", "6")`, "0", "types number and string"},
		{`"2026-01-31T12:00:00Z"`, `.value > "31.01.2026"`, "0", `"31.01.2026" is not a time`},
		{`"2026-01-31T12:00:00Z"`, `"today" < .value`, "0", `"today" is not a time`},
		{`5 "5"`, `.value == "5"`, "01", ""},
		{`5 6`, `.value == "5" or .value == 5`, "10", ""},
		{`null`, `.value == 5`, "0", ""},
	} {
		f, err := Parse(c.filter)
		if err != nil {
			t.Fatal(err)
		}

		got := ""
		for value := range strings.FieldsSeq(c.values) {
			isMatch, err := f.Match(t.Context(), &Record{DecodedValue: []byte(value)})
			if err != nil {
				t.Fatal(err)
			}
			got += map[bool]string{false: "0", true: "1"}[isMatch]
		}

		if err := f.Check(t.Context(), nil, false); err != nil {
			t.Errorf("Check(%s) = %v before the end of the read, want nil", c.filter, err)
		}

		err = f.Check(t.Context(), nil, true)
		if got != c.want || (err == nil) != (c.wantErr == "") || !strings.Contains(fmt.Sprint(err), c.wantErr) {
			t.Errorf("Match(%s, %s) = %s, %v, want %s, %q", c.filter, c.values, got, err, c.want, c.wantErr)
		}
	}
}

func TestFilterComparesRawTextAsBytes(t *testing.T) {
	noon := []byte("2026-01-31T12:00:00Z")
	r := &Record{Record: recordbatch.Record{Key: noon, Headers: []recordbatch.Header{{Key: "at", Value: noon}}}}
	for text, want := range map[string]bool{
		`.key == "2026-01-31T13:00:00+01:00"`:        false,
		`.headers.at == "2026-01-31T13:00:00+01:00"`: false,
		`.headers.at > "2026-01-31T12:30:00+01:00"`:  true,
	} {
		f, err := Parse(text)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := f.Match(t.Context(), r); got != want || err != nil {
			t.Errorf("Match(%s) = %t, %v, want %t", text, got, err, want)
		}
	}
}

// Each condition must have the same result for the written line as for the record.
func TestWriteJSONKeepsPathsOfFilter(t *testing.T) {
	var line bytes.Buffer
	if err := order.WriteJSON(&line); err != nil || bytes.Count(line.Bytes(), []byte("\n")) != 1 {
		t.Fatalf("WriteJSON() = %s, %v, want one line", &line, err)
	}

	for text, want := range conditions {
		f, err := Parse(".value | (" + text + ")")
		if err != nil {
			t.Fatal(err)
		}

		got, err := f.Match(t.Context(), &Record{Record: recordbatch.Record{Value: line.Bytes()}})
		if got != want || err != nil {
			t.Errorf("Match(%s, %s) = %t, %v, want %t", text, &line, got, err, want)
		}
	}
}

func FuzzParseMoment(f *testing.F) {
	for _, text := range []string{"2026-01-31 12:00Z", "12:30:00.5", "-1.5s"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if got := parseMoment(text); got.kind == "" || got.kind == notTime && !got.IsZero() {
			t.Errorf("parseMoment(%q) = %v, want a kind, and a time only with its kind", text, got)
		}
	})
}

func FuzzParseData(f *testing.F) {
	for _, text := range []string{
		`{"a":[1.50,true,null,"\u00eb\ud800"],"a":[[],{}]}`, "[\"\xff\"]", `[1,]`, `{"a"}`, `[1`, `{} 1`,
		strings.Repeat("[", 20_000) + strings.Repeat("]", 20_000),
	} {
		f.Add([]byte(text))
	}

	f.Fuzz(func(t *testing.T, data []byte) {
		want := textOrNull(data)
		if text, isJSON := jsonText(data, nil); isJSON && json.Valid(text) {
			decoder := json.NewDecoder(bytes.NewReader(text))
			decoder.UseNumber()
			want = nil
			if err := decoder.Decode(&want); err != nil {
				t.Fatal(err)
			}
		}

		if got, err := parseData(valueField, data, nil); err == nil && !reflect.DeepEqual(got, want) {
			t.Errorf("parseData(%.100q) = %.100v, want %.100v", data, got, want)
		}
	})
}
