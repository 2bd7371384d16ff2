package access

import (
	"context"
	"errors"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/proto/scram"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// testMetadata wraps a metadata state machine that tests change directly.
type testMetadata struct {
	t       *testing.T
	machine *metadata.StateMachine
	version raftcore.Version // of the entries
}

func newTestMetadata(t *testing.T) *testMetadata {
	t.Helper()
	v, err := store.NewMem().View()
	if err != nil {
		t.Fatal(err)
	}
	defer v.Close() //nolint:errcheck // of a store in memory

	m, err := metadata.Open(v, []byte("m"))
	if err != nil {
		t.Fatal(err)
	}
	return &testMetadata{t, m, raftcore.Version11}
}

func (c *testMetadata) applyAccessChange(change *metav1.ChangeAccess) {
	c.t.Helper()
	c.applyCommand(&metav1.Command{Command: &metav1.Command_ChangeAccess{ChangeAccess: change}})
}

func (c *testMetadata) applyCommand(command *metav1.Command) {
	c.t.Helper()
	b, err := proto.Marshal(command)
	if err != nil {
		c.t.Fatal(err)
	}

	o := c.machine.Apply(raftcore.Position{}, &raftcore.Entry{Version: c.version, Payloads: [][]byte{b}},
		new(store.Batch))
	if o[0].Verdict != raftcore.Accepted {
		c.t.Fatalf("Apply(metadata command) = %v: %v, want Accepted", o[0].Verdict, o[0].Value)
	}
}

func userWithPassword(t *testing.T, name, password string) *metav1.User {
	t.Helper()
	k, err := scram.SHA512.Keys(password, []byte("salt"), scram.Iterations)
	if err != nil {
		t.Fatal(err)
	}

	return &metav1.User{
		Name: name,
		Credentials: []*metav1.Credential{{
			Mechanism:  string(scram.SHA512),
			Salt:       k.Salt,
			Iterations: uint32(k.Iterations),
			StoredKey:  k.Stored,
			ServerKey:  k.Server,
		}},
	}
}

func newAllowACL(user string, op acl.Operation, resource acl.Resource) *metav1.Rule {
	return metadata.RuleToProto(acl.Rule{
		Principal: "User:" + user,
		Host:      acl.AnyHost,
		Operation: op,
		Pattern:   acl.Pattern{Resource: resource},
	})
}

var ordersTopic = acl.Resource{Kind: acl.Topic, Name: "orders"}

func TestAuthorizerAllowsAllWhenDisabled(t *testing.T) {
	c := newTestMetadata(t)
	var none *Authorizer
	for _, g := range []*Authorizer{none, NewAuthorizer(Config{}), NewAuthorizer(Config{Meta: c.machine.State})} {
		if err := g.May(ContextWithCaller(t.Context(), Caller{}), acl.Write, ordersTopic); err != nil {
			t.Errorf("May(write) with authorization disabled = %v, want nil", err)
		}
	}
}

func TestAuthorizerDenialNamesMissingACL(t *testing.T) {
	c := newTestMetadata(t)
	c.applyAccessChange(&metav1.ChangeAccess{
		Authorization: new(true),
		Rules:         []*metav1.Rule{newAllowACL("billing", acl.Read, ordersTopic)},
	})
	var noted []string

	informed := true
	g := NewAuthorizer(Config{Meta: c.machine.State, Admins: []string{"User:root"},
		Informed: func() bool { return informed },
		Noted:    func(e Event) { noted = append(noted, e.Who.User+" "+e.Act+" "+string(e.Decision)) }})
	as := func(user string) context.Context {
		return ContextWithCaller(t.Context(), Caller{User: user, Host: "10.0.0.1"})
	}

	for _, user := range []string{"billing", "root"} {
		if err := g.May(as(user), acl.Read, ordersTopic); err != nil {
			t.Errorf("May(read) as user %s = %v, want nil", user, err)
		}
	}

	err := g.May(as("billing"), acl.Write, ordersTopic)
	if err == nil || !strings.Contains(err.Error(), "mrctl acl allow User:billing write topic:orders") {
		t.Errorf("May(write) without an ACL = %v, want a denial that suggests the mrctl acl allow command", err)
	}
	if err := g.May(as("a 'b; c"), acl.Write, ordersTopic); err == nil ||
		!strings.Contains(err.Error(), `mrctl acl allow 'User:a '\''b; c' write topic:orders`) {
		t.Errorf("May(write) as a user with shell metacharacters = %v, want a denial with the name shell-quoted", err)
	}
	if !g.Sees(as("billing"), ordersTopic) || g.Sees(as("else"), ordersTopic) || !g.Sees(t.Context(), ordersTopic) {
		t.Error("Sees(topic) is wrong for a caller, want true for a user with an ACL and the local node, " +
			"false for another user")
	}

	informed = false
	var denied *DeniedError
	if err := g.May(as("billing"), acl.Read, ordersTopic); !errors.As(err, &denied) || !denied.ACLsMayBeStale {
		t.Errorf("May(read) with unconfirmed ACLs = %v, want a DeniedError with ACLsMayBeStale", err)
	}
	if err := errors.Join(g.May(as("root"), acl.Read, ordersTopic),
		g.May(as("root"), acl.Delete, ordersTopic)); err != nil {
		t.Errorf("May() as a super user with unconfirmed ACLs = %v, want nil", err)
	}

	want := "billing write topic:orders refused, a 'b; c write topic:orders refused, billing read topic:orders " +
		"refused, root delete topic:orders allowed"
	if strings.Join(noted, ", ") != want {
		t.Errorf("audit events = %q, want %q", noted, want)
	}
}

func TestForcedAuthorizationDeniesByDefault(t *testing.T) {
	c := newTestMetadata(t)
	g := NewAuthorizer(Config{Meta: c.machine.State, Insists: true})
	if err := g.May(ContextWithCaller(t.Context(), Caller{}), acl.Read, ordersTopic); err == nil {
		t.Error("anonymous May(read) with forced authorization = nil, want a denial")
	}

	for name, ctx := range map[string]context.Context{
		"the node itself": t.Context(),
		"another node":    ContextWithCaller(t.Context(), Caller{Node: 2}),
	} {
		if err := g.May(ctx, acl.Read, ordersTopic); err != nil {
			t.Errorf("May(read) as %s = %v, want nil", name, err)
		}
	}
}

func TestAuthorizerDeniesUntilMetadataIsCurrent(t *testing.T) {
	c := newTestMetadata(t)
	caughtUp := false
	g := NewAuthorizer(Config{
		Meta:     c.machine.State,
		Informed: func() bool { return caughtUp },
		CaughtUp: func() bool { return caughtUp },
	})

	read := func() error { return g.May(ContextWithCaller(t.Context(), Caller{User: "ada"}), acl.Read, ordersTopic) }
	var denied *DeniedError
	if err := read(); !errors.As(err, &denied) || !denied.ACLsMayBeStale {
		t.Errorf("May(read) with empty metadata = %v, want a DeniedError with ACLsMayBeStale", err)
	}

	c.applyCommand(&metav1.Command{Command: &metav1.Command_RegisterNode{RegisterNode: &metav1.RegisterNode{
		Node: &metav1.Node{NodeId: 1, StoreId: "s", StartNumber: 1, ClientAddr: "a", PeerAddr: "b"}}}})
	if err := read(); err != nil {
		t.Errorf("May(read) in a cluster without users = %v, want nil", err)
	}

	c.applyAccessChange(&metav1.ChangeAccess{Users: []*metav1.User{userWithPassword(t, "ada", "one")}})
	if err := read(); !errors.As(err, &denied) || !denied.ACLsMayBeStale {
		t.Errorf("May(read) with users and stale metadata = %v, want a DeniedError with ACLsMayBeStale", err)
	}

	caughtUp = true
	if err := read(); err != nil {
		t.Errorf("May(read) with current metadata and authorization disabled = %v, want nil", err)
	}
}

// A cluster whose clients use certificates or tokens can enable authorization without a stored user.
func TestStartingNodeEnforcesWithoutUsers(t *testing.T) {
	for name, prepare := range map[string]func(*testMetadata, *Authorizer){
		"admins": func(_ *testMetadata, g *Authorizer) { g.SetAdmins([]string{"User:root"}) },
		"ACLs": func(c *testMetadata, _ *Authorizer) {
			rule := acl.Rule{
				Principal: "User:root", Host: acl.AnyHost, Operation: acl.Alter,
				Pattern: acl.Pattern{Kind: acl.Cluster, Name: acl.ClusterResource.Name},
			}
			c.applyAccessChange(&metav1.ChangeAccess{Rules: []*metav1.Rule{metadata.RuleToProto(rule)}})
		},
	} {
		c := newTestMetadata(t)
		c.applyCommand(&metav1.Command{Command: &metav1.Command_RegisterNode{RegisterNode: &metav1.RegisterNode{
			Node: &metav1.Node{NodeId: 1, StoreId: "s", StartNumber: 1, ClientAddr: "a", PeerAddr: "b"}}}})
		caughtUp := false
		g := NewAuthorizer(Config{Meta: c.machine.State, CaughtUp: func() bool { return caughtUp }})
		prepare(c, g)
		if !g.On() {
			t.Errorf("On() with %s and stale metadata = false, want true", name)
		}

		caughtUp = true
		if g.On() {
			t.Errorf("On() with %s, current metadata and authorization disabled = true, want false", name)
		}
	}
}

func TestPasswordCachedUntilUserChanges(t *testing.T) {
	c := newTestMetadata(t)
	c.applyAccessChange(&metav1.ChangeAccess{Users: []*metav1.User{userWithPassword(t, "ada", "one")}})
	p := NewPasswords(c.machine.State)
	try := func(name, password string, right bool) {
		t.Helper()
		for range 2 { // the first check hashes the password, the second hits the cache
			_, err := p.Check(name, password)
			if (err == nil) != right || err != nil && !errors.Is(err, ErrInvalidCredentials) {
				t.Errorf("Check(%q, %q) = %v, want success = %v (otherwise ErrInvalidCredentials)",
					name, password, err, right)
			}
		}
	}

	try("ada", "one", true)
	try("ada", "two", false)
	try("eve", "one", false)
	try("eve", "", false)
	c.applyAccessChange(&metav1.ChangeAccess{
		Users: []*metav1.User{userWithPassword(t, "ada", "two"), userWithPassword(t, "eve", "one")},
	})
	try("ada", "one", false)
	try("ada", "two", true)
	try("eve", "one", true)
	c.applyAccessChange(&metav1.ChangeAccess{Gone: []string{"ada"}})
	try("ada", "two", false)
}

func TestUnknownUserGetsFakeSCRAMKeys(t *testing.T) {
	p := NewPasswords(newTestMetadata(t).machine.State)
	_, one := p.Keys("eve", scram.SHA512)
	_, two := p.Keys("eve", scram.SHA512)
	if string(one.Salt) != string(two.Salt) || len(one.Salt) != scram.SaltBytes || one.Iterations != scram.Iterations ||
		len(one.Stored) != 64 {
		t.Errorf(
			"Keys(unknown user) = %+v, then %+v, want the same %d-byte salt, "+
				"%d iterations and a 64-byte stored key", one, two, scram.SaltBytes, scram.Iterations)
	}
}

func TestPasswordChangeInvalidatesLogin(t *testing.T) {
	c := newTestMetadata(t)
	c.applyAccessChange(&metav1.ChangeAccess{
		Authorization: new(true),
		Users:         []*metav1.User{userWithPassword(t, "ada", "one")},
		Rules:         []*metav1.Rule{newAllowACL("ada", acl.Read, ordersTopic)},
	})

	p := NewPasswords(c.machine.State)
	g := NewAuthorizer(Config{Meta: c.machine.State, Admins: []string{"User:ada"}})
	login, err := p.Check("ada", "one")
	if err != nil {
		t.Fatal(err)
	}

	ctx := ContextWithCaller(t.Context(), Caller{User: "ada", Login: login})
	quota := proto.CloneOf(login)
	quota.Quota = &metav1.Quota{ReadBytes: 1}
	c.applyAccessChange(&metav1.ChangeAccess{Users: []*metav1.User{quota}})
	if err := g.May(ctx, acl.Read, ordersTopic); err != nil {
		t.Errorf("May(read) after a quota change = %v, want nil", err)
	}

	for _, change := range []*metav1.ChangeAccess{
		{Users: []*metav1.User{userWithPassword(t, "ada", "two")}},
		{Gone: []string{"ada"}},
	} {
		c.applyAccessChange(change)
		var denied *DeniedError
		if err := g.May(ctx, acl.Read, ordersTopic); !errors.As(err, &denied) || !denied.LoginInvalidated {
			t.Errorf(
				"May(read) after a password change or user deletion = %v, want a DeniedError with LoginInvalidated",
				err)
		}
	}
}

func TestCheckCurrentReportsStaleACLs(t *testing.T) {
	informed := true
	g := NewAuthorizer(Config{
		Meta:     newTestMetadata(t).machine.State,
		Insists:  true,
		Informed: func() bool { return informed },
	})

	ctx := ContextWithCaller(t.Context(), Caller{User: "ada"})
	group := acl.Resource{Kind: acl.Group, Name: "g"}
	if err := g.CheckCurrent(ctx, group); err != nil {
		t.Errorf("CheckCurrent() with current ACLs that allow nothing = %v, want nil", err)
	}

	informed = false
	if err := g.CheckCurrent(ctx, group); err == nil || IsDeniedByACL(err) {
		t.Errorf("CheckCurrent() with stale ACLs = %v, want an error other than an ACL denial", err)
	}
}

// A denial suggests an mrctl command that grants access. A client must not be able to choose a
// resource name, such as "b*", that makes this command grant access to other resources.
func TestDenialSuggestsNoWildcardGrant(t *testing.T) {
	t.Parallel()
	// order does not matter
	for name, want := range map[string]string{
		"b*": "no ACL allows it",
		"*":  "'group:*' (this applies to every group)",
	} {
		d := &DeniedError{
			Principal: "User:eve",
			Operation: acl.Read,
			Resource:  acl.Resource{Kind: acl.Group, Name: name},
		}
		if !strings.HasSuffix(d.Error(), want) {
			t.Errorf("denial for consumer group %q = %q, want suffix %q", name, d.Error(), want)
		}
	}
}

func TestDenialShortensOverlongName(t *testing.T) {
	t.Parallel()
	d := &DeniedError{
		Principal: "User:eve",
		Operation: acl.Read,
		Resource:  acl.Resource{Kind: acl.Topic, Name: strings.Repeat("n", 1<<20)},
	}

	if n := len(d.Error()); n > 500 {
		t.Errorf("denial for a 1 MiB topic name has %d bytes, want at most 500", n)
	}
}

func TestAuthorizerAllowsIfNodeCatchesUpDuringCheck(t *testing.T) {
	caughtUp := false
	g := NewAuthorizer(Config{
		Meta:     newTestMetadata(t).machine.State,
		CaughtUp: func() bool { return caughtUp },
		Informed: func() bool {
			caughtUp = true
			return true
		},
	})

	ctx := ContextWithCaller(t.Context(), Caller{User: "ada"})
	if err := g.May(ctx, acl.Read, ordersTopic); err != nil || !caughtUp {
		t.Errorf("May(read) with authorization disabled = %v (caught up: %t), want nil", err, caughtUp)
	}
}
