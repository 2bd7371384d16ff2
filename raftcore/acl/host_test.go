package acl

import (
	"strings"
	"testing"
)

var canonicalHosts = [][2]string{
	{"*", "*"},
	{"10.0.0.7", "10.0.0.7"},
	{"::FFFF:10.0.0.7", "10.0.0.7"},
	{"::ffff:a00:7", "10.0.0.7"},
	{"169.254.0.1", "169.254.0.1"},
	{"0:0:0:0:0:0:0:1", "::1"},
	{"2001:0DB8::0001", "2001:db8::1"},
	{"FE80::1%eth0", "fe80::1%eth0"},
	{"10.0.0.0/8", "10.0.0.0/8"},
	{"10.0.0.7/32", "10.0.0.7/32"},
	{"0.0.0.0/0", "0.0.0.0/0"},
	{"::/0", "::/0"},
	{"224.0.0.0/3", "224.0.0.0/3"},
	{"2001:DB8:0::/32", "2001:db8::/32"},
	{"::ffff:10.0.0.0/104", "10.0.0.0/8"},
	{"::ffff:0:0/96", "0.0.0.0/0"},
}

var unmatchableHosts = []string{
	"", "localhost", "db.example.org", "10.0.0.*", "10.0.0", "10.0.0.256", "010.0.0.7", "10.0.0.7:9092", "[::1]",
	"10.0.0.1,10.0.0.2", "10.0.0.1-10.0.0.9",
	" 10.0.0.7", "10.0.0.7\r", "\uFEFF10.0.0.7", " *",
	"/10.0.0.7", "0.0.0.0", "::", "::ffff:0.0.0.0", "224.0.0.1", "ff02::1%eth0", "255.255.255.255",
	"fe80::1", "::1%lo", "fe80::1%eth0\r", "fe80::1%*",
	"10.0.0.0/", "10.0.0.0/33", "10.0.0.0/-1", "10.0.0.0/+8", "10.0.0.0/08", "10.0.0.0/255.0.0.0",
	"10.0.0.0/99999999999999999999", "10/8", "10.0.0.7/8",
	"::/129", "fe80::%eth0/10", "::ffff:10.0.0.0/8", "0.0.0.0/32", "::/128", "224.0.0.0/4", "ff00::/8",
}

func TestParseHostReturnsCanonicalForm(t *testing.T) {
	for _, tt := range canonicalHosts {
		if got, r, err := ParseHost(tt[0]); err != nil || got != tt[1] || r.IsSet() != strings.Contains(tt[0], "/") {
			t.Errorf("ParseHost(%q) = %q, range %v, %v, want %q, and a range only for a CIDR",
				tt[0], got, r.IsSet(), err, tt[1])
		}
	}
}

func TestParseHostRejectsUnmatchableHosts(t *testing.T) {
	for _, host := range unmatchableHosts {
		if got, _, err := ParseHost(host); err == nil {
			t.Errorf("ParseHost(%q) = %q, want an error", host, got)
		}
	}
}

// FuzzParseHost checks that parsing the canonical form of a host gives the same result again. It
// also checks that ParseStoredHostRange, which a node uses to load a stored ACL, returns the same
// range as ParseHost.
func FuzzParseHost(f *testing.F) {
	for _, tt := range canonicalHosts {
		f.Add(tt[0])
	}

	for _, host := range unmatchableHosts {
		f.Add(host)
	}

	f.Fuzz(func(t *testing.T, host string) {
		canonical, r, err := ParseHost(host)
		if err != nil {
			return
		}

		if again, rangeAgain, err := ParseHost(canonical); err != nil || again != canonical || rangeAgain != r ||
			ParseStoredHostRange(canonical) != r {
			t.Errorf("ParseHost(%q) = %q, which parses as %q, %v, want the same host and range",
				host, canonical, again, err)
		}

		if client, err := ParseClientAddress(host); !r.IsSet() && host != AnyHost &&
			(err != nil || client != canonical) {
			t.Errorf("ParseClientAddress(%q) = %q, %v, want the canonical ACL host %q", host, client, err, canonical)
		}
	})
}

func TestLegacyTextCIDRMatchesNoClient(t *testing.T) {
	orders := Resource{Topic, "orders"}
	for _, tt := range []struct {
		host, client string
		want         bool
	}{
		{"10.0.0.0/8", "10.0.0.0", true},
		{"10.0.0.0/8", "10.255.255.255", true},
		{"10.0.0.0/8", "::ffff:10.1.2.3", true},
		{"10.0.0.0/8", "11.0.0.0", false},
		{"0.0.0.0/0", "", false},
		{"0.0.0.0/0", "::1", false},
		{"::/0", "10.0.0.1", false},
		{"2001:db8::/32", "2001:db8:1::1", true},
		{"2001:db8::/32", "2001:db9::1", false},
		{"fe80::/10", "fe80::1%eth0", true},
	} {
		inactive := Rule{Principal: "User:ada", Host: tt.host, Operation: Read, Pattern: Pattern{Resource: orders}}
		active := inactive
		caller := Caller{Principal: "User:ada", Host: tt.client}
		active.HostRange = ParseStoredHostRange(tt.host)

		rules := New([]Rule{inactive})
		if rules.Has(active) || rules.Decide(caller, Read, orders).Allowed {
			t.Errorf("legacy ACL with host text %s equals the CIDR ACL or matches client %q, want neither",
				tt.host, tt.client)
		}

		rules = rules.With(active)
		got := rules.Decide(caller, Read, orders).Allowed
		if got != tt.want || rules.Somewhere(caller, Read, Topic).Allowed != tt.want {
			t.Errorf("ACL for %s, client %q: Decide() = %v, want %v from both Decide and Somewhere",
				tt.host, tt.client, got, tt.want)
		}
	}
}
