package admin

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/raftcore/acl"
)

// The index must select the same ACLs as a test of each ACL.
func TestACLIndexSelectsLikeScan(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 1))
	names := []string{"*", "*a", "a", "ab", "abc", "b", "c", "d", "e"}
	principals := []string{"User:*", "User:ada", "User:bob", "Group:ops"}
	pick := func(values []string) string { return values[rnd.IntN(len(values))] }
	pickOrAny := func(values []string) *string {
		return []*string{nil, new(pick(values)), new(pick(values))}[rnd.IntN(3)]
	}

	for range 2000 {
		rules := new(acl.Rules)
		for range rnd.IntN(40) {
			resource := acl.Resource{Kind: acl.Group, Name: pick(names)}
			pattern := acl.Pattern{Resource: resource, Prefixed: rnd.IntN(2) == 0}
			rules = rules.With(acl.Rule{
				Principal: pick(principals), Host: acl.AnyHost, Operation: acl.Read, Pattern: pattern,
			})
		}

		f := aclFilter{
			resourceType: kmsg.ACLResourceTypeAny, resourceName: pickOrAny(names), principal: pickOrAny(principals),
			pattern:   kmsg.ACLResourcePatternTypeAny + kmsg.ACLResourcePatternType(rnd.IntN(4)),
			operation: kmsg.ACLOperationAny, permission: kmsg.ACLPermissionTypeAny,
		}
		want := slices.DeleteFunc(rules.List(), func(r acl.Rule) bool { return !f.matches(r) })
		for _, filters := range []int{1, unindexedFiltersMax + 1} {
			got := newACLIndex(rules, filters).selectMatching(f)
			if len(got) != len(want) || !slices.Equal(acl.New(got).List(), want) {
				t.Fatalf("selectMatching(%+v) among %d filters = %v, want %v", f, filters, got, want)
			}
		}
	}
}

func TestACLIndexSkipsOtherACLs(t *testing.T) {
	var all []acl.Rule
	for i := range 100 {
		own := string(rune('A' + i))
		all = append(all,
			acl.Rule{Principal: "User:shared", Pattern: acl.Pattern{Resource: acl.Resource{Name: own}}},
			acl.Rule{Principal: "User:" + own, Pattern: acl.Pattern{Resource: acl.Resource{Name: "shared"}}})
	}

	index := newACLIndex(acl.New(all), len(all))
	for _, r := range all {
		f := aclFilter{principal: &r.Principal, resourceName: &r.Name, pattern: kmsg.ACLResourcePatternTypeLiteral}
		if got := slices.Collect(index.candidates(f)); !slices.Equal(got, []acl.Rule{r}) {
			t.Fatalf("candidates(filter for %v) = %v, want only that ACL", r, got)
		}
	}
}
