package records

import (
	"bufio"
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"io"
	"reflect"
	"strconv"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/client"
)

// FuzzLineReader checks that lineReader splits input only at newlines, however the input is divided
// into reads. A line above the size limit must be an error. Joining a record's key, the separator
// and its value must give back the line.
func FuzzLineReader(f *testing.F) {
	f.Add([]byte("a\nb\r\n\n\x00\xff\nlast"), uint16(100), "\r", byte(1))
	f.Add([]byte("key:value\n:\nno\n"), uint16(9), ":", byte(255))
	f.Add([]byte("\n"), uint16(0), "", byte(3))
	f.Add(bytes.Repeat([]byte("x"), 3000), uint16(2999), "x", byte(7))
	f.Fuzz(func(t *testing.T, input []byte, bytesMax uint16, separator string, chunk byte) {
		in := newLineReader(&chunkedReader{input, 1 + int(chunk)}, int(bytesMax))
		if chunk%2 == 0 { // a small buffer exercises the code for lines that exceed the buffer
			in.in = bufio.NewReaderSize(&chunkedReader{input, 1 + int(chunk)}, 16)
		}

		parts := bytes.Split(input, []byte("\n"))
		if last := len(parts) - 1; len(parts[last]) == 0 {
			parts = parts[:last]
		}

		for i, part := range parts {
			line, err := in.next()
			if len(part) > int(bytesMax) {
				if err == nil || !strings.HasPrefix(err.Error(), "line "+strconv.Itoa(i+1)+" has") {
					t.Fatalf("next() at oversized line %d (%d bytes) = %v, want a size error with the line number",
						i+1, len(part), err)
				}
				return
			}

			if err != nil || !bytes.Equal(line, part) {
				t.Fatalf("next() at line %d = %q, %v, want %q", i+1, line, err, part)
			}
			checkKeyValueSplit(t, line, separator)
		}

		if _, err := in.next(); !errors.Is(err, io.EOF) {
			t.Fatalf("next() after the last line = %v, want io.EOF", err)
		}
	})
}

// chunkedReader returns at most chunkBytes bytes per Read.
type chunkedReader struct {
	unread     []byte
	chunkBytes int
}

func (c *chunkedReader) Read(p []byte) (int, error) {
	if len(c.unread) == 0 {
		return 0, io.EOF
	}
	n := copy(p, c.unread[:min(c.chunkBytes, len(c.unread))])
	c.unread = c.unread[n:]
	return n, nil
}

func checkKeyValueSplit(t *testing.T, line []byte, separator string) {
	a := &appendOptions{keySeparator: separator}
	r := a.recordFromLine(line)
	switch {
	case separator == "" || !bytes.Contains(line, []byte(separator)):
		if r.Key != nil || !bytes.Equal(r.Value, line) {
			t.Fatalf("recordFromLine(%q) = key %q, value %q, want a nil key and the whole line as value",
				line, r.Key, r.Value)
		}
	case r.Key == nil || bytes.Contains(r.Key, []byte(separator)) ||
		string(r.Key)+separator+string(r.Value) != string(line):
		t.Fatalf("recordFromLine(%q) = key %q, value %q, want a split at the first %q", line, r.Key, r.Value, separator)
	}
}

// FuzzPrintRecord checks the formats of --print. A list of fields must print one line of
// tab-separated values, and JSON must preserve every byte.
func FuzzPrintRecord(f *testing.F) {
	f.Add("value", []byte("v"), []byte("k"), "h", []byte("x"), int64(7))
	f.Add("offset,key,value", []byte{0xff, '\n'}, []byte("a\"\\\u2028"), "\xff", []byte{}, int64(-1))
	f.Add("json", []byte{}, []byte("ü\x00"), "", []byte{0xed, 0xa0, 0x80}, int64(1)<<62)
	f.Add("headers,key", []byte{}, []byte{}, "a\tb", []byte("\t"), int64(3))
	f.Add("partition,timestamp,,value", []byte{}, []byte{}, "", []byte{}, int64(0))
	f.Fuzz(func(t *testing.T, format string, value, key []byte, header string, headerValue []byte, number int64) {
		r := client.Record{
			Key:             key,
			Value:           value,
			Headers:         []client.Header{{Key: header, Value: headerValue}},
			Offset:          number,
			TimestampMillis: -number,
		}

		if number%3 == 0 {
			r.Key = nil
			r.Value = nil
		}

		if write, err := parsePrintFormat(format); err == nil && format != "json" {
			tabs := bytes.Count(r.Key, []byte("\t"))*strings.Count(format, "key") +
				bytes.Count(r.Value, []byte("\t"))*strings.Count(format, "value") +
				strings.Count(header+string(headerValue), "\t")*strings.Count(format, "headers")
			if line := printRecord(t, write, &r); bytes.Count(line, []byte("\t")) != strings.Count(format, ",")+tabs {
				t.Errorf("--print %s printed %q, want one tab between fields", format, line)
			}
		}

		line := printRecord(t, writeJSON, &r)
		checkJSONMatchesRecord(t, &r, line)

		parsed, err := parseJSONRecord(line)
		parsed.Offset = r.Offset
		if err != nil || parsed.partition != 3 || !reflect.DeepEqual(parsed.Record, r) {
			t.Errorf("parseJSONRecord(%s) = %+v, %v, want %+v in partition 3", line, parsed, err, r)
		}
	})
}

// printRecord formats r with the given recordPrintFunc and returns the output without its final
// newline. It fails the test if the newline is missing.
func printRecord(t *testing.T, write recordPrintFunc, r *client.Record) []byte {
	var b bytes.Buffer
	out := bufio.NewWriter(&b)
	if err := errors.Join(write(out, 3, r), out.Flush()); err != nil {
		t.Fatal(err)
	}

	line, ended := bytes.CutSuffix(b.Bytes(), []byte("\n"))
	if !ended {
		t.Fatalf("the record was printed as %q, want a final newline", line)
	}
	return line
}

func checkJSONMatchesRecord(t *testing.T, r *client.Record, line []byte) {
	var got struct {
		Key, Value  *string
		KeyBase64   *string `json:"key_base64"`
		ValueBase64 *string `json:"value_base64"`
		Headers     []struct {
			Key         *string
			KeyBase64   *string `json:"key_base64"`
			Value       *string
			ValueBase64 *string `json:"value_base64"`
		}
		Offset    int64
		Timestamp int64 `json:"timestamp_ms"`
	}

	if err := json.Unmarshal(line, &got); err != nil || bytes.Contains(line, []byte("\n")) {
		t.Fatalf("Unmarshal(%q) = %v, want valid JSON on one line", line, err)
	}

	header := r.Headers[0]
	h := got.Headers[0]
	if got.Offset != r.Offset || got.Timestamp != r.TimestampMillis ||
		!jsonFieldEquals(got.Key, got.KeyBase64, r.Key) || !jsonFieldEquals(got.Value, got.ValueBase64, r.Value) ||
		!jsonFieldEquals(h.Key, h.KeyBase64, []byte(header.Key)) ||
		!jsonFieldEquals(h.Value, h.ValueBase64, header.Value) {
		t.Errorf("writeJSON(%+v) = %s, want every field preserved", r, line)
	}
}

// jsonFieldEquals reports whether a JSON field, given as text or as base64, equals want.
func jsonFieldEquals(text, base64Text *string, want []byte) bool {
	switch {
	case base64Text != nil:
		got, err := base64.StdEncoding.DecodeString(*base64Text)
		return err == nil && bytes.Equal(got, want) && want != nil
	case text != nil:
		return *text == string(want) && want != nil
	default:
		return want == nil
	}
}
