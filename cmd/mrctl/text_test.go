package main

import (
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
)

// encodeUTF16 encodes text as little-endian UTF-16, as Windows does, and prefixes it with
// byteOrderMark.
func encodeUTF16(text, byteOrderMark string) string {
	var b strings.Builder
	b.WriteString(byteOrderMark)
	for _, unit := range utf16.Encode([]rune(text)) {
		b.Write([]byte{byte(unit), byte(unit >> 8)})
	}
	return b.String()
}

func TestAppendTextConvertsToUTF8(t *testing.T) {
	const want = "0\tk1\tgrün\n1\tk2\t\n2\tk3\tlast\n"
	const text = "k1;grün\nk2;\nk3;last\n"
	crlf := strings.ReplaceAll(text, "\n", "\r\n")
	for name, stdin := range map[string]string{
		"as it is":                text,
		"with a mark":             "\xef\xbb\xbf" + text,
		"with CR LF":              crlf,
		"with both":               "\xef\xbb\xbf" + crlf,
		"UTF-16":                  encodeUTF16(text, "\xff\xfe"),
		"UTF-16 with CR LF":       encodeUTF16(crlf, "\xff\xfe"),
		"without a last line end": strings.TrimSuffix(crlf, "\r\n"),
	} {
		c := startCluster(t, 1)
		c.cluster.CreateTopic("t", 1)
		r := c.run(strings.NewReader(stdin), "append", "t", "--input", "text", "--key-separator", ";")
		if r.exitCode != cli.ExitOK || r.stderr != "appended 3 records\n" {
			t.Errorf("append --input text (%s) = %+v, want ExitOK and only 'appended 3 records' in stderr", name, r)
		}
		if got := c.mustRun("", "read", "t", "--print", "offset,key,value"); got != want {
			t.Errorf("read after append --input text (%s) printed %q, want %q", name, got, want)
		}
	}
}

func TestAppendTextRejectsInvalidEncoding(t *testing.T) {
	c := startCluster(t, 1)
	c.cluster.CreateTopic("t", 1)
	for name, stdin := range map[string]string{
		"Windows-1252":          "ok\ngr\xfcn\n",
		"UTF-16 without a mark": encodeUTF16("ok\nnext\n", ""),
		"half a character":      "\xff\xfeo\x00\n\x00\x00\xd8\n\x00",
		"UTF-32":                "\xff\xfe\x00\x00a\x00\x00\x00",
	} {
		r := c.run(strings.NewReader(stdin), "append", "t", "--input", "text")
		if r.exitCode != cli.ExitFailed || !strings.Contains(r.stderr, "line ") ||
			!strings.Contains(r.stderr, "input must be UTF-8 text") {
			t.Errorf(
				"append --input text (%s) = %+v, want ExitFailed with a line number and 'input must be UTF-8 text'",
				name, r)
		}
	}
}

func TestAppendWarnsButStoresBytesUnchanged(t *testing.T) {
	for _, tt := range []struct{ stdin, warning string }{
		{"a\nb\n", ""},
		{"a\r\nb\r\n", "line 1 ends in CR LF"},
		{"a\nb\r\n", "line 2 ends in CR LF"},
		{"a\rb\r", "CR-only line endings"},
		{"a\nb\rc\nd\re", "line 2 is stored as one record"},
		{"\xef\xbb\xbfa\n", "stdin begins with a byte-order mark, which is stored in the first record"},
		{encodeUTF16("some\ntext\n", "\xff\xfe"), "stdin looks like UTF-16"},
		{encodeUTF16("some\r\ntext\r\n", ""), "stdin looks like UTF-16"},
		{"\x1f\x8b\x08\x00\n\x03", "stdin looks like gzip data"},
		{"\x28\xb5\x2f\xfd\x04\n", "stdin looks like zstd data"},
		{"\x00some\n", ""},
		// Binary data that ends in CR LF must not cause a warning about Windows line endings.
		{"\x00\r\xff\r\n", ""},
		{"\x00\x00\n", ""},
	} {
		c := startCluster(t, 1)
		c.cluster.CreateTopic("t", 1)
		for _, args := range [][]string{{}, {"--input", "bytes"}} {
			r := c.run(strings.NewReader(tt.stdin), append([]string{"append", "t"}, args...)...)
			warnings, _, _ := strings.Cut(r.stderr, "appended ")
			wants := tt.warning != "" && len(args) == 0
			if r.exitCode != cli.ExitOK || !strings.Contains(warnings, tt.warning) && wants ||
				!wants && warnings != "" || strings.Count(warnings, "\n") > 1 {
				t.Errorf("append %v with stdin %q = %+v, want ExitOK and only the warning %q (none with --input bytes)",
					args, tt.stdin, r, tt.warning)
			}
		}

		stored := tt.stdin
		if !strings.HasSuffix(stored, "\n") {
			stored += "\n"
		}
		if got := c.mustRun("", "read", "t"); got != stored+stored {
			t.Errorf("read after appending %q twice printed %q, want %q", tt.stdin, got, stored+stored)
		}
	}
}

