package grpcapi

import (
	"encoding/base64"
	"strings"
	"testing"
)

// FuzzParseBasicAuth checks that any authorization header that parses encodes back to the same
// token.
func FuzzParseBasicAuth(f *testing.F) {
	for _, s := range []string{"", "Basic", "Basic YWRhOnNlY3JldA==", "basic OjpiOg==", "Bearer x", "Basic !"} {
		f.Add(s)
	}

	f.Fuzz(func(t *testing.T, header string) {
		name, password, err := parseBasicAuth(header)
		if err != nil {
			return
		}

		_, token, _ := strings.Cut(header, " ")
		again := base64.StdEncoding.EncodeToString([]byte(name + ":" + password))
		if strings.Contains(name, ":") || again != strings.NewReplacer("\r", "", "\n", "").Replace(token) {
			t.Errorf("parseBasicAuth(%q) = %q, %q, want a name without a colon and a pair that re-encodes to the token",
				header, name, password)
		}
	})
}
