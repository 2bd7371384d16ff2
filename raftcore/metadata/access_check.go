package metadata

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
)

// scramKeyBytes maps each supported SCRAM mechanism to the size of its keys.
var scramKeyBytes = map[string]int{"SCRAM-SHA-256": 32, "SCRAM-SHA-512": 64}

const (
	saltBytesMax       = 64
	scramIterationsMin = 4096 // same as Kafka
	scramIterationsMax = 16384
)

// ValidateUser returns an error for the first field of a user that is missing or out of range.
func ValidateUser(u *metav1.User) error {
	validateName := ValidatePrincipalName
	if len(u.GetCredentials()) > 0 {
		validateName = ValidateUserName
	}
	if err := validateName(u.GetName()); err != nil {
		return err
	}

	if err := validateGroups(u.GetGroups()); err != nil {
		return err
	}

	for i, c := range u.GetCredentials() {
		size, known := scramKeyBytes[c.GetMechanism()]
		switch {
		case !known:
			return invalidFieldErrorf("mechanism",
				"unsupported SASL mechanism %.40q: use SCRAM-SHA-256 or SCRAM-SHA-512", c.GetMechanism())
		case i > 0 && c.GetMechanism() <= u.GetCredentials()[i-1].GetMechanism():
			return invalidFieldErrorf("credentials",
				"SCRAM mechanism %s is listed twice or out of order: list each mechanism once, sorted by name",
				c.GetMechanism())
		case len(c.GetStoredKey()) != size || len(c.GetServerKey()) != size:
			return invalidFieldErrorf("credentials",
				"the StoredKey and ServerKey of a %s credential must each be %d bytes", c.GetMechanism(), size)
		case len(c.GetSalt()) == 0 || len(c.GetSalt()) > saltBytesMax:
			return invalidFieldErrorf("salt", "the SCRAM salt is %d bytes long, but must be 1 to %d bytes",
				len(c.GetSalt()), saltBytesMax)
		case c.GetIterations() < scramIterationsMin || c.GetIterations() > scramIterationsMax:
			return invalidFieldErrorf("iterations", "the SCRAM iteration count is %d, but must be %d to %d",
				c.GetIterations(), scramIterationsMin, scramIterationsMax)
		}
	}

	return nil
}

// ValidateUserName checks the name of a user who logs in with a password. A colon is forbidden
// because it is the separator in "name:password".
func ValidateUserName(name string) error {
	if strings.Contains(name, ":") {
		return invalidFieldErrorf("user", "the name of a user with a password must not contain a colon, but is %.80q",
			name)
	}
	return ValidatePrincipalName(name)
}

// ValidatePrincipalName returns an error if name is not a valid name for a user who authenticates
// with a token or a certificate. An asterisk is forbidden because it is the wildcard in ACLs.
func ValidatePrincipalName(name string) error {
	switch {
	case name == "" || len(name) > UserNameBytesMax:
		return invalidFieldErrorf("user", "the user name is %d bytes long, but must be 1 to %d bytes",
			len(name), UserNameBytesMax)
	case name != strings.TrimSpace(name):
		return invalidFieldErrorf("user", "the user name %.80q must not begin or end with a space", name)
	case strings.Contains(name, "*") || strings.ContainsFunc(name, unicode.IsControl):
		return invalidFieldErrorf("user", "the user name %.80q must not contain an asterisk or a control character",
			name)
	}
	return nil
}

// ValidateRule returns an error for the first field of an ACL that is missing or out of range.
func ValidateRule(r *metav1.Rule) error {
	rule := RuleFromProto(r)
	if rule.Principal != acl.AnyPrincipal {
		if err := ValidatePrincipal(rule.Principal); err != nil {
			return err
		}
	}

	switch operations := rule.Kind.Operations(); {
	case r.GetKind() > 0xff || r.GetOperation() > 0xff || len(operations) == 0:
		return invalidFieldErrorf("kind",
			"ACL resource type %d is not topic, group, transactional-id, subject or cluster", r.GetKind())
	case !slices.Contains(operations, rule.Operation):
		return invalidFieldErrorf("operation", "the ACL operation %s does not apply to resource type %s; use one of %v",
			cmp.Or(rule.Operation.String(), fmt.Sprint(r.GetOperation())), rule.Kind, operations)
	case rule.Name == "" || len(rule.Name) > acl.NameBytesMax:
		return invalidFieldErrorf("name", "the ACL resource name is %d bytes long, but must be 1 to %d bytes",
			len(rule.Name), acl.NameBytesMax)
	case rule.Kind == acl.Cluster && (rule.Name != acl.ClusterName || rule.Prefixed):
		return invalidFieldErrorf("name", "an ACL on the cluster resource must use the literal resource name %s",
			acl.ClusterName)
	case rule.Host == "" || len(rule.Host) > aclHostBytesMax:
		return invalidFieldErrorf("host", "the ACL host %.80q must be an IP address, a CIDR range, or %s for any host",
			rule.Host, acl.AnyHost)
	case r.GetHostIsRange() && !rule.HostRange.IsSet():
		return invalidFieldErrorf("host",
			"the ACL host %.80q is not a valid CIDR range such as 10.0.0.0/8 or 2001:db8::/32", rule.Host)
	}

	return nil
}

const aclHostBytesMax = 64

func (m *stateLoader) loadAccessSettings(ids []uint64, value []byte) error {
	a := new(metav1.Access)
	if err := decodeStoredMessage(value, a); err != nil {
		return err
	}
	if len(ids) > 0 || a.GetNextId() == 0 || a.GetRevision() == 0 {
		return corruptErrorf("the stored counters for users and ACLs are invalid: revision %d (must not be 0), "+
			"next ID %d (must not be 0), key suffix %d (must be empty)", a.GetRevision(), a.GetNextId(), ids)
	}

	m.state.accessControl = &Access{settings: a, rules: new(acl.Rules)}
	return nil
}

func (m *stateLoader) loadUser(ids []uint64, value []byte) error {
	u := new(metav1.User)
	if err := decodeStoredMessage(value, u); err != nil {
		return err
	}

	a := m.state.accessControl
	i, twice := slices.BinarySearchFunc(a.users, u.GetName(), compareUser)
	err := ValidateUser(u)
	if err != nil || twice || !slices.Equal(ids, []uint64{u.GetUserId()}) || u.GetUserId() >= a.settings.GetNextId() {
		return corruptRecordError("user", u.GetUserId(), ids, err)
	}

	a.users = slices.Insert(a.users, i, u)
	return nil
}

func (m *stateLoader) loadACL(ids []uint64, value []byte) error {
	r := new(metav1.Rule)
	if err := decodeStoredMessage(value, r); err != nil {
		return err
	}

	_, twice := m.idByACL[RuleFromProto(r)]
	err := ValidateRule(r)
	if err != nil || twice || !slices.Equal(ids, []uint64{r.GetRuleId()}) ||
		r.GetRuleId() >= m.state.accessControl.settings.GetNextId() {
		return corruptRecordError("ACL", r.GetRuleId(), ids, err)
	}

	m.idByACL[RuleFromProto(r)] = r.GetRuleId()
	return nil
}

// buildACLSet builds the ACL set once all ACL records are loaded.
func (m *stateLoader) buildACLSet() {
	if len(m.idByACL) > 0 {
		m.state.accessControl.rules = acl.New(slices.Collect(maps.Keys(m.idByACL)))
	}
}
