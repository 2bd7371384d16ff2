package acl

import "testing"

func TestDistinguishedNameSpellings(t *testing.T) {
	seen := map[DistinguishedName]string{}
	for _, spellings := range [][]string{
		{"CN=eve", "cn = eve", `CN="eve"`, "2.5.4.3=#0c03657665", `CN=\65ve`},
		{"CN=Eve"},
		{`CN=eve\ `, `CN="eve "`},
		{"CN=eve,O=Shop", "CN=eve, o=Shop"},
		{"O=Shop,CN=eve"},
		{"CN=eve+O=Shop", "O=Shop + CN=eve"},
		{`CN=eve\,O=Shop`, `CN="eve,O=Shop"`, `CN=eve\2cO\=Shop`},
		{`CN=Zoë`, `CN=Zo\C3\AB`},
		{"organizationIdentifier=a,description=b,businessCategory=c", "2.5.4.97=a,2.5.4.13=b,2.5.4.15=c"},
		{"dnQualifier=a,initials=b,name=c,pseudonym=d", "2.5.4.46=a,2.5.4.43=b,2.5.4.41=c,2.5.4.65=d"},
		{"unstructuredName=a,jurisdictionC=b", "1.2.840.113549.1.9.2=a,1.3.6.1.4.1.311.60.2.1.3=b"},
		{"jurisdictionST=a,jurisdictionL=b", "1.3.6.1.4.1.311.60.2.1.2=a,1.3.6.1.4.1.311.60.2.1.1=b"},
		{"EMAILADDRESS=a@b,DC=x", "1.2.840.113549.1.9.1=#1603614062,0.9.2342.19200300.100.1.25=#130178"},
	} {
		for _, text := range spellings {
			name, ok := ParseDistinguishedName(text)
			if seen[name] == "" && text == spellings[0] {
				seen[name] = text
			}
			if !ok || seen[name] != spellings[0] {
				t.Errorf("ParseDistinguishedName(%q) = %v, %t, want the name of only %q", text, name, ok, spellings[0])
			}
			if again, _ := ParseDistinguishedName(name.Readable()); again != name {
				t.Errorf("Readable(%q) = %s, which is another name", text, name.Readable())
			}
		}
	}

	for _, text := range []string{"", "eve", "CN=eve,", "CN=eve,Shop", "TEAM=eve", "/CN=eve", `CN=a\`, "dGVzdA=="} {
		if name, ok := ParseDistinguishedName(text); ok {
			t.Errorf("ParseDistinguishedName(%q) = %v, want none", text, name)
		}
	}
}

func FuzzDistinguishedName(f *testing.F) {
	f.Add(`CN="a,b"+O=#0c0178, OU=\2c\"`)
	f.Fuzz(func(t *testing.T, text string) {
		name, ok := ParseDistinguishedName(text)
		if again, _ := ParseDistinguishedName(name.String()); ok && (again != name ||
			again.CommonName() != name.CommonName()) {
			t.Errorf("ParseDistinguishedName(%q) = %v, but its own text gives %v", text, name, again)
		}
	})
}

func readRule(principal, topic string, isDeny bool) Rule {
	return Rule{
		Principal: principal, Host: AnyHost, Operation: Read, Deny: isDeny, Pattern: Pattern{Resource: Resource{Topic,
			topic}},
	}
}

func TestDenyOfAnyPrincipalWins(t *testing.T) {
	certificate, _ := ParseDistinguishedName("CN=eve,O=Shop")
	caller := Caller{Principal: "User:eve", Certificate: certificate, Groups: &Groups{"Group:a", "Group:b"}}
	principals := []string{"User:eve", "User:cn=eve, o=Shop", "Group:a", "Group:b", AnyPrincipal}
	orders := Resource{Topic, "orders"}

	for _, allowed := range principals {
		rules := New([]Rule{readRule(allowed, AnyName, false), readRule("User:CN=eve", "orders", true)})
		for _, denied := range principals {
			deny := readRule(denied, "orders", true)
			with := rules.With(deny)
			if d := with.Decide(caller, Read, orders); d.Allowed || *d.By != deny ||
				with.Everywhere(caller, Read, Topic).Allowed {
				t.Errorf("allow for %s and deny for %s = %+v, want that deny", allowed, denied, d)
			}
			if !with.Without(deny).Decide(caller, Read, orders).Allowed || !rules.Decide(caller, Read, orders).Allowed {
				t.Errorf("allow for %s without the deny for %s is denied", allowed, denied)
			}
		}
	}
}

// A user who may read both topics by name can still be kept from one of them as a group's member.
func TestMayOnlyReadCountsDenyOfGroup(t *testing.T) {
	for _, principals := range [][2]string{{"User:a", "Group:g"}, {"Group:g", "User:a"}, {"User:a", "User:CN=a"}} {
		rules := New([]Rule{readRule(principals[0], AnyName, false)})
		letters, source := Resource{Topic, "letters"}, Resource{Topic, "source"}
		if rules.MayOnlyRead(letters, source, nil) ||
			!rules.With(readRule(principals[1], "source", true)).MayOnlyRead(letters, source, nil) {
			t.Errorf("MayOnlyRead() with an allow and a deny for %q, want true only with the deny", principals)
		}
	}
}
