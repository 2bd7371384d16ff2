package tokens

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
)

func TestGroupsOfClaim(t *testing.T) {
	for _, test := range []struct{ claim, claims, want string }{
		{"groups", `{"groups":["a","CN=b,DC=c","x*",""]}`, `["a" "CN=b,DC=c"]`},
		{"groups", `{"groups":["a","admins "]}`, `["a"]`},
		{"groups", `{"groups":"a, b"}`, `["a" "b" "a, b"]`},
		{"groups", `{"groups":"a"}`, `["a"]`},
		{"groups", `{"groups":"CN=Contractors,OU=Groups,DC=corp"}`, `["CN=Contractors,OU=Groups,DC=corp"]`},
		{"", `{"groups":["a"],"hasgroups":true}`, `[]`},
		{"realm_access.roles", `{"realm_access":{"roles":["a"]}}`, `["a"]`},
		{"resource_access.my.app.roles", `{"resource_access":{"my.app":{"roles":["a"]}}}`, `["a"]`},
		{"https://x.org/g", `{"https://x.org/g":["a"],"https://x":{"org/g":["b"]}}`, `["a"]`},
		{"roles", `{"groups":["a"]}`, `lacks the claim "roles"`},
		{"groups", `{"groups":["a",1]}`, "neither a list of strings"},
		{"groups", `{"groups":{}}`, "neither a list of strings"},
		{"groups", `{"_claim_names":{"groups":"src1"}}`, "too many groups"},
		{"groups", `{"hasgroups":true}`, "too many groups"},
		{"groups", `{"groups":"` + strings.Repeat("a,", GroupBytesMax/2) + `"}`, "the limit is"},
	} {
		var claims map[string]any
		if err := json.Unmarshal([]byte(test.claims), &claims); err != nil {
			t.Fatal(err)
		}

		groups, err := groupsOf(claims, test.claim)
		if got := fmt.Sprintf("%q %s %v", groups.Names(), groups.Hint(), err); !strings.Contains(got, test.want) {
			t.Errorf("groupsOf(%.80s, %q) = %s, want %s", test.claims, test.claim, got, test.want)
		}
	}
}
