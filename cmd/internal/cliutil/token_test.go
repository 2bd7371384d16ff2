package cliutil

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestTokenFileIsReadForEachRequest(t *testing.T) {
	l := LoginFlags{TokenFile: filepath.Join(t.TempDir(), "token")}
	for _, test := range []struct{ text, want string }{
		{"a.b.c\n", "a.b.c"},
		{"\ufeffBearer d.e-f.g_\r\n\r\n", "d.e-f.g_"},
		{"\xff\xfeh\x00\r\x00\n\x00", "h"},
		{`"i.j.k"`, "i.j.k"},
		{`{"access_token":"hunter2"}`, ""},
		{"", ""},
		{strings.Repeat("x", tokenBytesMax+1), ""},
	} {
		if err := os.WriteFile(l.TokenFile, []byte(test.text), 0o600); err != nil {
			t.Fatal(err)
		}

		source, err := l.TokenSource()
		if err != nil {
			t.Fatal(err)
		}

		got, err := source(t.Context())
		if got != test.want || (err != nil) != (got == "") || err != nil && strings.Contains(err.Error(), "hunter2") {
			t.Errorf("token in %.40q = %q, %v, want %q", test.text, got, err, test.want)
		}
	}
}
