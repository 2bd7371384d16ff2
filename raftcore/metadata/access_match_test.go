package metadata

import (
	"errors"
	"strings"
	"testing"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/acl"
)

// TestUnmatchableACLsStillLoad covers ACLs that can never match a request. ReasonACLNeverMatches
// must detect each kind. The state machine must still store and load them, because earlier builds
// accepted them.
func TestUnmatchableACLsStillLoad(t *testing.T) {
	w := newAccessControlFixture(t)
	w.entryClusterVersion = raftcore.Version8
	for _, tt := range []struct {
		principal string
		kind      acl.Kind
		name      string
		prefixed  bool
		host, why string
	}{
		{"User:ada", acl.Topic, "*", false, "*", ""},
		{"User:ada", acl.Topic, "..", true, "::1", ""},
		{"User:system:ada", acl.Group, "team a;b", false, "*", ""},
		{"User:ada", acl.Topic, "*.secret", false, "*", "not a wildcard"},
		{"User:ada", acl.Topic, "orders.*", false, "*", "not a wildcard"},
		{"User:ada", acl.Topic, "*", true, "*", "not a wildcard"},
		{"User:ada", acl.Group, "app*1", false, "*", ""},
		{"User:ada", acl.Group, "a\tb", false, "*", ""},
		{"User:ada", acl.Topic, "billing\r", false, "*", "control character"},
		{"User:ada", acl.Topic, "a,b", false, "*", "a character other than"},
		{"User:ada", acl.Topic, "order?", true, "*", "a character other than"},
		{"User:ada", acl.Topic, "..", false, "*", "not allowed"},
		{"User:ada", acl.Topic, strings.Repeat("a", TopicNameBytesMax+1), true, "*", "1 to 249"},
		{"User:subject=CN=eve,O=Shop", acl.Topic, "t", false, "*", "label subject="},
		{"User:CN=eve;O=Shop", acl.Topic, "t", false, "*", "semicolon"},
		{"User:User:ada", acl.Topic, "t", false, "*", "twice"},
		{"User:\uFEFFada", acl.Topic, "t", false, "*", "byte order mark"},
		{"User:ada", acl.Topic, "t", false, "localhost", "not an IP address"},
		{"User:ada", acl.Topic, "t", false, "10.0.0.0/8", "stays inactive"},
		{"User:ada", acl.Topic, "t", false, "0:0:0:0:0:0:0:1", "canonical form, ::1"},
	} {
		r := acl.Rule{
			Principal: tt.principal,
			Host:      tt.host,
			Operation: acl.Read,
			Pattern:   acl.Pattern{Resource: acl.Resource{Kind: tt.kind, Name: tt.name}, Prefixed: tt.prefixed},
		}

		if why := ReasonACLNeverMatches(r); (why == "") != (tt.why == "") || !strings.Contains(why, tt.why) {
			t.Errorf("ReasonACLNeverMatches(%q) = %q, want a reason containing %q (empty: no reason)", r, why, tt.why)
		}

		w.mustApplyCommand(changeUsersAndACLsCmd(&metav1.ChangeAccess{Rules: []*metav1.Rule{RuleToProto(r)}}))
		w.reopenStateMachine()
		if found := w.machine.State().Access().RulesToRemove(r, false); len(found) != 1 || found[0] != r {
			t.Errorf("RulesToRemove(%q) after a restart = %v, want only that ACL", r, found)
		}
	}
}

// TestCIDRACLAndRequiredAuthNeedVersion8 checks that an ACL with a CIDR range and the setting that
// requires authentication both need cluster version 8. Both must survive a restart and a disaster
// recovery.
func TestCIDRACLAndRequiredAuthNeedVersion8(t *testing.T) {
	w := newFixtureWithPartition(t)
	rule := allowReadRule("ada", "orders.")
	rule.Host = "10.0.0.0/8"
	rule.HostIsRange = true

	for _, c := range []*metav1.ChangeAccess{{Rules: []*metav1.Rule{rule}}, {AuthenticationRequired: new(true)}} {
		w.entryClusterVersion = raftcore.Version7
		if err := mustBeRejected(t, w.applyCommand(changeUsersAndACLsCmd(c))); !errors.Is(err, ErrInvalid) {
			t.Errorf("ChangeAccess(%v) at cluster version 7 = %v, want ErrInvalid", c, err)
		}
		w.entryClusterVersion = raftcore.Version8
		w.mustApplyCommand(changeUsersAndACLsCmd(c))
	}

	w.mustApplyCommand(moveReplicasCmd(1, 1, 2, 3))
	w.mustApplyCommand(disasterRecoveryCmd(2, 3))
	w.reopenStateMachine()
	a := w.machine.State().Access()
	d := a.Rules().Decide(acl.Caller{Principal: "User:ada", Host: "10.1.2.3"}, acl.Read, acl.Resource{
		Kind: acl.Topic,
		Name: "orders.eu",
	})
	if !d.Allowed || !a.AuthenticationRequired() {
		t.Errorf("after recovery and restart: CIDR ACL matches = %v, AuthenticationRequired() = %v, want both true",
			d.Allowed, a.AuthenticationRequired())
	}
}

