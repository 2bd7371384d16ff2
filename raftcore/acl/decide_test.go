package acl

import "testing"

func TestMayOnlyRead(t *testing.T) {
	source, letters := Resource{Topic, "orders"}, Resource{Topic, "dead"}
	rule := func(principal, topic, host string, deny bool) Rule {
		pattern := Pattern{Resource: Resource{Topic, topic}}
		return Rule{Principal: principal, Host: host, Operation: Read, Pattern: pattern, Deny: deny}
	}
	allow := func(principal, topic string) Rule { return rule(principal, topic, AnyHost, false) }

	for _, test := range []struct {
		rules []Rule
		want  bool
	}{
		{nil, false},
		{[]Rule{allow("User:ada", "dead")}, true},
		{[]Rule{allow("User:root", "dead")}, false},
		{[]Rule{allow("User:ada", "dead"), allow("User:ada", "orders")}, false},
		{[]Rule{allow("User:ada", "dead"), allow(AnyPrincipal, "orders")}, false},
		{[]Rule{allow(AnyPrincipal, "dead"), allow("User:ada", "orders")}, true},
		{[]Rule{allow("User:ada", "dead"), rule("User:ada", "orders", "10.0.0.1", false)}, true},
		{[]Rule{allow(AnyPrincipal, AnyName)}, false},
		{[]Rule{allow(AnyPrincipal, AnyName), rule("User:ada", "orders", AnyHost, true)}, true},
	} {
		if got := New(test.rules).MayOnlyRead(letters, source, []string{"User:root"}); got != test.want {
			t.Errorf("MayOnlyRead() with %v = %t, want %t", test.rules, got, test.want)
		}
	}
}
