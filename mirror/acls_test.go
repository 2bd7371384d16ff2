package mirror

import (
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/client"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func (c *testCluster) addACLs(rules ...*multiraftv1.AccessRule) {
	_, err := c.ChangeRules(c.t.Context(), rules, nil)
	testkit.Must(c.t, err)
}

func (c *testCluster) copyACLs(old *testCluster, isDryRun bool, want []*multiraftv1.AccessRule) *ACLResult {
	c.t.Helper()
	result, err := CopyACLs(c.t.Context(), c.withSource(old), isDryRun)
	testkit.Must(c.t, err)

	got, err := c.ListRules(c.t.Context(), "")
	if err != nil || !slices.EqualFunc(got, want, func(a, b *multiraftv1.AccessRule) bool {
		return proto.Equal(a, b)
	}) {
		c.t.Fatalf("ACLs = %v, %v, want %v", got, err, want)
	}
	return result
}

func TestCopyACLsIsRepeatable(t *testing.T) {
	withTwoClusters(t, 1, func(t *testing.T, old, here *testCluster) {
		fromHost := client.Allow("shop", "describe", "cluster")
		fromHost.Host = "10.0.0.1"
		old.addACLs(fromHost, client.Allow("*", "read", "topic:o*"), client.Deny("shop", "read", "topic:orders"))
		want, err := old.ListRules(t.Context(), "")
		testkit.Must(t, err)

		fromHost.Host = "10.0.0.0/8"
		old.addACLs(fromHost)
		plan := here.copyACLs(old, true, nil)
		wantFinding(t, plan.Notes, "10.0.0.0/8")
		if !plan.rules[0].Deny || !slices.Equal(plan.MissingUsers, []string{"shop"}) {
			t.Fatalf("plan = %+v, want the DENY first, and the user shop", plan)
		}

		for _, added := range []int{3, 0} {
			if got := here.copyACLs(old, false, want).Added; got != added {
				t.Fatalf("added %d ACLs, want %d", got, added)
			}
		}
	})
}

func TestCopyACLsNeedsEveryDeny(t *testing.T) {
	withTwoClusters(t, 1, func(t *testing.T, old, here *testCluster) {
		old.addACLs(client.Allow("*", "read", "topic:*"), client.Deny("OU=guests,TEAM=a", "read", "topic:orders"))
		wantFinding(t, here.copyACLs(old, false, nil).Problems, "distinguished name")
	})
}

func TestCopyACLsReportsOmittedAllow(t *testing.T) {
	withTwoClusters(t, 1, func(t *testing.T, old, here *testCluster) {
		old.addACLs(client.Allow("billing", "read", "topic:orders"))
		want, err := old.ListRules(t.Context(), "")
		testkit.Must(t, err)

		old.addACLs(client.Allow("OU=shop,TEAM=a", "read", "topic:*"))
		result := here.copyACLs(old, false, want)
		wantFinding(t, result.Problems, "omitted")
		if result.IsRefused || result.Omitted != 1 {
			t.Fatalf("CopyACLs() = %+v, want one omitted ACL", result)
		}
	})
}

func TestCopyACLsKeepsGroupsAndCertificates(t *testing.T) {
	withTwoClusters(t, 1, func(t *testing.T, old, here *testCluster) {
		for _, principal := range []string{
			"Group:payments", "Group:CN=staff,DC=shop", "User:CN=billing", `User:CN=Shop\, Inc.,O=a`, "User:OU=guests",
			"User:CN=long" + strings.Repeat(",OU=department", 30),
		} {
			allow, deny := client.Allow("", "read", "topic:*"), client.Deny("", "read", "topic:orders")
			allow.Principal, deny.Principal = principal, principal
			old.addACLs(allow, deny)
		}
		want, err := old.ListRules(t.Context(), "")
		testkit.Must(t, err)

		result := here.copyACLs(old, false, want)
		if len(result.Problems)+len(result.MissingUsers) > 0 {
			t.Errorf("CopyACLs() = %+v, want no problem, and no user that needs a password", result)
		}

		checked, err := Check(t.Context(), here.withSource(old), CheckConfig{})
		testkit.Must(t, err)
		wantFinding(t, result.Notes, `"Group:payments"] are not copied`)
		wantFinding(t, checked.Notes, `"Group:payments"] are not copied`)
	})
}