func TestTransactionalIDRuleNeedsVersion8(t *testing.T) {
	w := newFixtureWithPartition(t)
	rule := allowReadRule("ada", "app-")
	rule.Kind = uint32(acl.TransactionalID)
	rule.Operation = uint32(acl.Write)

	command := changeUsersAndACLsCmd(&metav1.ChangeAccess{Rules: []*metav1.Rule{rule}})
	w.entryClusterVersion = raftcore.Version7
	if err := mustBeRejected(t, w.applyCommand(command)); !errors.Is(err, ErrInvalid) {
		t.Errorf("ChangeAccess(transactional ID ACL) at cluster version 7 = %v, want ErrInvalid", err)
	}

	w.entryClusterVersion = raftcore.Version8
	w.mustApplyCommand(command)
	w.reopenStateMachine()
	d := w.machine.State().Access().Rules().Decide(acl.Caller{Principal: "User:ada"}, acl.Describe, acl.Resource{
		Kind: acl.TransactionalID,
		Name: "app-1",
	})
	if !d.Allowed {
		t.Error("Decide(ada, Describe, transactional ID app-1) after a restart is denied, want allowed")
	}
}

func TestSubjectRuleNeedsVersion10(t *testing.T) {
	w := newFixtureWithPartition(t)
	rule := allowReadRule("ada", "acme/")
	rule.Kind = uint32(acl.Subject)

	command := changeUsersAndACLsCmd(&metav1.ChangeAccess{Rules: []*metav1.Rule{rule}})
	w.entryClusterVersion = raftcore.Version9
	if err := mustBeRejected(t, w.applyCommand(command)); !errors.Is(err, ErrInvalid) {
		t.Errorf("ChangeAccess(subject ACL) at cluster version 9 = %v, want ErrInvalid", err)
	}

	w.entryClusterVersion = raftcore.Version10
	w.mustApplyCommand(command)
	w.reopenStateMachine()
	if got := w.machine.State().Access().Rules().List(); len(got) != 1 || got[0].Kind != acl.Subject {
		t.Errorf("ACLs after a restart = %v, want the one on a subject", got)
	}
}

func TestNewACLNamesMistakeInSubject(t *testing.T) {
	for _, test := range []struct{ user, want string }{
		{"description=svc, O=Shop, CN=ds", ""},
		{"CN=*.example.org,O=Shop", ""},
		{`CN=eve,O=E\2ATrade`, ""},
		{`CN=eve\;O=Shop`, ""},
		{`CN="eve;O=Shop"`, ""},
		{"CN=eve,1.2.3.4=a;b", ""},
		{"team=a;site=b", ""},
		{"uid=a;site=b", ""},
		{"dGVzdCN=", ""},
		{"subject=CN = eve, O = Shop", "label subject="},
		{"subject= /O=Shop/CN=eve", "slashes"},
		{"CN=ev*,O=Shop", "not a wildcard"},
		{"CN=*,O=Shop", "not a wildcard"},
		{"CN=*.*.org", "not a wildcard"},
		{`"CN=eve,O=Shop"`, "in quotes"},
		{"O=Shop; cn=eve", "semicolon"},
		{`CN=eve\\;O=Shop`, "semicolon"},
		{"O=Shop, x500UniqueIdentifier=a, cn=eve", `"x500UniqueIdentifier" is unknown; write its object identifier`},
		{"cn=eve,Shop", "RFC 2253"},
	} {
		rule := RuleFromProto(allowReadRule(test.user, "orders."))
		_, err := NormalizeNewRule(rule)
		if (err == nil) != (test.want == "") || err != nil && !strings.Contains(err.Error(), test.want) {
			t.Errorf("NormalizeNewRule(%s) = %v, want the error %q", rule.Principal, err, test.want)
		}
	}
}
