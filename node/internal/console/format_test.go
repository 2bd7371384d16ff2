package console

import (
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/internal/units"
	"github.com/multiraftd/multiraftd/internal/usertext"
)

func TestSplitCommandsKeepsQuotedArguments(t *testing.T) {
	for _, name := range []string{`'a; b'`, `'a. b, or c'`, `'it'\''s; x'`, `$'a\'; b'`, "'a\nb'"} {
		want := "mrctl consumer delete " + name
		if got := splitTextAndCommands("run " + want + ". Or wait")[1].Code; got != want {
			t.Errorf("splitTextAndCommands() = command %s, want %s", got, want)
		}
	}
}

func TestFormatValueDetectsKind(t *testing.T) {
	for _, tc := range []struct {
		bytes             []byte
		kind, line, whole string
	}{
		{nil, "null", "", ""},
		{[]byte{}, "empty", "", ""},
		{[]byte("plain"), "text", "plain", ""},
		{[]byte("two\nlines"), "text", "two lines", "two\nlines"},
		{[]byte(`{"a":[1]}`), "JSON", `{"a":[1]}`, "{\n  \"a\": [\n    1\n  ]\n}"},
		{[]byte(`{"a":`), "text", `{"a":`, ""},
		{[]byte{0, 1, 0xff}, "binary", "0001ff", "00000000  00 01 ff                                          |...|\n"},
		{[]byte("\x1b[2Jgone"), "binary", "1b5b324a676f6e65",
			"00000000  1b 5b 32 4a 67 6f 6e 65                           |.[2Jgone|\n"},
	} {
		v := formatValue(tc.bytes)
		if v.Kind != tc.kind || v.Preview != tc.line || v.Expanded != tc.whole || v.Bytes != len(tc.bytes) {
			t.Errorf("formatValue(%q) = %+v, want kind %s, preview %q, expanded %q, %d bytes",
				tc.bytes, v, tc.kind, tc.line, tc.whole, len(tc.bytes))
		}
	}

	long := formatValue([]byte(strings.Repeat("ä", expandedValueBytesMax)))
	if !long.Truncated || len(long.Expanded) != expandedValueBytesMax ||
		strings.ToValidUTF8(long.Preview, "?") != long.Preview {
		t.Errorf("formatValue(long text) = %d bytes, truncated %t, preview %q, want %d, true, valid UTF-8",
			len(long.Expanded), long.Truncated, long.Preview, expandedValueBytesMax)
	}
}

func TestSplitCommandsMarksShellCommands(t *testing.T) {
	var marked strings.Builder
	for _, p := range splitTextAndCommands("start it again. If that is lost: mrctl node remove 3 --force, " +
		"then multiraftd start --join 127.0.0.1:7071. Or wait") {
		marked.WriteString(p.Text)
		if p.Code != "" {
			marked.WriteString("[" + p.Code + "]")
		}
	}

	got := marked.String()
	want := "start it again. If that is lost: [mrctl node remove 3 --force], then [multiraftd start --join " +
		"127.0.0.1:7071]. Or wait"
	if got != want {
		t.Errorf("splitTextAndCommands(), commands in brackets:\ngot  %s\nwant %s", got, want)
	}
}

func TestFormatNumbersCompactly(t *testing.T) {
	for got, want := range map[string]string{ // map order does not matter
		formatNumber(int64(-1234567)):                 "-1,234,567",
		formatNumber(999):                             "999",
		formatBytes(uint64(1536)):                     "1.5 KiB",
		formatBytes(0):                                "0 B",
		formatBytes(int64(1) << 40):                   "1 TiB",
		formatRate(-1):                                "–",
		formatRate(0):                                 "0",
		formatRate(0.01):                              "< 0.1",
		formatRate(12345):                             "12,345",
		units.FormatRoundedDuration(90 * time.Second): "90 s",
		units.FormatRoundedDuration(72 * time.Hour):   "3 days",
		pluralize(1, "node"):                          "1 node",
	} {
		if got != want {
			t.Errorf("formatted value = %q, want %q", got, want)
		}
	}
}

func TestSplitCommandsKeepsQuotedNamesWhole(t *testing.T) {
	for _, name := range []string{"a; b", "a. b", "it's; a, or b", "a\n. b", "'. '"} {
		command := usertext.Command("mrctl consumer delete %s", name)
		if all := splitTextAndCommands("run " + command + ". Check the node's log"); all[1].Code != command {
			t.Errorf("splitTextAndCommands() = %q, want the whole command %s as the second part", all, command)
		}
	}
}

func TestFormatValueIndentsLargeJSON(t *testing.T) {
	const item, indented = `{"a":"x\",[\\"},`, "[\n  {\n    \"a\": \"x\\\",[\\\\\"\n  },\n  {"
	v := formatValue([]byte("[" + strings.Repeat(item, expandedValueBytesMax) + "1]"))
	if v.Kind != "JSON" || !v.Truncated || !strings.HasPrefix(v.Expanded, indented) {
		t.Errorf("formatValue(large JSON) = %s, %.50q, want truncated JSON, %q", v.Kind, v.Expanded, indented)
	}

	deep := formatValue([]byte(strings.Repeat("[", 9000) + strings.Repeat("]", 9000)))
	if len(deep.Expanded) > 5*expandedValueBytesMax {
		t.Errorf("formatValue(nested JSON) has %d bytes, want at most %d", len(deep.Expanded), 5*expandedValueBytesMax)
	}
}
