package console

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"unicode"
	"unicode/utf8"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

const (
	previewBytesMax       = 160     // bytes of a value in the one-line preview
	expandedValueBytesMax = 8 << 10 // bytes of an expanded value; /record serves the whole value
	headersShownMax       = 50      // headers shown per record
	hexDumpBytesMax       = 512     // bytes in the hex dump of a binary value
)

// displayValue is a record key, value or header value, formatted for display.
type displayValue struct {
	Kind      string // "null", "empty", "text", "JSON" or "binary"
	Preview   string // one-line form of the value
	Expanded  string // longer form; empty if Preview shows the whole value
	Truncated bool   // true if Expanded is truncated
	Bytes     int

	Schema      string // empty unless the value was decoded
	DecodeError error
}

// formatValue detects the kind of b and formats it. A nil b is null, as in a tombstone.
func formatValue(b []byte) displayValue {
	v := displayValue{Bytes: len(b)}
	switch {
	case b == nil:
		v.Kind = "null"
	case len(b) == 0:
		v.Kind = "empty"
	case !isPrintable(b):
		v.Kind = "binary"
		v.Preview = hex.EncodeToString(b[:min(len(b), previewBytesMax/4)])
		v.Expanded = hex.Dump(b[:min(len(b), hexDumpBytesMax)])
		v.Truncated = len(b) > hexDumpBytesMax
	default:
		v.Kind = "text"
		v.Preview = string(bytes.Join(bytes.Fields(truncateUTF8(b, previewBytesMax)), []byte(" ")))
		v.Expanded = string(truncateUTF8(b, expandedValueBytesMax))
		v.Truncated = len(b) > expandedValueBytesMax

		if indented := indentJSON(b); indented != "" {
			v.Kind = "JSON"
			v.Expanded = indented
		} else if v.Truncated && isJSONContainer(b) {
			v.Kind = "JSON"
			v.Expanded = indentJSONPrefix(truncateUTF8(b, expandedValueBytesMax))
		} else if len(b) <= previewBytesMax && !bytes.ContainsAny(b, "\n\t") {
			v.Expanded = ""
		}
	}
	return v
}

// truncateUTF8 returns at most limit bytes of b, without splitting a character.
func truncateUTF8(b []byte, limit int) []byte {
	if len(b) <= limit {
		return b
	}
	for limit > 0 && !utf8.RuneStart(b[limit]) {
		limit--
	}
	return b[:limit]
}

// isPrintable reports whether b is UTF-8 text without control characters other than white space.
func isPrintable(b []byte) bool {
	if !utf8.Valid(b) {
		return false
	}
	return !bytes.ContainsFunc(truncateUTF8(b, expandedValueBytesMax), func(r rune) bool {
		return unicode.IsControl(r) && !unicode.IsSpace(r)
	})
}

// indentJSON returns b indented if it is a JSON object or array of moderate size, and "" otherwise.
func indentJSON(b []byte) string {
	b = bytes.TrimSpace(b)
	if len(b) == 0 || len(b) > expandedValueBytesMax || b[0] != '{' && b[0] != '[' {
		return ""
	}

	var out bytes.Buffer
	if json.Indent(&out, b, "", "  ") != nil || out.Len() > 4*expandedValueBytesMax {
		return ""
	}
	return out.String()
}

func isJSONContainer(b []byte) bool {
	b = bytes.TrimSpace(b)
	return len(b) > 0 && (b[0] == '{' || b[0] == '[') && json.Valid(b)
}

// indentJSONPrefix indents the start of a valid JSON text, which json.Indent would reject.
func indentJSONPrefix(b []byte) string {
	var out []byte
	var depth int
	var inString, isEscaped bool
	breakLine := func() { out = append(append(out, '\n'), bytes.Repeat([]byte("  "), depth)...) }

	for _, c := range b {
		switch {
		case inString:
			out = append(out, c)
			inString, isEscaped = isEscaped || c != '"', !isEscaped && c == '\\'
		case len(out) > 4*expandedValueBytesMax:
			return string(out)
		case c == '{' || c == '[':
			out = append(out, c)
			depth++
			breakLine()
		case c == '}' || c == ']':
			depth--
			breakLine()
			out = append(out, c)
		case c == ',':
			out = append(out, c)
			breakLine()
		case c == ':':
			out = append(out, ": "...)
		case c > ' ':
			out = append(out, c)
			inString = c == '"'
		}
	}
	return string(out)
}

// storedRecord is a record with the time at which the partition leader stored it.
type storedRecord struct {
	recordbatch.Record
	storedAtMs int64 // Unix milliseconds, truncated to the second

	decodedKey, decodedValue decodedValue // set by recordDecoder
}

// displayRecord is a record formatted for display. Its size is bounded, however large the record.
type displayRecord struct {
	Partition      uint32
	Offset         int64
	StoredMs       int64 // when the leader stored the record, in Unix milliseconds
	TimeMs         int64 // the record's own timestamp; negative if the record has none
	Key            displayValue
	Value          displayValue
	Headers        []displayHeader
	OmittedHeaders int
	sizeBytes      int // size of the whole record
}

type displayHeader struct {
	Key   string
	Value displayValue
}

func formatRecord(partition uint32, r *storedRecord) displayRecord {
	s := displayRecord{
		Partition:      partition,
		Offset:         r.Offset,
		StoredMs:       r.storedAtMs,
		TimeMs:         r.TimestampMillis,
		Key:            r.decodedKey.format(r.Key),
		Value:          r.decodedValue.format(r.Value),
		OmittedHeaders: max(0, len(r.Headers)-headersShownMax),
		sizeBytes:      r.Bytes(),
	}
	for _, h := range r.Headers[:len(r.Headers)-s.OmittedHeaders] {
		value := formatValue(h.Value)
		value.Expanded = "" // a header shows only its preview
		s.Headers = append(s.Headers, displayHeader{string(truncateUTF8([]byte(h.Key), previewBytesMax)), value})
	}
	return s
}

// recordContains reports whether the record's key, value or headers contain a text, ignoring case.
// The text must already be lowercase.
func recordContains(r *recordbatch.Record, lowercaseText []byte) bool {
	if containsFold(r.Value, lowercaseText) || containsFold(r.Key, lowercaseText) {
		return true
	}

	for _, h := range r.Headers {
		if containsFold([]byte(h.Key), lowercaseText) || containsFold(h.Value, lowercaseText) {
			return true
		}
	}
	return false
}

func containsFold(b, lowercaseText []byte) bool {
	return bytes.Contains(b, lowercaseText) || bytes.Contains(bytes.ToLower(b), lowercaseText)
}
