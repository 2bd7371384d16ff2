package acl

import (
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// naivePatternMatches is the reference implementation of pattern matching.
func naivePatternMatches(p Pattern, resource Resource) bool {
	switch {
	case p.Kind != resource.Kind:
		return false
	case p.Prefixed:
		return strings.HasPrefix(resource.Name, p.Name)
	}
	return p.Name == AnyName || p.Name == resource.Name
}

var (
	testPrincipals    = []string{"User:ada", "User:bob", AnyPrincipal}
	testHosts         = []string{AnyHost, "10.0.0.1", "10.0.0.2"}
	testResourceNames = []string{"o", "orders", "orders.eu", "payments", AnyName}
	testResourceKinds = []Kind{Topic, Group, Cluster}
)

func drawRule(t *rapid.T) Rule {
	name := rapid.SampledFrom(testResourceNames).Draw(t, "name")
	return Rule{
		Principal: rapid.SampledFrom(testPrincipals).Draw(t, "principal"),
		Host:      rapid.SampledFrom(testHosts).Draw(t, "host"),
		Operation: rapid.SampledFrom(operationsByResourceType[Topic]).Draw(t, "operation"),
		Deny:      rapid.IntRange(0, 3).Draw(t, "deny") == 0,
		Pattern: Pattern{
			Resource{rapid.SampledFrom(testResourceKinds).Draw(t, "kind"), name},
			name != AnyName && rapid.Bool().Draw(t, "prefixed"),
		},
	}
}

// decideByLinearScan implements Decide as a linear scan, in any order and without an index.
func decideByLinearScan(rules map[Rule]bool, caller Caller, op Operation, resource Resource) (allowed bool) {
	for r := range rules {
		if r.Principal != caller.Principal && r.Principal != AnyPrincipal ||
			r.Host != AnyHost && r.Host != caller.Host || !naivePatternMatches(r.Pattern, resource) {
			continue
		}
		if r.Deny && (r.Operation == op || r.Operation == All) {
			return false
		}

		includes := r.Operation == op || r.Operation == All
		for _, more := range impliedByOperations[op] {
			includes = includes || r.Operation == more
		}
		allowed = allowed || !r.Deny && includes
	}
	return allowed
}

func TestDecideMatchesLinearScan(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		rules := new(Rules)
		model := map[Rule]bool{}
		for range rapid.IntRange(0, 25).Draw(t, "changes") {
			r := drawRule(t)
			before := rules
			was := rules.List()
			if model[r] {
				rules = rules.Without(r)
				delete(model, r)
			} else {
				rules = rules.With(r)
				model[r] = true
			}

			if got := before.List(); !equalRules(got, was) {
				t.Fatalf("With or Without changed its receiver to %v, want it unchanged: %v", got, was)
			}
		}

		checkRuleListMatchesModel(t, rules, model)
		who := Caller{
			Principal: rapid.SampledFrom(testPrincipals[:2]).Draw(t, "who"),
			Host:      rapid.SampledFrom(testHosts[1:]).Draw(t, "from"),
		}

		for _, kind := range testResourceKinds {
			for _, op := range operationsByResourceType[Topic] {
				checkDecisions(t, rules, model, who, op, kind)
			}
		}
	})
}

func checkRuleListMatchesModel(t *rapid.T, rules *Rules, model map[Rule]bool) {
	all := rules.List()
	if again := New(all); !equalRules(again.List(), all) || again.Len() != len(all) {
		t.Fatalf("New(%v) has ACLs %v and length %d, want the input", all, again.List(), again.Len())
	}
	if len(all) != len(model) || rules.Len() != len(model) {
		t.Fatalf("Len() = %d and List() has %d ACLs, want %d for both", rules.Len(), len(all), len(model))
	}

	for _, r := range all {
		if !model[r] || !rules.Has(r) {
			t.Fatalf("List() contains %v (in the model: %v, Has: %v), want both true", r, model[r], rules.Has(r))
		}
	}
}

func checkDecisions(t *rapid.T, rules *Rules, model map[Rule]bool, caller Caller, op Operation, kind Kind) {
	somewhere := false
	for _, name := range []string{"o", "or", "orders", "orders.eu", "orders.eu.x", "payments", "payments2", "else"} {
		on := Resource{kind, name}
		d := rules.Decide(caller, op, on)
		want := decideByLinearScan(model, caller, op, on)
		if d.Allowed != want || d.Allowed && d.By == nil ||
			d.By != nil && (d.By.Deny == d.Allowed || !model[*d.By] || !naivePatternMatches(d.By.Pattern, on)) {
			t.Fatalf("Decide(%v, %v, %v) = %v by ACL %v, want %v by a matching ACL of %v",
				caller, op, on, d.Allowed, d.By, want, rules.List())
		}

		somewhere = somewhere || want
		if e := rules.Everywhere(caller, op, kind); e.Allowed && !want {
			t.Fatalf("Everywhere(%v, %v) is allowed by ACL %v, want denied because %v is denied", caller, op, e.By, on)
		}
	}

	if s := rules.Somewhere(caller, op, kind); somewhere && !s.Allowed {
		t.Fatalf("Somewhere(%v, %v) is denied, want allowed because one resource is; ACLs: %v",
			caller, op, rules.List())
	}
}