func TestAppendTextWarnsAboutCROnlyLineEndings(t *testing.T) {
	c := startCluster(t, 1)
	c.cluster.CreateTopic("t", 1)
	for _, tt := range []struct {
		stdin    string
		exitCode int
	}{
		{"a\rb\r", cli.ExitOK},
		{encodeUTF16("a\rb", "\xff\xfe"), cli.ExitOK},
		{strings.Repeat("a\r", 5<<20), cli.ExitFailed},
	} {
		r := c.run(strings.NewReader(tt.stdin), "append", "t", "--input", "text")
		if r.exitCode != tt.exitCode || strings.Count(r.stderr, "CR-only line endings") != 1 {
			t.Errorf("append --input text with stdin %.20q = %+v, want exit code %d and one CR-only warning",
				tt.stdin, r, tt.exitCode)
		}
	}

	if got := c.mustRun("", "read", "t"); got != "a\rb\na\rb\n" {
		t.Errorf("read printed %q, want %q", got, "a\rb\na\rb\n")
	}
}

func TestAppendKeySeparatorRejectsUTF16(t *testing.T) {
	c := startCluster(t, 1)
	c.cluster.CreateTopic("t", 1)
	stdin := encodeUTF16("k:v\nk:w\n", "\xff\xfe")
	if r := c.run(strings.NewReader(stdin), "append", "t", "--key-separator", ":"); r.exitCode != cli.ExitFailed ||
		!strings.Contains(r.stderr, "line 1: --key-separator cannot split UTF-16") ||
		!strings.Contains(r.stderr, "appended 0 records") {
		t.Errorf("append --key-separator with UTF-16 input = %+v, want ExitFailed with 'cannot split UTF-16' and "+
			"0 records appended", r)
	}

	r := c.run(strings.NewReader(stdin), "append", "t", "--key-separator", ":", "--input", "bytes")
	if r.exitCode != cli.ExitOK {
		t.Errorf("append --key-separator --input bytes with UTF-16 input = %+v, want ExitOK", r)
	}
}

func TestAppendKeySeparatorAcceptsTab(t *testing.T) {
	c := startCluster(t, 1)
	c.cluster.CreateTopic("t", 1)
	for _, separator := range []string{`\t`, "\t", `\x09`} {
		c.mustRun("k\tv\n", "append", "t", "--key-separator", separator)
	}

	if got := c.mustRun("", "read", "t", "--print", "key,value"); got != strings.Repeat("k\tv\n", 3) {
		t.Errorf("read --print key,value printed %q, want 3 records with key k and value v", got)
	}

	r := c.run(strings.NewReader("k,v\n"), "append", "t", "--key-separator", ";")
	if r.exitCode != cli.ExitOK || !strings.Contains(r.stderr, `no input line contains the key separator ";"`) {
		t.Errorf("append with a key separator absent from the input = %+v, want ExitOK and a warning about it", r)
	}
}
