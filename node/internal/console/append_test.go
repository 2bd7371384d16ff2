package console

import (
	"fmt"
	"strings"
	"testing"
	"unicode/utf8"
)

func formatParsedHeaders(text string) (string, error) {
	headers, err := parseHeaders(text)
	var b strings.Builder
	for _, h := range headers {
		fmt.Fprintf(&b, "%s=%s\n", h.GetKey(), h.GetValue())
	}
	return b.String(), err
}

func TestParseHeaders(t *testing.T) {
	for _, tc := range []struct{ text, want, wantErr string }{
		{text: " \r\n"},
		{text: "\ufeff a : 1 \r\n\r\nb=2\rb:\n", want: "a=1\nb=2\nb=\n"},
		{text: "url=http://x\nauth: k=v", want: "url=http://x\nauth=k=v\n"},
		{text: "a: 1\r\n\r\nplain", wantErr: "line 3"},
		{text: `{"a": "1"}`, wantErr: "line 1"},
		{text: " : 1", wantErr: "line 1"},
		{text: "\xff: 1", wantErr: "line 1"},
	} {
		got, err := formatParsedHeaders(tc.text)
		if got != tc.want || (err == nil) != (tc.wantErr == "") || !strings.Contains(fmt.Sprint(err), tc.wantErr) {
			t.Errorf("parseHeaders(%q) = %q, %v, want %q, %q", tc.text, got, err, tc.want, tc.wantErr)
		}
	}
}

// Accepted headers have valid names, and do not depend on line endings or blank lines.
func FuzzParseHeaders(f *testing.F) {
	f.Add("a: 1\nb=2")
	f.Add("\ufeff x :\r\n\r=")
	f.Fuzz(func(t *testing.T, text string) {
		headers, err := parseHeaders(text)
		for _, h := range headers {
			if h.GetKey() == "" || !utf8.ValidString(h.GetKey()) {
				t.Errorf("parseHeaders(%q) has the invalid name %q", text, h.GetKey())
			}
		}

		want, _ := formatParsedHeaders(text)
		got, otherErr := formatParsedHeaders(strings.ReplaceAll(text, "\n", " \r\n\r\n"))
		if got != want || (err == nil) != (otherErr == nil) {
			t.Errorf("parseHeaders(%q) with CR LF = %q, %v, want %q, %v", text, got, otherErr, want, err)
		}
	})
}