func equalRules(a, b []Rule) bool {
	if len(a) != len(b) {
		return false
	}

	for i := range a {
		if a[i] != b[i] {
			return false
		}
	}
	return true
}

func TestRuleStringUsesCommandSyntax(t *testing.T) {
	for want, r := range map[string]Rule{
		"allow User:billing read topic:orders.*": {
			Principal: "User:billing",
			Host:      AnyHost,
			Operation: Read,
			Pattern:   Pattern{Resource{Topic, "orders."}, true},
		},
		"deny User:* alter-configs cluster from 10.0.0.1": {
			Principal: AnyPrincipal,
			Host:      "10.0.0.1",
			Operation: AlterConfigs,
			Pattern:   Pattern{Resource: ClusterResource},
			Deny:      true,
		},
		"allow User:ada all group:*": {
			Principal: "User:ada",
			Host:      AnyHost,
			Operation: All,
			Pattern:   Pattern{Resource: Resource{Group, AnyName}},
		},
		"allow User:ada describe-configs topic:orders": {
			Principal: "User:ada",
			Host:      AnyHost,
			Operation: DescribeConfigs,
			Pattern:   Pattern{Resource: Resource{Topic, "orders"}},
		},
		"allow User:ada idempotent-write cluster from ::1": {
			Principal: "User:ada",
			Host:      "::1",
			Operation: IdempotentWrite,
			Pattern:   Pattern{Resource: ClusterResource},
		},
	} {
		if got := r.String(); got != want {
			t.Errorf("Rule.String() = %q, want %q", got, want)
		}
	}
}

func TestParseOperationAcceptsKafkaNames(t *testing.T) {
	for _, name := range []string{"describe-configs", "DescribeConfigs", "DESCRIBE_CONFIGS"} {
		if op, ok := ParseOperation(name); !ok || op != DescribeConfigs {
			t.Errorf("ParseOperation(%q) = %v, %v, want DescribeConfigs", name, op, ok)
		}
	}

	if op, ok := ParseOperation("fly"); ok {
		t.Errorf("ParseOperation(fly) = %v, true, want false", op)
	}
	if kind, ok := ParseResourceType("TOPIC"); !ok || kind != Topic {
		t.Errorf("ParseResourceType(TOPIC) = %v, %v, want Topic", kind, ok)
	}
}

// newLargeRuleSet returns the ACLs of a large deployment: 1,000 users with 10 each.
func newLargeRuleSet() *Rules {
	r := new(Rules)
	for user := range 1000 {
		for i := range 10 {
			name := strings.Repeat(string(rune('a'+i)), 1+user%20) + "."
			r = r.With(Rule{
				Principal: "User:" + strings.Repeat("u", user%50) + string(rune('0'+user/50)),
				Host:      AnyHost,
				Operation: Read,
				Pattern:   Pattern{Resource{Topic, name + strings.Repeat("x", user/50)}, true},
			})
		}
	}
	return r
}

func BenchmarkDecide(b *testing.B) {
	r := newLargeRuleSet()
	who := Caller{Principal: "User:uuuu0", Host: "10.0.0.1"}
	b.ReportAllocs()
	for b.Loop() {
		r.Decide(who, Read, Resource{Topic, "ccccc.orders.of.the.north"})
	}
}

func TestSubjectHasOwnACLsAndThoseOfItsTopic(t *testing.T) {
	long := strings.Repeat("a", NameBytesMax) + "/long.proto"
	rule := func(kind Kind, name string, deny bool) Rule {
		return Rule{Principal: "User:a", Host: AnyHost, Operation: Write, Pattern: Pattern{Resource{kind, name}, false},
			Deny: deny}
	}
	rules := New([]Rule{
		rule(Subject, "acme/money.proto", false), rule(Subject, "own-value", false),
		rule(Subject, ExactSubjectName(long), false), rule(Subject, ExactSubjectName("*"), false),
		rule(Topic, "orders", false), rule(Subject, "orders-key", true),
		rule(Subject, "secret-value", false), rule(Topic, "secret", true),
	})

	for resource, want := range map[Resource]bool{
		{Subject, "acme/money.proto"}: true, {Subject, "acme/other.proto"}: false,
		{Subject, "own-value"}: true, {Subject, "own-key"}: false, {Topic, "own"}: false,
		{Subject, long}: true, {Subject, long + "x"}: false, {Subject, "*"}: true,
		{Subject, "orders-value"}: true, {Subject, "orders-key"}: false, {Subject, "secret-value"}: false,
	} {
		if got := rules.Decide(Caller{Principal: "User:a"}, Write, resource).Allowed; got != want {
			t.Errorf("Decide(write %.40v) = %v, want %v", resource, got, want)
		}
	}
}
