package protobuf

import (
	"strings"
	"testing"
)

func TestSimplifyTextKeepsTokens(t *testing.T) {
	long := strings.Repeat("a", lineBytesMax+1)
	for text, want := range map[string]string{
		"a/*\n*/b//\nc": "a  \n  b  \nc",
		`"\"//" '/*'`:   `"\"//" '/*'`,
		long + `";";b;`: long + "\";\";\nb;",
	} {
		got, err := simplifyText(text)
		if err != nil || got != want {
			t.Errorf("simplifyText(%q) = %q, %v, want %q", text, got, err, want)
		}
	}
}
