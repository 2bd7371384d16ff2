package cliutil

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestPasswordFileEncodings(t *testing.T) {
	for name, saved := range map[string]string{
		"as typed":                "s3cret ü",
		"with a line end":         "s3cret ü\n",
		"by an editor of Windows": "\ufeffs3cret ü\r\n",
		"as UTF-16":               "\xff\xfes\x003\x00c\x00r\x00e\x00t\x00 \x00\xfc\x00\r\x00\n\x00",
	} {
		file := filepath.Join(t.TempDir(), "password")
		if err := os.WriteFile(file, []byte(saved), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := ReadPasswordFile(file); err != nil || got != "s3cret ü" {
			t.Errorf("ReadPasswordFile(saved %s) = %q, %v, want %q", name, got, err, "s3cret ü")
		}
	}
}

func TestPasswordFileErrors(t *testing.T) {
	for saved, why := range map[string]string{
		"":                                      "is empty",
		"\r\n":                                  "is empty",
		"a\nb\n":                                "more than one line",
		"\xe4":                                  "not UTF-8",
		strings.Repeat("x", passwordBytesMax+1): "more than 4096 bytes",
	} {
		file := filepath.Join(t.TempDir(), "password")
		if err := os.WriteFile(file, []byte(saved), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := ReadPasswordFile(file); err == nil || !strings.Contains(err.Error(), why) {
			t.Errorf("ReadPasswordFile(contents %.20q) = %q, %v, want an error containing %q", saved, got, err, why)
		}
	}

	if _, err := ReadPasswordFile(filepath.Join(t.TempDir(), "none")); err == nil {
		t.Error("ReadPasswordFile() succeeded on a missing file, want an error")
	}
}
