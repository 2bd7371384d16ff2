package azure

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestCredentialsFileIsDecoded(t *testing.T) {
	const token = "sv=2022-11-02&sig=YQ%3D%3D"
	utf16 := "\xff\xfe" + strings.Join(strings.Split(token+"\r\n", ""), "\x00") + "\x00"
	for _, content := range []string{"\ufeff" + token, utf16, `"` + token + "\"\n"} {
		path := filepath.Join(t.TempDir(), "sas")
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}

		s := &clientSource{containerURL: "http://127.0.0.1/a/c", transport: http.DefaultTransport}
		if err := s.useFile(path); err != nil || s.secret != token {
			t.Errorf("useFile(%q) = %q, %v, want %q", content, s.secret, err, token)
		}
	}
}