func TestConvertACLsBeforeVersion11(t *testing.T) {
	result := convertACLs([]kmsg.DescribeACLsResponseResource{
		topicACL("orders", "User:CN=billing", kmsg.ACLPermissionTypeAllow),
		topicACL("orders", "Group:staff", kmsg.ACLPermissionTypeAllow),
		topicACL("orders", "Group:CN=guests", kmsg.ACLPermissionTypeDeny),
	}, nil, raftcore.Version10)

	wantFinding(t, result.Notes, "becomes User:billing")
	wantFinding(t, result.Notes, "omitted: cluster version 10 does not support")
	wantFinding(t, result.Problems, "cannot be represented: cluster version 10 does not support")
	if len(result.rules) != 1 || len(result.users) > 0 {
		t.Errorf("convertACLs() = %+v, want one ACL, and no user that needs a password", result)
	}
}

func TestConvertACLsMapsCommonNames(t *testing.T) {
	const allow, deny = kmsg.ACLPermissionTypeAllow, kmsg.ACLPermissionTypeDeny
	for _, tc := range []struct {
		permission kmsg.ACLPermissionType
		names      []string
		want       string // the resulting principals
	}{
		{allow, []string{"CN=billing"}, "User:billing"},
		{allow, []string{`CN=Shop\, Inc.`}, "User:Shop, Inc."},
		{allow, []string{"CN=billing,O=shop"}, ""},
		{allow, []string{"CN=billing", "CN=billing,O=shop"}, ""},
		{allow, []string{"CN=billing", "billing"}, "User:billing"},
		{allow, []string{"CN=scram"}, ""},
		{allow, []string{"CN=*", "CN=ANONYMOUS", "CN=", "cn=billing", "CN=billing,", "O=shop"}, ""},
		{deny, []string{"CN=guest,O=a", "1.2.840.113549.1.9.1=#1601,OU=b+CN=guest"}, "User:guest"},
		{deny, []string{"CN=scram"}, "User:scram"},
		{deny, []string{"CN=a,CN=b", `CN=\C3\A9`, "CN=#0c0161", `CN="a"`, "CN=*", `O=a\,CN=b`}, ""},
	} {
		resource := kmsg.DescribeACLsResponseResource{
			ResourceType:        kmsg.ACLResourceTypeTopic,
			ResourceName:        "orders",
			ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
		}
		for _, name := range tc.names {
			resource.ACLs = append(resource.ACLs, kmsg.DescribeACLsResponseResourceACL{
				Principal: "User:" + name, Host: "*", Operation: kmsg.ACLOperationRead, PermissionType: tc.permission,
			})
		}

		result := convertACLs([]kmsg.DescribeACLsResponseResource{resource}, []string{"scram"}, raftcore.Version10)
		var got []string
		for _, r := range result.rules {
			got = append(got, r.Principal)
		}

		if strings.Join(got, " ") != tc.want {
			t.Errorf("convertACLs(%v %q) = %q, want %q", tc.permission, tc.names, got, tc.want)
		}
		if lost := len(tc.names) - len(got); tc.permission == allow && result.Omitted != lost ||
			tc.permission == deny && tc.want == "" && len(result.Problems) != lost {
			t.Errorf("convertACLs(%v %q) = %+v, want a finding for each lost ACL", tc.permission, tc.names, result)
		}
	}
}

// FuzzCommonName checks that a name survives the escaping of RFC 2253, whatever follows it.
func FuzzCommonName(f *testing.F) {
	f.Add(`a,CN=b\`, "O=shop")
	f.Fuzz(func(t *testing.T, name, rest string) {
		escaped := strings.NewReplacer(`\`, `\\`, `,`, `\,`, `+`, `\+`, `"`, `\"`, `#`, `\#`).Replace(name)
		got, isWholeName, ok := commonNameOf("User:CN=" + escaped + "," + rest)
		if ok && (got != name || isWholeName) {
			t.Fatalf("commonNameOf(%q, %q) = %q, %t, want the same name as a part", escaped, rest, got, isWholeName)
		}
	})
}
