package mirror

import (
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/mirror"
)

func TestPrintACLsQuotesUsers(t *testing.T) {
	var out strings.Builder
	printACLs(&out, &mirror.ACLResult{MissingUsers: []string{"a; b", "--generate"}}, false)

	for _, want := range []string{"has no authorizer", "create 'a; b'\n", "create -- --generate\n"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("output = %q, want it to contain %q", &out, want)
		}
	}
}
